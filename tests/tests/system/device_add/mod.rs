//! `muster device add` with a real cluster and real agents. `tests/outside/first-server` covers systemd and SSH.

mod new_address;

use crate::shell::{Shell, blocks};
use serde_json::{Value, json};
use std::process::Command;

struct Site(Shell);

impl Site {
    fn start() -> Option<Self> {
        let probe =
            "test $(id -u) = 0 && grep -q overlay /proc/filesystems && unshare --mount --pid --fork true";
        let tools = "PATH=$PATH:/usr/sbin type start-stop-daemon useradd logger pgrep nsenter";
        if !Command::new("bash")
            .args(["-c", &format!("{probe} && {tools}")])
            .output()
            .unwrap()
            .status
            .success()
        {
            testkit::skip("not root, or no namespaces, overlayfs or start-stop-daemon");
            return None;
        }
        let (mut shell, [nats, peers, api]) = (Shell::start(), crate::support::ports_of_a_small_cluster());
        let cluster = blocks("docs/operate/single-host.md", "sh")[0]
            .replace("127.0.0.1:4222", &format!("127.0.0.1:{nats}"))
            .replace("--nodes 1", &format!("--nodes 1 --peers-port {peers} --api-port {api}"));
        shell.run(&format!(
            "checkout='{}'\n{}\n{cluster}",
            tests::root().display(),
            include_str!("machines.sh")
        ));
        Some(Site(shell))
    }

    /// The result for each terminal, and the exit status.
    #[track_caller]
    fn add(&mut self, arguments: &str) -> (Value, i32) {
        let output = self.0.run(&format!("add {arguments}"));
        let (results, status) = output.trim().rsplit_once('\n').unwrap();
        (serde_json::from_str(results).unwrap(), status.parse().unwrap())
    }

    #[track_caller]
    fn added(&mut self, arguments: &str) -> Value {
        let (results, status) = self.add(arguments);
        assert_eq!(status, 0, "{results}\n{}", self.0.run("cat stderr"));
        results[0].clone()
    }

    /// Asserts that the machine's files and the list of devices stay as they are.
    #[track_caller]
    fn refuses(&mut self, machine: &str, arguments: &str) -> i32 {
        let files = format!("on {machine} 'cat /etc/muster/* 2>/dev/null | md5sum'");
        let before = (self.0.run(&files), self.devices().len());
        let (results, status) = self.add(&format!("{machine} {arguments}"));
        assert!(status != 0 && results[0]["error"].is_string(), "{results}");
        assert_eq!((self.0.run(&files), self.devices().len()), before, "{results}");
        status
    }

    fn devices(&mut self) -> Vec<Value> {
        serde_json::from_str(&self.0.run("muster device list --json")).unwrap()
    }
}

#[test]
fn each_machine_has_one_identity_whatever_was_copied_or_lost() {
    let Some(mut site) = Site::start() else { return };
    site.0.run("pc one a1; pc two a2; pc twin a1; boot blank 'dmi/id/board_serial=To Be Filled By O.E.M.'");
    site.0.run("on one 'echo PROXY_ARGS=\\\"--listen 127.0.0.1:0\\\" >/etc/default/muster-proxy'");
    let unserved = format!("http://127.0.0.1:{}", crate::support::free_port(&[]));
    assert_eq!(site.add(&format!("one --plan basic --for 30d --url {unserved}")).1, 5);
    let one = site.added("one --player nobody");
    site.0.run("on one 'grep -x \"player = .*65534]\" /etc/muster/agent.toml | grep -v 0,'");
    assert_eq!(
        (&one["may_play"], &one["components"]),
        (&json!(true), &json!(["mac-address", "vendor-defined"]))
    );
    site.0.run(&format!("on one 'test -s {}'", one["url_file"].as_str().unwrap()));
    site.0.run("on one '! su -s /bin/sh -c \"cat /etc/muster/identity.record\" nobody'");
    site.0.run("cp -a cluster/stations stations.old");

    let processes = "on one 'pgrep muster-agent | head -n 2; cat /etc/muster/agent.toml'";
    let before = site.0.run(processes);
    let again = site.added("one --plan basic --for 60d");
    assert_eq!(
        (&again["device"], &again["license"], &again["is_new"]),
        (&one["device"], &one["license"], &json!(false))
    );
    assert_eq!(site.0.run(processes), before);
    let warnings = |result: &Value| result["warnings"].as_array().unwrap().len();
    assert_eq!(warnings(&again), warnings(&one) + 1, "--for has no effect");

    site.0.run("copy_disk one two");
    let two = site.added("two");
    assert_ne!(two["device"], one["device"]);
    assert_eq!(site.0.run("on two 'ls /var/lib/muster'").trim(), two["device"]);
    assert_eq!((&two["license"], &two["may_play"]), (&Value::Null, &json!(false)));

    let (license, [first, second]) =
        (one["license"].as_str().unwrap(), [&one, &two].map(|it| it["device"].as_str().unwrap()));
    site.0.run(&format!("muster license assign {license} --to {second} --reason test"));
    assert_eq!(site.refuses("one", "--plan basic"), 4, "its license has moved, and stays there");
    assert_eq!(site.devices()[1]["license"], license);
    site.0.run(&format!("muster license assign {license} --to {first} --reason test"));

    site.refuses("blank", "");
    site.refuses("blank", "--component board-serial=/sys/class/dmi/id/board_serial");
    site.refuses("twin", "");
    site.0.run("copy_disk one twin");
    site.refuses("twin", "");

    site.0.run("destroy one; pc one a1");
    site.refuses("one", "");
    let reinstalled = site.added("one --same-terminal");
    assert_eq!((&reinstalled["device"], &reinstalled["may_play"]), (&one["device"], &json!(true)));
    site.0.run("destroy one; pc one a3");
    assert_eq!(site.refuses("one", ""), 4, "the label belongs to the old hardware");

    site.0.run("rm -r cluster/stations; mv stations.old cluster/stations");
    assert_eq!(site.added("two")["device"], two["device"]);
    site.0.run("rm -r cluster/stations");
    site.refuses("two", "");
    site.0
        .run("on two 'cd /etc/muster; mv identity.record other; sed -i s/identity.record/other/ agent.toml'");
    site.refuses("two", "");
    assert_eq!(site.devices().len(), 2);
}

