//! `muster cluster init --server`: creates, installs and bootstraps a cluster on one host.

use super::deploy::install_on;
use super::remote::Remote;
use super::{InitArguments, bundle};
use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::{Context as _, Result};
use nodes_client::context::Context;
use nodes_client::exit::{FAILED, UNREACHABLE, coded, usage};
use nodes_client::stderr::say;
use ops_install::cluster::bundle::{OFFLINE_SECRETS, trust_client_certificates};
use ops_install::cluster::regions::Regions;
use ops_install::cluster::{STATIONS_FOLDER, Signers, bootstrap, init};
use ops_present::output::{joined, shell_word};
use ops_present::times::this_year;
use platform::entropy::OsEntropy;
use std::fs::File;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

const READY_WITHIN: Duration = Duration::from_mins(1);
/// The exit statuses of [`PROBE`].
const NO_SYSTEMD: i32 = 80;
const NO_PROGRAM: i32 = 81;
const NO_NFTABLES: i32 = 82;
const PROBE: &str = "sh -c 'test -d /run/systemd/system || exit 80; \
                     test /etc/systemd/system/muster-nats-logins.service -ef /dev/null || \
                     /usr/sbin/nft list tables >/dev/null || exit 82; \
                     command -v muster >/dev/null || exit 81'";
/// Installs the binary on standard input, if it runs on the host.
const RECEIVE_PROGRAM: &str = "sh -c 'set -e; cd /usr/bin; trap \"rm -f muster.new\" EXIT; cat >muster.new; \
                               chmod 755 muster.new; ./muster.new --version >/dev/null; sync muster.new; mv muster.new muster'";

#[derive(Clone)]
pub(super) struct Server {
    user: Option<String>,
    pub host: String,
}

pub(super) fn parse(text: &str) -> Result<Server, String> {
    let (user, host) = text.split_once('@').map_or((None, text), |(user, host)| (Some(user), host));
    let is_name =
        |user: &str| !user.is_empty() && user.chars().all(|c| c.is_alphanumeric() || "._-".contains(c));
    if host.contains('@') || !user.is_none_or(is_name) {
        return Err("expected HOST or USER@HOST".to_owned());
    }
    let host = bundle::host(host).map_err(|why| format!("{why}; put another SSH port into ~/.ssh/config"))?;
    Ok(Server { user: user.map(str::to_owned), host })
}

/// Every step can be repeated, so the same command continues after a failure.
pub(super) async fn run(
    global: &Global,
    mut arguments: InitArguments,
    Server { user, host }: Server,
) -> Result<()> {
    arguments.use_one_host(&host);
    let (dir, plan) = (&arguments.dir, arguments.plan()?);
    bundle::check(&plan)?;
    let context_file = dir.join("context.json");
    let is_repeated = context_file.exists() && Remote::load(dir)?.server.as_ref() == Some(&host);
    let remote = Remote { server: Some(host.clone()), user };
    prepare(&remote, &host)?;
    if is_repeated {
        require_same_endpoints(dir, &plan.regions)?;
        say(&format!("continuing with the cluster in {}, whose settings stay as they are", dir.display()));
    } else {
        let create = |dir: &Path| init(dir, &plan, &OsEntropy, this_year()).and_then(|_| remote.save(dir));
        if dir.exists() { create(dir)? } else { ops_present::dirs::create_once(dir, create)? }
    }
    remote.save(dir)?;
    trust_client_certificates(dir)?;
    Signers::open(dir, &context_file, &OsEntropy)?.pin_update_key(dir)?;
    let bundles = arguments.services.write(dir)?;
    for bundle in &bundles {
        let status = install_on(&remote, bundle, &[])?;
        if status != 0 {
            return Err(coded(
                status,
                format!("{} is not installed. Fix the cause, and repeat this command", bundle.host),
            ));
        }
    }
    let ports =
        Ports { nats: plan.regions.nats_servers.first().map_or(0, |it| it.port), api: arguments.api_port };
    bootstrap(dir, READY_WITHIN).await.with_context(|| {
        format!(
            "{host} is installed, but not ready. Open its port {} to this machine, and its ports {0} and {} to its own \
             address. Then repeat this command",
            ports.api, ports.nats
        )
    })?;

    let secrets = OFFLINE_SECRETS.iter().chain([&STATIONS_FOLDER]).map(|name| dir.join(name));
    let secrets = Vec::from_iter(secrets.filter(|path| path.exists() || path.ends_with(STATIONS_FOLDER)));
    let move_away = remote.is_this_machine(&host).then_some(secrets);
    let (cluster, console) = (Context::load(Some(&context_file))?.cluster, format!("https://{host}:8443"));
    let mut text = vec![
        format!("Cluster {cluster} is running on {host}."),
        ports.advice(arguments.websocket.map(u16::from)),
    ];
    text.push(format!(
        "Store a copy of {} off site, now and after you add terminals. It has the keys, and no backup can be read without it.\n\
         Backups go to /srv/muster-backup on {host}. To send them off site too, see docs/operate/backup.md.",
        dir.display()
    ));
    text.extend(move_away.iter().map(|files| {
        format!(
            "This machine is also the server, so whoever copies its disk controls your terminals. Move {} to another \
             machine, and work there. These files must not stay here:\n  {}",
            dir.display(),
            joined(files.iter().map(|file| file.display()), "\n  ")
        )
    }));
    text.push(next_steps(dir, &console));
    global.answer(
        fields! { cluster, context: context_file, host, console, bundles, move_away },
        &text.join("\n\n"),
    )
}

