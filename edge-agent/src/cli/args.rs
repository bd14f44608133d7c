//! The command line and its help.

use crate::access::Site;
use crate::license::wire::Nonce;
use crate::local_proxy::{Origin, WildcardOrigin};
use crate::net::NoProxy;
use clap::{Parser, Subcommand};
use events::ids::AppName;
use events::span::{self, Unit};
use std::net::SocketAddr;
use std::path::PathBuf;
use zeroize::Zeroizing;

/// The muster agent for terminals.
///
/// Checks the hardware at boot, activates the terminal with a purchased code, sends heartbeats, and applies commands
/// from the cluster.
#[derive(Debug, Parser)]
#[command(name = "muster-agent", version, after_help = EXIT_CODES)]
pub struct Args {
    /// Path to the agent's configuration file (TOML).
    #[arg(long, short, env = "MUSTER_AGENT_CONFIG", default_value = "/etc/muster/agent.toml", global = true)]
    pub config: PathBuf,
    /// Print JSON output; `run` prints one line per event.
    #[arg(long, global = true)]
    pub json: bool,
    #[command(subcommand)]
    pub verb: Verb,
}

const EXIT_CODES: &str = "\
Exit codes:
  0  success
  1  failure; see the error message
  2  invalid command line, configuration, or file named in the configuration
  3  timed out waiting for a response
  4  rejected by the cluster, an authorizer or this terminal
  5  the boot check restricted this terminal
  6  another muster-agent is using the same state directory
  7  doctor found a problem

Logs go to stderr. MUSTER_LOG sets the log level (for example, `debug` or `edge_agent=trace`).";

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Run the agent until SIGTERM.
    ///
    /// The agent checks the hardware, resumes its session or activates, and sends heartbeats. Every start counts as a
    /// boot and begins a new epoch (session key).
    ///
    /// To learn what the terminal is allowed to do, applications read the file set by `standing_file` in the config. It
    /// is written from the boot check onward. `boot-check.json` in the state directory contains only the boot check
    /// result, for `status` and `doctor`, and only the agent's user can read it.
    Run,
    /// Check the hardware against the OTP record.
    ///
    /// Prints the result and exits with status 0 (full service) or 5 (restricted). Sends nothing over the network.
    BootCheck,
    /// Redeem an activation code.
    ///
    /// If an agent is running, this command passes the code to it. Otherwise the command runs the boot check, activates
    /// the terminal and exits, and the next `run` resumes the session. The code is never written to flash in plaintext.
    #[command(after_help = "Example:\n  sudo -u muster muster-agent activate < code.txt")]
    Activate(ActivateArgs),
    /// Show the software update status, or install a signed offer from a file.
    ///
    /// A running agent accepts offers automatically, even while the terminal is restricted. Use --offer for a terminal
    /// on a workbench, with the agent stopped. The offer is verified in the same way, but against the terminal's own
    /// clock.
    #[command(after_help = "Example:\n  muster-agent update --json")]
    Update(UpdateArgs),
    /// Diagnose problems with the agent's setup.
    ///
    /// Checks the config, keys, OTP, components, state, clock, license, hooks and NATS. Each result has a code, and each
    /// problem comes with advice. The command changes nothing, so it is safe to use while an agent is running. Run it as
    /// the agent's user. Exits with status 7 if it finds a problem.
    #[command(after_help = "Example:\n  sudo -u muster muster-agent doctor --newest-cluster cluster.json")]
    Doctor(DoctorArgs),
    /// Print the public hardware key, or sign a digest with it.
    ///
    /// These subcommands implement the hardware key helper interface, so a factory station can bind a board with
    /// `--hardware-key 'muster-agent hardware-key --tpm /dev/tpmrm0'`.
    #[command(after_help = "Example:\n  sudo -u muster muster-agent hardware-key public")]
    HardwareKey(HardwareKeyArgs),
    /// Request the license token from the running agent, and verify its proof.
    ///
    /// The command makes the same request as an app. The agent's config must list the app with the caller's user ID.
    /// The command itself needs no config, because apps cannot read it. If the config is readable, the socket path is
    /// taken from it.
    #[command(after_help = "Example:\n  sudo -u player muster-agent license --app player --json")]
    License(LicenseArgs),
    /// Print an access token for a site that `muster authorizer` protects.
    ///
    /// The token is stored in a file. Later calls print the stored token, and renew the same session when it is due.
    /// Run this command as the app's user, which the agent's config must list. It needs a running agent, but no config.
    #[command(after_help = "Examples:\n  muster-agent access-token --url https://tv.example\n  \
                            muster-agent access-token --url https://tv.example --watch --file /run/player/token")]
    AccessToken(AccessTokenArgs),
    /// Run a local proxy that adds the access token to a player's requests, until SIGTERM.
    ///
    /// The player uses the URL in --url-file in place of the site's URL. The proxy renews the token, and retries
    /// requests during short outages. Run this command as the app's user, which the agent's config must list.
    #[command(
        after_help = "Example:\n  muster-agent proxy --url https://tv.example --url-file /run/player/url &\n  \
                            mpv \"$(cat /run/player/url)/film/master.m3u8\""
    )]
    Proxy(ProxyArgs),
    /// Show the terminal's stored state: device, epoch, boot check result and license.
    ///
    /// The command is read-only, so it is safe to use while an agent is running.
    Status(StatusArgs),
}

