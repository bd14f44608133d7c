//! Hardware keys with real programs: swtpm, and SoftHSM through the example helper.

use crate::shell::{Shell, blocks};

const GUIDE: &str = "docs/terminals/hardware-keys.md";

/// `agent NAME ARGUMENT...` runs a command on the terminal in the folder NAME.
const FUNCTIONS: &str = r#"
agent() { muster-agent --config "$1/agent.toml" "${@:2}"; }
start() { muster-agent --config "$1/agent.toml" run >>"$1.log" 2>&1 & echo $! >"$1.pid"; }
cut_power() { kill -9 "$(cat "$1.pid")"; wait "$(cat "$1.pid")" || true; }
session() { agent "$1" access-token --url "$authorizer" --file "$1/token" --renew; }
wait_for() { for _ in $(seq 300); do "$@" >waited 2>&1 && return; sleep 0.2; done; cat waited; tail -n 20 ./*.log; false; }
prints() { { "${@:2}" 2>&1 || true; } | tee printed | grep -q -- "$1" || { cat printed; false; }; }
grants() { muster device explain "$device" | grep -c -E 'activated:|re-keyed|resumed'; }
restart() { local before; before=$(grants); start "$1"; wait_for eval '[ "$(grants)" -gt "$before" ]'; }
# The OTP memory, the flash with its session secrets and license token, and the hardware values, but not the chip.
copy() { cp -a terminal "$1"; rm "$1"/license.sock "$1"/token*; sed -i "/^\[hardware_key\]/,+1d; s|/terminal/|/$1/|" "$1/agent.toml"; }
start_tpm() {
  mkdir -p "$1"
  rm -f "$1"/socket*
  swtpm socket --tpm2 --tpmstate "dir=$1" --server "type=unixio,path=$1/socket" --ctrl "type=unixio,path=$1/socket.ctrl" --flags not-need-init &
  tpm=$!
  # A socket's file exists before it listens, which is flag 00010000.
  until [ "$(grep -c " 00010000 .* $1/socket" /proc/net/unix)" -ge 2 ] && [ -S "$1/socket" ]; do sleep 0.01; done
}
"#;

const AUTHORIZER: &str = r#"
muster authorizer --context edge/context.json --state-dir edge/state --listen "${authorizer#http://}" >authorizer.log 2>&1 &
printf '\n[license]\nsocket = "%s"\napps.player = [%s]\n[timing]\nbackoff_max_ms = 1000\n' "$PWD/terminal/license.sock" "$(id -u)" >>terminal/agent.toml
kill '%?agent.toml' && wait '%?agent.toml'
"#;

/// The original is running and bound. `$other_chip` is a `[hardware_key]` with another key.
const COPIES_GET_NOTHING: &str = r#"
wait_for session terminal
before=$(grants)
copy bare
copy chipped
printf '\n[hardware_key]\n%s\n' "$other_chip" >>chipped/agent.toml
refuse_copies() {
  for copy in bare chipped; do
    start $copy
    wait_for prints 'unavailable: hardware_key' agent $copy status
    wait_for prints hardware_key session $copy
  done
}
refuse_copies
session terminal
cut_power terminal; cut_power bare; cut_power chipped
refuse_copies
prints HARDWARE_KEY agent chipped activate "$code"
prints HARDWARE_KEY_REFUSED agent chipped doctor
[ "$(grants)" = "$before" ]
cut_power bare; cut_power chipped
restart terminal
wait_for session terminal
prints ' is legitimate' muster device explain "$device"
[ "$(muster flag list --all --json)" = '[]' ]
"#;

const SOFTHSM: &str = r#"
for token in token pirate; do
  mkdir $token
  echo "directories.tokendir = $PWD/$token" >$token.softhsm
  printf 'MODULE=/usr/lib/softhsm/libsofthsm2.so TOKEN=box KEY_ID=01 PIN=1234\nexport SOFTHSM2_CONF=%s\n' "$PWD/$token.softhsm" >$token.conf
  (
    . ./$token.conf
    softhsm2-util --init-token --free --label box --pin 1234 --so-pin 5678
    pkcs11-tool --module $MODULE --token-label box --login --pin 1234 --keypairgen --key-type EC:prime256v1 --id 01
  )
done
other_chip="helper = [\"$helper\", \"$PWD/pirate.conf\"]"
"#;

/// None if one of these programs is missing.
fn shell_with(programs: &str) -> Option<Shell> {
    let mut shell = Shell::start();
    if !shell.run(&format!("type {programs} >/dev/null || echo missing")).is_empty() {
        testkit::skip(&format!("one of `{programs}` is missing (Debian: swtpm tpm2-tools softhsm2 opensc)"));
        return None;
    }
    shell.run(&format!("authorizer=http://{}\n{FUNCTIONS}", ops_demo::ports::free(1).unwrap()[0]));
    Some(shell)
}

/// The commands of the getting-started guide, followed by those that create an authorizer's login.
fn getting_started() -> String {
    let [nats, peers, api] = crate::support::ports_of_a_small_cluster();
    (blocks("docs/operate/single-host.md", "sh").concat() + &blocks("docs/service/reverse-proxy.md", "sh")[1])
        .replace("127.0.0.1:4222", &format!("127.0.0.1:{nats}"))
        .replace("--nodes 1", &format!("--nodes 1 --peers-port {peers} --api-port {api}"))
}

#[test]
fn a_terminal_that_is_bound_to_its_tpm_survives_power_cuts_and_a_clear_and_its_copies_get_nothing() {
    let Some(mut shell) = shell_with("swtpm tpm2_clear") else { return };
    let [configure, bind, unbind] = &blocks(GUIDE, "sh")[..] else { panic!("the guide has three blocks") };
    shell.run(&getting_started());
    let explained = shell.run(&format!("{configure}tpm=$!\n{bind}"));
    assert!(explained.contains("bound since"), "{explained}");
    shell.run(AUTHORIZER);

    shell.run(
        r#"for _ in $(seq 50); do
          kill -9 $tpm; wait $tpm || true
          start_tpm tpm
          [ "$(agent terminal hardware-key public)" = "$key" ]
        done
        tpm2_clear --tcti "swtpm:path=$PWD/tpm/socket" --auth-hierarchy platform
        own_tpm=$tpm
        restart terminal
        start_tpm pirate
        other_chip="tpm = \"$PWD/pirate/socket\"""#,
    );
    shell.run(COPIES_GET_NOTHING);

    // The chip fails while the terminal runs.
    shell.run(
        r#"kill -9 $own_tpm
        wait_for prints hardware_key session terminal
        wait_for prints 'unavailable: hardware_key' agent terminal status
        prints HARDWARE_KEY_FAILED agent terminal doctor
        wait_for prints 'muster device unbind' muster device explain "$device"
        prints "$device" muster device list --hardware-key refused
        prints '^0 devices' muster device list --hardware-key proven"#,
    );
    shell.run(&format!(
        "{unbind}wait_for session terminal\nwait_for eval '! prints hardware_key agent terminal status'"
    ));
    assert_eq!(shell.run("muster flag list --all --json").trim(), "[]");
}

#[test]
fn a_terminal_that_the_station_bound_through_a_helper_activates_and_its_copies_get_nothing() {
    let Some(mut shell) = shell_with("softhsm2-util pkcs11-tool") else { return };
    let helper = tests::root().join("edge-agent/examples/hardware-key/pkcs11.sh");
    shell.run(&format!("helper='{}'\n{SOFTHSM}", helper.display()));
    let steps = getting_started()
        .replace("station burn ", r#"station burn --hardware-key "$helper $PWD/token.conf" "#)
        .replace(
            "[components]",
            "[hardware_key]\nhelper = [\"$helper\", \"$PWD/token.conf\"]\n\n[components]",
        );
    let output = shell.run(&steps);
    assert!(output.contains("it is bound to its hardware key") && output.contains("bound since"), "{output}");
    shell.run(&format!("{AUTHORIZER}restart terminal"));
    shell.run(COPIES_GET_NOTHING);

    shell.run(
        r#"# A wrong PIN is named, and tried once, so that it does not lock the token.
        sed 's/PIN=1234/PIN=9999/' token.conf >wrong.conf
        prints CKR_PIN_INCORRECT "$helper" "$PWD/wrong.conf" sign 00
        prints 'not tried again' "$helper" "$PWD/wrong.conf" sign 00
        cp token.conf wrong.conf
        "$helper" "$PWD/wrong.conf" sign "$(printf %064d 7)"

        echo fedcba9876543210 >other-serial
        muster station burn --hardware-key "$helper $PWD/pirate.conf" --dir station --otp other.bin --component soc-serial=other-serial
        echo 0123456789abcdef >second-serial
        prints 'the same hardware key' muster station burn --hardware-key "$helper $PWD/token.conf" --dir station \
          --otp second.bin --component soc-serial=second-serial
        [ -z "$(tr -d '\0' 2>/dev/null <second.bin)" ]"#,
    );
}