/// The result must not name a port or a host name that the cluster lacks.
fn require_same_endpoints(dir: &Path, wanted: &Regions) -> Result<()> {
    let stored = Regions::load(dir)?;
    let has_port = wanted.websocket_port.is_none() || wanted.websocket_port == stored.websocket_port;
    let has_names = wanted.nats_names.iter().all(|name| stored.nats_names.contains(name));
    let why = "was created with another --websocket or --nats-name; to change them, see docs/operate/nats.md";
    anyhow::ensure!(has_port && has_names, usage(format!("{} {why}", dir.display())));
    Ok(())
}

/// Checks the host before any key is created, and sends it this binary if it has none.
fn prepare(remote: &Remote, host: &str) -> Result<()> {
    match remote.run_as_root(host, PROBE, Stdio::null())? {
        0 => Ok(()),
        NO_SYSTEMD => Err(usage(format!("{host} does not run systemd"))),
        NO_NFTABLES => Err(usage(format!(
            "nftables does not work on {host}, and NATS needs it against login floods. Install the package nftables, or see \
             \"Login floods\" in docs/operate/nats.md"
        ))),
        NO_PROGRAM => {
            say(&format!("{host} has no muster package, so this binary is copied to its /usr/bin"));
            match remote.run_as_root(host, RECEIVE_PROGRAM, File::open(std::env::current_exe()?)?.into())? {
                0 => Ok(()),
                _ => Err(coded(
                    FAILED,
                    format!("this binary does not run on {host}; install the package there"),
                )),
            }
        }
        UNREACHABLE => Err(coded(
            UNREACHABLE,
            format!("ssh cannot log in to {host}; make `ssh [USER@]{host}` work, and repeat this command"),
        )),
        _ => Err(coded(
            FAILED,
            format!(
                "cannot become root on {host}. Pass --server root@{host}, or a user whose sudo needs no password"
            ),
        )),
    }
}

struct Ports {
    nats: u16,
    api: u16,
}

impl Ports {
    fn advice(&self, websocket: Option<u16>) -> String {
        let Ports { nats, api } = self;
        let websocket = websocket
            .map(|port| format!("\n  {port:<5} NATS over WebSockets, to terminals"))
            .unwrap_or_default();
        format!(
            "Besides SSH, open only these TCP ports:\n  443   your site, to terminals\n  {nats:<5} NATS, to terminals{websocket}\n  \
             {api:<5} the API, to this machine and your shop\n  8443  the console, to your staff"
        )
    }
}

fn next_steps(dir: &Path, console: &str) -> String {
    format!(
        "Log in at {console} with the token in {}.\n\
         Next, include muster's snippets in your nginx site (docs/start/first-server.md), and add a terminal:\n  \
         muster device add USER@TERMINAL --url https://YOUR-SITE --plan basic --context {}",
        dir.join("operator.token").display(),
        shell_word(dir.join("context.json"))
    )
}
