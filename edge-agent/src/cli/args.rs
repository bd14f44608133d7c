//! The command line and its help.

use crate::access::Site;
use crate::license::wire::Nonce;
use clap::{Parser, Subcommand};
use events::ids::AppName;
use events::span::{self, Unit};
use std::path::PathBuf;
use zeroize::Zeroizing;

/// The agent of a muster terminal: checks its hardware at boot, activates with a purchased code, sends heartbeats and
/// obeys directives.
#[derive(Debug, Parser)]
#[command(name = "muster-agent", version, after_help = EXIT_CODES)]
pub struct Args {
    /// The agent's config (TOML).
    #[arg(long, short, env = "MUSTER_AGENT_CONFIG", default_value = "/etc/muster/agent.toml", global = true)]
    pub config: PathBuf,
    /// Answer in JSON; `run` prints one line per event.
    #[arg(long, global = true)]
    pub json: bool,
    #[command(subcommand)]
    pub verb: Verb,
}

const EXIT_CODES: &str = "\
Exit codes:
  0  done
  1  failed; the message says what
  2  the command line, the config or a file that it names is wrong
  3  no answer in time
  4  refused, by the cluster, by an authorizer or by this terminal
  5  the boot check ended restricted
  6  another muster-agent works in the same state directory
  7  doctor found a problem

Logs go to stderr; MUSTER_LOG sets their level (for example `debug` or `edge_agent=trace`).";

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Boot, check the hardware, resume or activate, and send heartbeats until SIGTERM.
    ///
    /// Every start is a boot: it takes a new epoch. Applications read the file that the config field `standing_file`
    /// names: it says what the terminal may do, from the boot check on. `boot-check.json` in the state directory
    /// holds the result of the boot check alone, for `status` and `doctor`; only the agent's user may read it.
    Run,
    /// Compare OTP record and hardware, print the result, and end with 0 (full) or 5 (restricted). Sends nothing.
    BootCheck,
    /// Redeem an activation code.
    ///
    /// If an agent is running, this command passes the code to it. Otherwise it boots, activates and ends, and the
    /// next `run` resumes. The plain code is never written to flash.
    #[command(after_help = "Example:\n  sudo -u muster muster-agent activate < code.txt")]
    Activate(ActivateArgs),
    /// Show the state of the terminal's software update; with --offer, install a signed offer from a file now.
    ///
    /// A running agent accepts offers by itself, also while it is restricted. --offer is for a terminal on a
    /// workbench: the offer is checked in the same way, but against the terminal's own clock. The agent must not run
    /// meanwhile.
    #[command(after_help = "Example:\n  muster-agent update --json")]
    Update(UpdateArgs),
    /// Check everything that an agent needs: config, keys, OTP, components, state, clock, license, hooks, NATS.
    ///
    /// Every finding has a code and says what to do. Changes nothing; safe beside a running agent. Run it as the
    /// agent's user. Ends with 7 if there is a problem.
    #[command(after_help = "Example:\n  sudo -u muster muster-agent doctor --newest-cluster cluster.json")]
    Doctor(DoctorArgs),
    /// Print the public hardware key, or sign a digest with it.
    ///
    /// These are the two commands of a helper, so a factory station can bind a board with `--hardware-key 'muster-agent
    /// hardware-key --tpm /dev/tpmrm0'`.
    #[command(after_help = "Example:\n  sudo -u muster muster-agent hardware-key public")]
    HardwareKey(HardwareKeyArgs),
    /// Ask the running agent for the license token, as an app does, and check the proof.
    ///
    /// The agent's config must list the app with the user id that asks. Needs no config itself: apps cannot read it.
    /// If it can be read, it says where the socket is.
    #[command(after_help = "Example:\n  sudo -u player muster-agent license --app player --json")]
    License(LicenseArgs),
    /// Print an access token for a site that `muster authorizer` protects.
    ///
    /// The token is stored in a file. Later calls print the stored token, and renew the same session when that is due.
    /// Run it as the app's user, which the agent's config must list. Needs a running agent, but no config.
    #[command(after_help = "Examples:\n  muster-agent access-token --url https://tv.example\n  \
                            muster-agent access-token --url https://tv.example --watch --file /run/player/token")]
    AccessToken(AccessTokenArgs),
    /// Show what is on flash: device, epoch, standing, license. Reads only; safe beside a running agent.
    Status(StatusArgs),
}

