//! A keyring descriptor: a JSON file that takes the place of the keyring, and says how to get it.

use super::Source;
use super::command::KeyCommand;
use fileio::atomic_file::folder_of;
use std::fs::Metadata;
use std::io::{Error, Result};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

const DEFAULT_TIMEOUT_SECONDS: u16 = 30;
const NO_GROUP: u32 = 65_534;
/// Where systemd keeps encrypted credentials.
pub const CREDENTIAL_STORE: &str = "/etc/credstore.encrypted";

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Descriptor {
    pub credential: Option<String>,
    command: Option<Vec<String>>,
    pub file: Option<PathBuf>,
    decrypt: Option<Vec<String>>,
    encrypt: Option<Vec<String>>,
    timeout_seconds: Option<u16>,
}

impl Descriptor {
    /// `None` for a plain keyring.
    pub fn of(contents: &[u8]) -> Result<Option<Self>> {
        let text = fileio::text_file::read_from(contents)?;
        is_descriptor(&text).then(|| events::json::read(&text).map_err(invalid)).transpose()
    }
}

/// Does not parse the text, so that a syntax error is reported for the right kind of file.
pub(super) fn is_descriptor(text: &str) -> bool {
    let has = |field: &str| text.contains(&format!("\"{field}\""));
    !has("cluster_keys") && ["credential", "command", "file", "decrypt", "encrypt"].into_iter().any(has)
}

/// `metadata` must be that of the open file from which `text` was read.
pub(super) fn parse(text: &str, path: &Path, metadata: &Metadata) -> Result<Source> {
    let Descriptor { credential, command, file, decrypt, encrypt, timeout_seconds } =
        events::json::read(text).map_err(invalid)?;
    let dir = folder_of(path);
    let timeout = Duration::from_secs(timeout_seconds.unwrap_or(DEFAULT_TIMEOUT_SECONDS).into());
    let is_root = rustix::process::geteuid().is_root();
    let run_as = (is_root && metadata.uid() != 0).then(|| (metadata.uid(), group_of(metadata.uid())));
    let runnable = |words: Vec<String>| {
        check_trusted(metadata)?;
        match words.split_first() {
            Some((program, arguments)) if program.starts_with('/') || !program.contains(['/', ' ']) => {
                Ok(KeyCommand {
                    program: program.clone(),
                    arguments: arguments.to_vec(),
                    dir: dir.into(),
                    timeout,
                    run_as,
                })
            }
            _ => Err(invalid(
                "a command is a list of words that begins with an absolute path or a program in PATH",
            )),
        }
    };
    match (credential, command, file, decrypt, encrypt) {
        (Some(name), None, None, None, None) => match credential_path(&name) {
            Err(_) if is_root && !name.contains('/') && Path::new(CREDENTIAL_STORE).join(&name).is_file() => {
                let arguments = vec!["decrypt".into(), format!("{CREDENTIAL_STORE}/{name}"), "-".into()];
                Ok(Source::Command(KeyCommand {
                    program: "systemd-creds".into(),
                    arguments,
                    dir: "/".into(),
                    timeout,
                    run_as: None,
                }))
            }
            path => path.map(Source::Credential),
        },
        (None, Some(command), None, None, None) => runnable(command).map(Source::Command),
        (None, None, Some(file), Some(decrypt), encrypt) => Ok(Source::Encrypted {
            file: dir.join(file),
            decrypt: runnable(decrypt)?,
            encrypt: encrypt.map(runnable).transpose()?,
        }),
        _ => {
            Err(invalid("expected either `credential`, or `command`, or `file` with `decrypt` and `encrypt`"))
        }
    }
}

fn invalid(why: impl std::fmt::Display) -> Error {
    Error::other(format!("invalid keyring descriptor: {why} (docs/reference/keys.md#keyring-descriptors)"))
}

fn group_of(user: u32) -> u32 {
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let group = users.lines().find_map(|line| {
        let mut ids = line.split(':').skip(2).map_while(|id| id.parse().ok());
        (ids.next()? == user).then(|| ids.next())?
    });
    group.unwrap_or(NO_GROUP)
}

/// Whoever can write the descriptor can run commands as this user. Root runs them as the descriptor's owner.
fn check_trusted(metadata: &Metadata) -> Result<()> {
    let user = rustix::process::geteuid();
    let requirement = if !user.is_root() && ![0, user.as_raw()].contains(&metadata.uid()) {
        format!("belong to root or to the current user, but its owner is user {}", metadata.uid())
    } else if metadata.mode() & 0o022 != 0 {
        "be writable only by its owner; run `chmod go-w` on it".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::other(format!("this keyring descriptor runs commands, so it must {requirement}")))
}

fn credential_path(name: &str) -> Result<PathBuf> {
    if name.is_empty() || name.contains('/') {
        return Err(invalid("`credential` must be a name, not a path"));
    }
    let dir = std::env::var_os("CREDENTIALS_DIRECTORY").ok_or_else(|| {
        Error::other(format!(
            "it names the systemd credential `{name}`, but CREDENTIALS_DIRECTORY is not set; run muster in a \
             unit with LoadCredentialEncrypted={name}"
        ))
    })?;
    Ok(Path::new(&dir).join(name))
}
