//! What `cluster init --server` and `cluster install` check before they change a machine. Each command runs in network and
//! mount namespaces of its own. `tests/outside/first-server` covers a whole installation.

use crate::shell::Shell;

/// A machine that may bind to any address. Its `ssh` reaches nothing, and only records that it was called.
const MACHINE: &str = r#"
mkdir bin
printf '#!/bin/sh\ntouch ssh-called; exit 255\n' | install /dev/stdin bin/ssh
printf '127.0.0.1 localhost\n2001:db8::1 own.example\n2001:db8::9 other.example\n' >hosts
cat >machine <<'END'
ip link set lo up
ip link add name near type veth peer name far
ip link set near up
ip link set far up
ip address add 192.0.2.1/24 dev near
ip address add 192.0.2.2/24 dev near
ip address add 2001:db8::1/64 dev near nodad
echo 1 | tee /proc/sys/net/ipv4/ip_nonlocal_bind >/proc/sys/net/ipv6/ip_nonlocal_bind
mount -t tmpfs none /run
mount --bind hosts /etc/hosts
PATH=$PWD/bin:$PATH
END
on_machine() { rm -f ssh-called; unshare -rnm sh -ec ". ./machine; $1" >&2 && echo 0 >status || echo $? >status; }
"#;

fn machine() -> Option<Shell> {
    let mut shell = Shell::start();
    if shell
        .run("unshare -rnm ip link add name near type veth peer name far || echo unable")
        .contains("unable")
    {
        testkit::skip("no iproute2 or network namespaces");
        return None;
    }
    shell.run(MACHINE);
    Some(shell)
}

/// The exit status of `command`, and its output.
fn run_on_machine(shell: &mut Shell, command: &str) -> (i32, String) {
    let output = shell.run(&format!("on_machine '{command}'"));
    (shell.run("cat status").trim().parse().unwrap(), output)
}

#[test]
fn a_workstation_that_may_bind_to_any_address_is_the_server_only_at_its_own() {
    let Some(mut shell) = machine() else { return };
    let hosts = [
        ("192.0.2.9", false),
        ("other.example", false),
        ("192.0.2.1", true),
        ("192.0.2.2", true),
        ("own.example", true),
        ("localhost", true),
    ];
    for (host, is_own) in hosts {
        // The machine has no systemd, so nothing is installed on it even if it is taken for the server.
        let (status, output) =
            run_on_machine(&mut shell, &format!("muster cluster init --dir cluster --server {host}"));
        let used_ssh = shell.run("ls").contains("ssh-called");
        assert_eq!((used_ssh, status), if is_own { (false, 2) } else { (true, 3) }, "{host}: {output}");
        assert_eq!(output.contains("systemd"), is_own, "{host}: {output}");
    }
}

#[test]
fn a_host_that_may_bind_to_any_address_refuses_the_bundle_of_another() {
    let Some(mut shell) = machine() else { return };
    shell.run(
        "muster cluster init --dir cluster --auth-callout --host 192.0.2.9 --nats-host 192.0.2.9 --bundles",
    );
    let (status, output) =
        run_on_machine(&mut shell, "muster cluster install --dry-run cluster/bundles/192.0.2.9.bundle");
    assert!(status == 2 && output.contains("--skip-host-check"), "{output}");
}

#[test]
fn a_server_whose_nftables_fails_is_refused_before_a_key_is_created() {
    let Some(mut shell) = machine() else { return };
    // The stub keeps a command that misses the fault from installing anything.
    shell.run(
        "printf '#!/bin/sh\\ntouch installed; exit 1\\n' | install /dev/stdin bin/muster
        ln -s \"$(command -v muster)\" real
        muster cluster init --dir other --auth-callout --host 192.0.2.1 --nats-host 192.0.2.1 --bundles",
    );
    let broken =
        "mkdir -p /run/systemd/system; [ ! -e /usr/sbin/nft ] || mount --bind /bin/false /usr/sbin/nft";
    for command in
        ["init --dir cluster --server 192.0.2.1", "install --dry-run other/bundles/192.0.2.1.bundle"]
    {
        let (status, output) = run_on_machine(&mut shell, &format!("{broken}; ./real cluster {command}"));
        assert!(status == 2 && output.contains("login floods"), "{command}: {output}");
        shell.run("test ! -e cluster; test ! -e installed");
    }
}