#[derive(Debug, clap::Args)]
pub struct StatusArgs {
    /// Exit with status 3 unless a running agent responds within two seconds. Use this in health checks to detect a
    /// stopped or hung agent.
    #[arg(long)]
    pub running: bool,
}

#[derive(Debug, clap::Args)]
pub struct HardwareKeyArgs {
    /// Use this TPM 2.0 device instead of reading the config.
    #[arg(long, value_name = "DEVICE")]
    pub tpm: Option<PathBuf>,
    #[command(subcommand)]
    pub operation: KeyOperation,
}

#[derive(Debug, Subcommand)]
pub enum KeyOperation {
    /// Print the public key, in hexadecimal.
    Public,
    /// Print the ECDSA signature of a digest, in hexadecimal.
    Sign {
        /// A SHA-256 digest, as 64 hexadecimal digits.
        digest: Nonce,
    },
}

#[derive(Debug, clap::Args)]
pub struct UpdateArgs {
    /// Install this signed offer: a file from `muster rollout sign`, or the raw format in docs/internals/protocol.md section 6.5.
    #[arg(long)]
    pub offer: Option<PathBuf>,
    /// Check that this file is the artifact of the signed offer that is being installed, and print its version. An
    /// installer that runs as root then need not trust the agent.
    #[arg(long, value_name = "FILE", conflicts_with = "offer")]
    pub verify: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub struct ActivateArgs {
    /// The activation code. Every process on the terminal can see this argument, so prefer --code-file or standard input.
    #[arg(long, conflicts_with = "code_file")]
    pub code: Option<String>,
    /// The code if it is given without `--code`, or the rest of a code that was typed with spaces.
    #[arg(hide = true, conflicts_with = "code_file")]
    pub words: Vec<String>,
    /// Read the activation code from this file.
    #[arg(long)]
    pub code_file: Option<PathBuf>,
    /// How long to wait for the cluster's response, in seconds or as a duration such as 2min.
    #[arg(long, default_value_t = 60, value_parser = timeout)]
    pub timeout: u64,
}

fn timeout(text: &str) -> Result<u64, String> {
    match span::count(text, Unit::Seconds, Unit::Seconds).map_err(|why| why.to_string())? {
        seconds @ 1..=86_400 => Ok(seconds),
        _ => Err("expected 1 second to 1 day".to_owned()),
    }
}

impl ActivateArgs {
    /// The code, if the command line has it.
    pub fn typed(&self) -> Option<Zeroizing<String>> {
        let words: Vec<&str> = self.code.iter().chain(&self.words).map(String::as_str).collect();
        (!words.is_empty()).then(|| Zeroizing::new(words.join(" ")))
    }
}

#[derive(Debug, clap::Args)]
pub struct DoctorArgs {
    /// An up-to-date cluster file, used to detect pinned keys that have been retired.
    #[arg(long)]
    pub newest_cluster: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub struct LicenseArgs {
    /// The app name, as listed in the agent's config.
    #[arg(long)]
    pub app: AppName,
    /// A single-use nonce of 64 hexadecimal digits. If omitted, a random nonce is generated.
    #[arg(long)]
    pub nonce: Option<Nonce>,
    /// The agent's license socket [default: the path in the config, or /run/muster/license.sock].
    #[arg(long, env = "MUSTER_LICENSE_SOCKET")]
    pub socket: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub struct SiteArgs {
    /// The site's URL, such as `https://tv.example`. The authorizer's routes are under URL/muster/.
    #[arg(long)]
    pub url: Site,
    /// The app name, as listed in the agent's config.
    #[arg(long, default_value = "player")]
    pub app: AppName,
    /// The agent's license socket [default: the path in the config, or /run/muster/license.sock].
    #[arg(long, env = "MUSTER_LICENSE_SOCKET")]
    pub socket: Option<PathBuf>,
    /// CA certificates (PEM) to trust instead of the system's.
    #[arg(long)]
    pub ca_file: Option<PathBuf>,
    /// A file that contains the URL of an HTTP proxy. No proxy is used while it is missing or empty [default: the
    /// agent's proxy]
    #[arg(long)]
    pub proxy_file: Option<PathBuf>,
    /// Domains, addresses and networks that bypass the HTTP proxy, such as `tv.lan,10.0.0.0/8` [default: the agent's
    /// `no_proxy`, unless --proxy-file is given]
    #[arg(long, value_name = "LIST")]
    pub no_proxy: Option<NoProxy>,
}

#[derive(Debug, clap::Args)]
pub struct ProxyArgs {
    #[command(flatten)]
    pub site: SiteArgs,
    /// Another origin that playlists and redirects may lead to, such as `https://cdn.example`. It also receives the
    /// access token. Can be repeated.
    #[arg(long, value_name = "URL")]
    pub origin: Vec<Origin>,
    /// Like --origin, for all HTTPS hosts that are one label below a domain of yours, such as `https://*.cdn.example`.
    #[arg(long, value_name = "PATTERN")]
    pub wildcard_origin: Vec<WildcardOrigin>,
    /// The loopback address to listen on. Port 0 selects a free port.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:7610", value_parser = loopback)]
    pub listen: SocketAddr,
    /// Where to write the proxy's URL, which contains its secret. The secret and the session are stored next to it
    /// [default: in a private directory below $XDG_RUNTIME_DIR or /tmp].
    #[arg(long, value_name = "FILE")]
    pub url_file: Option<PathBuf>,
    /// How long to retry a request while the site is unavailable, in seconds or as a duration such as 2min [default: 30
    /// seconds, and only while the authorizer or the agent is the cause].
    #[arg(long, value_name = "SPAN", value_parser = timeout)]
    pub retry_for: Option<u64>,
    /// The size limit of a playlist, manifest or channel list after decompression, in MiB.
    #[arg(long, value_name = "MIB", default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=64))]
    pub max_playlist_mib: u8,
    /// A TOML file with the texts of the page that a refused browser shows [default: English texts].
    #[arg(long, value_name = "FILE")]
    pub texts: Option<PathBuf>,
}

fn loopback(text: &str) -> Result<SocketAddr, &'static str> {
    let address = text.parse().ok().filter(|address: &SocketAddr| address.ip().is_loopback());
    address.ok_or("expected a loopback address and a port, such as 127.0.0.1:7610")
}

#[derive(Debug, clap::Args)]
pub struct AccessTokenArgs {
    #[command(flatten)]
    pub site: SiteArgs,
    /// Where to store the token. FILE.session and FILE.lock are created next to it [default: in a private directory
    /// below $XDG_RUNTIME_DIR or /tmp].
    #[arg(long)]
    pub file: Option<PathBuf>,
    /// Keep the token in the file fresh until SIGTERM, and do not print it.
    #[arg(long)]
    pub watch: bool,
    /// Renew the token now. Use this after the site responds with 401.
    #[arg(long)]
    pub renew: bool,
    /// The timeout for one renewal, in seconds or as a duration such as 2min.
    #[arg(long, default_value_t = 10, value_parser = timeout)]
    pub timeout: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        Args::command().debug_assert();
    }

    #[test]
    fn a_code_may_be_typed_with_spaces_and_without_its_flag() {
        for typed in [&["--code", "ab", "cd"][..], &["ab", "cd"], &["--code", "ab cd"]] {
            let args = Args::try_parse_from([&["muster-agent", "activate"][..], typed].concat()).unwrap();
            let Verb::Activate(wanted) = args.verb else { panic!("another command") };
            assert_eq!(wanted.typed().unwrap().as_str(), "ab cd");
        }
    }
}