#[test]
fn a_link_that_breaks_at_any_request_leads_to_one_device() {
    let Some(mut site) = Site::start() else { return };
    site.0.run(
        r#"pc one a1
        cat >link <<'END'
left=$(cat requests)
while IFS= read -r line; do
  case $line in "echo muster-'begin'"*) [ $((left -= 1)) -ge 0 ] || exit ;; esac
  printf '%s\n' "$line"
done | ssh one sh
END"#,
    );
    let requests = (0..100).find(|requests| {
        site.0.run(&format!("echo {requests} >requests"));
        site.add("--board 'sh link' --plan basic").1 == 0
    });
    assert!(requests > Some(15), "{requests:?}: {}", site.0.run("cat stderr"));
    let [device] = site.devices().try_into().unwrap();
    assert_eq!((&device["service"]["may_play"], &device["flags"]), (&json!(true), &json!([])));
}

#[test]
fn a_list_has_a_result_for_each_terminal_and_their_text_stays_text() {
    let Some(mut site) = Site::start() else { return };
    site.0.run(
        r#"pc one a1; pc two a2; boot rude "dmi/id/board_serial=$(printf '\033]0;x\007$(touch owned)')"
        on rude 'echo "PROXY_USER=a;touch\${IFS}/run/owned" >/etc/default/muster-proxy'
        muster plan set basic --entitlement tv --reason test; muster plan set sports --entitlement sports --reason test
        printf '\357\273\277Label;Host;Plan\r\nTill 1;root@one;\r\n;off;\r\n;rude;\r\nTill 2;two;sports\r\n' >list.csv
        printf 'host\none\nroot@one\n' >twice.csv; echo '-oProxyCommand=id' >option.txt"#,
    );
    for invalid in [
        "--list twice.csv",
        "--list option.txt",
        "one --plan basci",
        "one --component soc-serial=/etc/machine-id",
        "one --component soc-serial=/proc/sys/kernel/random/boot_id",
    ] {
        assert_eq!(site.0.run(&format!("add {invalid} | tail -n 1")).trim(), "2", "{invalid}");
    }
    let (results, status) = site.add("--list list.csv --plan basic");
    let rows = Vec::from_iter(
        results.as_array().unwrap().iter().map(|it| json!([it["terminal"], it["label"], it["may_play"]])),
    );
    let expected = json!([
        ["one", "Till 1", true],
        ["off", null, null],
        ["rude", "rude", true],
        ["two", "Till 2", true]
    ]);
    assert_eq!((json!(rows), status), (expected, 3));
    assert_eq!(results[2]["player"], "root");
    site.0.run("muster license statement 'Till 2' | grep sports");

    site.0.run(
        r#"on rude "printf '#!/bin/sh
echo \"[2J\" >&2; exit 1' | install /dev/stdin /usr/bin/chgrp""#,
    );
    let shown =
        site.0.run(r#"muster device add --board "printf '\033[2J\n' >&2; ssh rude sh" --label x || :"#);
    assert!(
        !format!("{shown}{}", site.0.run("cat stderr; ls; on rude 'ls /run'")).contains('\u{1b}'),
        "{shown}"
    );
    site.0.run("test ! -e owned; on rude 'test ! -e /run/owned'");
}

#[test]
fn a_tpm_is_configured_but_bound_only_on_request() {
    if Command::new("swtpm").arg("--version").output().is_err() {
        return testkit::skip("swtpm is missing");
    }
    let Some(mut site) = Site::start() else { return };
    site.0.run("pc one a1");
    site.refuses("one", "--bind");
    site.0.run(
        "on one 'mount -t tmpfs none /mnt; mknod -m 666 /mnt/null c 1 3; mknod -m 666 /mnt/urandom c 1 9; mount --bind /mnt /dev
        touch /dev/tpmrm0'",
    );
    let without = site.added("one");
    assert!(without["hardware_key"].is_null() && without["warnings"][0].is_string(), "{without}");
    site.0.run(
        "on one 'rm /dev/tpmrm0; mkdir /run/tpm; swtpm socket --daemon --tpm2 --tpmstate dir=/run/tpm --flags not-need-init \
         --server type=unixio,path=/dev/tpmrm0,mode=0660,gid=65534 --ctrl type=unixio,path=/run/tpm/ctrl'",
    );
    let count = |site: &mut Site, state| {
        site.0.run(&format!("muster device list --hardware-key {state} --json")).matches("\"slot\"").count()
    };
    assert!(site.added("one --plan basic")["hardware_key"].is_string());
    assert_eq!((count(&mut site, "proven"), count(&mut site, "bound")), (1, 0));
    site.added("one --bind");
    assert_eq!(count(&mut site, "bound"), 1);
}
