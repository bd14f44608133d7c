//! Follows docs/operate/new-address.md while a terminal is switched off.

use super::Site;
use crate::shell::blocks;
use crate::support::free_port;

/// The services run in the cluster's directory, so a restart stands for a deployment.
const HELPERS: &str = r#"
within() { timeout "$1" bash -c "until $2; do sleep 0.2; done"; }
nats_pid=$(jobs -p | sed -n 1p) node_pid=$(jobs -p | sed -n 2p)
deploy() {
  kill "$nats_pid" "$node_pid"; wait "$nats_pid" "$node_pid" || :
  (cd cluster/nats/home && exec nats-server --config server.conf) >nats.log 2>&1 &
  nats_pid=$!
  muster node --config cluster/nodes/1/node.toml >node.log 2>&1 &
  node_pid=$!
  within 60 'muster node health --config cluster/nodes/1/node.toml'
}
start_authorizer() {
  muster authorizer --config edge/authorizer.toml --state-dir edge/state >authorizer.log 2>&1 &
  authorizer_pid=$!
  within 60 "curl -fs $site/health/ready"
}
services() { on one "/etc/init.d/S80muster-agent $1; /etc/init.d/S81muster-proxy $1"; }
trust_url() { on one 'sed -n "/^\[trust]/,/^$/s/^url = //p" /etc/muster/agent.toml' | tr -d '"\n'; }
"#;

impl Site {
    /// Starts an authorizer and the machine `one`. Returns the authorizer's URL.
    fn serve(&mut self) -> String {
        let address = format!("127.0.0.1:{}", free_port(&[]));
        self.0.run(&format!(
            r#"site=http://{address}
            {HELPERS}
            muster token create --name edge-1 --role authorizer --until 1d --reason test --out edge
            printf 'context = "context.json"\nlisten = "{address}"\n' >edge/authorizer.toml
            start_authorizer
            pc one a1
            on one 'echo PROXY_ARGS=\"--listen 127.0.0.1:0\" >/etc/default/muster-proxy'"#
        ));
        format!("http://{address}")
    }
}

#[test]
fn a_terminal_that_was_off_while_the_address_and_the_ca_changed_plays_again() {
    let Some(mut site) = Site::start() else { return };
    let url = site.serve();
    let terminal = site.added(&format!("one --plan basic --url {url}"));
    let bundle_status = "curl -so served -w '%{http_code}' $site/muster/trust.bundle";
    assert_eq!(site.0.run(bundle_status), "404");
    site.0.run("services stop");

    for step in blocks("docs/operate/new-address.md", "sh") {
        let step = step
            .replace("old.example", "127.0.0.1")
            .replace("new.example", "localhost")
            .replace("signer/update.key", "cluster/signers/trust/update.key")
            .replace("muster cluster bundle --dir cluster --deploy", "deploy")
            .replace(
                "muster cluster replace-ca nats check --dir cluster",
                "within 30 'muster cluster replace-ca nats check --dir cluster'",
            );
        site.0.run(&step);
    }

    site.0.run("services start");
    // The endpoints are confirmed only by an encrypted reply from the cluster.
    site.0.run(
        r#"export -f on
        within 60 "on one 'muster-agent status --json' | tr -d ' \n' | grep '\"bundle_version\":2' | grep '\"endpoints_pending\":false'""#,
    );
    let url_file = terminal["url_file"].as_str().unwrap();
    site.0.run(&format!(r#"within 30 "on one 'curl -fs \$(cat {url_file})/check'""#));

    // The authorizer serves the bundle from its cache while the cluster is down.
    site.0.run("kill $node_pid $authorizer_pid; wait $node_pid $authorizer_pid || :; start_authorizer");
    assert_eq!(site.0.run(bundle_status), "200");
    site.0.run("cmp served trust.bundle");
}

#[test]
fn the_old_name_is_dropped_only_after_the_online_terminals_have_moved() {
    let Some(mut site) = Site::start() else { return };
    let url = site.serve();
    site.added(&format!("one --plan basic --url {url}"));
    site.0.run(
        r#"cp cluster/nats/*/terminals.toml old-terminals.toml
        muster cluster move-nats --dir cluster --from 127.0.0.1 --to localhost
        publish() {
            muster keys bundle sign --key cluster/signers/trust/update.key --cluster cluster/cluster.public.json \
                --nats "$1" --ca cluster/nats-ca.pem --out trust.bundle
            muster keys bundle publish trust.bundle --reason test
        }
        export drop='muster cluster move-nats --dir cluster --drop 127.0.0.1'
        files() { cat cluster/cluster.toml cluster/nats/*/tls.pem | sha256sum; }"#,
    );
    site.0.run(r#"within 90 "muster keys status --json | tr -d ' ' | grep '\"online\":1'""#);
    let before = site.0.run("files");
    // Nothing listens at the address in the last bundle, so the terminal cannot follow it.
    for (step, cause) in [
        (":", "no trust bundle"),
        ("publish old-terminals.toml", "://127.0.0.1:"),
        (
            "sed -E 's/localhost:[0-9]+/localhost:1/' cluster/nats/*/terminals.toml >closed.toml; publish closed.toml",
            "1 online terminal",
        ),
    ] {
        site.0.run(step);
        let output = site.0.run("$drop 2>&1 || echo status $?");
        let progress = site.0.run("muster keys status || true");
        assert!(output.contains(cause) && output.ends_with("status 5\n"), "{output}{progress}");
        assert_eq!(site.0.run("files"), before);
    }
    site.0.run(r#"deploy; publish cluster/nats/*/terminals.toml; within 120 "$drop""#);
    assert_ne!(site.0.run("files"), before);
}

#[test]
fn the_trust_url_follows_the_site_unless_another_was_chosen() {
    let Some(mut site) = Site::start() else { return };
    let first = site.serve();
    let second = first.replace("127.0.0.1", "localhost");
    let chosen = format!("{first}/elsewhere/muster/trust.bundle");
    let mut trust_url_after = |arguments: &str| {
        site.added(&format!("one {arguments}"));
        site.0.run("trust_url")
    };
    assert_eq!(trust_url_after(&format!("--url {first}/")), format!("{first}/muster/trust.bundle"));
    assert_eq!(trust_url_after(&format!("--url {second}")), format!("{second}/muster/trust.bundle"));
    assert_eq!(trust_url_after(&format!("--trust-url {chosen}")), chosen);
    assert_eq!(trust_url_after(&format!("--url {first}")), chosen);

    site.0.run("on one 'sed -i /trust.bundle/d /etc/muster/agent.toml'");
    site.added("one");
    assert_eq!(site.0.run("trust_url"), format!("{first}/muster/trust.bundle"));
}