#[derive(Debug, clap::Args)]
pub struct StatusArgs {
    /// End with 3 unless a running agent answers within two seconds; an agent that hangs does not answer. For health
    /// checks.
    #[arg(long)]
    pub running: bool,
}

#[derive(Debug, clap::Args)]
pub struct HardwareKeyArgs {
    /// Use this TPM 2.0, and read no config.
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
        /// A SHA-256 in 64 hexadecimal digits.
        digest: Nonce,
    },
}

#[derive(Debug, clap::Args)]
pub struct UpdateArgs {
    /// A signed offer: what `muster update sign` writes, or the bytes of docs/protocol.md section 6.5.
    #[arg(long)]
    pub offer: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub struct ActivateArgs {
    /// The code. Every process on the terminal can see it here: prefer --code-file or standard input.
    #[arg(long, conflicts_with = "code_file")]
    pub code: Option<String>,
    /// The code without `--code`, or the rest of one that was typed with blanks.
    #[arg(hide = true, conflicts_with = "code_file")]
    pub words: Vec<String>,
    /// A file that holds the code.
    #[arg(long)]
    pub code_file: Option<PathBuf>,
    /// How long to wait for the cluster's sealed answer: seconds, or a span such as 2min.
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
    /// A cluster file known to be current: doctor finds pinned keys that were retired since.
    #[arg(long)]
    pub newest_cluster: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub struct LicenseArgs {
    /// The app that asks.
    #[arg(long)]
    pub app: AppName,
    /// 64 hexadecimal digits, never used before; drawn at random if not given.
    #[arg(long)]
    pub nonce: Option<Nonce>,
    /// The agent's license socket [default: that of the config, or /run/muster/license.sock].
    #[arg(long, env = "MUSTER_LICENSE_SOCKET")]
    pub socket: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub struct AccessTokenArgs {
    /// The site, such as `https://tv.example`. The authorizer's routes are below URL/muster/.
    #[arg(long)]
    pub url: Site,
    /// The app that asks.
    #[arg(long, default_value = "player")]
    pub app: AppName,
    /// The agent's license socket [default: that of the config, or /run/muster/license.sock].
    #[arg(long, env = "MUSTER_LICENSE_SOCKET")]
    pub socket: Option<PathBuf>,
    /// CA certificates (PEM) to trust instead of the system's.
    #[arg(long)]
    pub ca_file: Option<PathBuf>,
    /// A file that contains the URL of an HTTP proxy. No proxy is used while it is missing or empty.
    #[arg(long)]
    pub proxy_file: Option<PathBuf>,
    /// Where to store the token. FILE.session and FILE.lock are created next to it [default: in a private directory
    /// below $XDG_RUNTIME_DIR or /tmp].
    #[arg(long)]
    pub file: Option<PathBuf>,
    /// Keep the token in the file fresh until SIGTERM, and do not print it.
    #[arg(long)]
    pub watch: bool,
    /// Renew now. Use this after the site answered 401.
    #[arg(long)]
    pub renew: bool,
    /// The time limit for one renewal: seconds, or a span such as 2min.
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
    fn a_code_may_be_typed_with_blanks_and_without_its_flag() {
        for typed in [&["--code", "ab", "cd"][..], &["ab", "cd"], &["--code", "ab cd"]] {
            let args = Args::try_parse_from([&["muster-agent", "activate"][..], typed].concat()).unwrap();
            let Verb::Activate(wanted) = args.verb else { panic!("another command") };
            assert_eq!(wanted.typed().unwrap().as_str(), "ab cd");
        }
    }
}
