//! Reads and writes the keyring at rest. Its path names a plain file, a pipe, or a descriptor.

mod command;
mod descriptor;

pub use descriptor::{CREDENTIAL_STORE, Descriptor};

use command::KeyCommand;

use events::keyring::{Keyring, KeyringError};
use fileio::atomic_file;
use fileio::text_file::{read_bytes, read_from};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// A pipe can be read only once, so the process remembers what it delivered.
static PIPES: Mutex<BTreeMap<PathBuf, Zeroizing<String>>> = Mutex::new(BTreeMap::new());

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Unreadable(#[from] io::Error),
    #[error(transparent)]
    Invalid(#[from] KeyringError),
}

pub struct KeyringStore {
    path: PathBuf,
    source: Source,
}

enum Source {
    Plain(Zeroizing<String>),
    Pipe(Zeroizing<String>),
    Credential(PathBuf),
    Command(KeyCommand),
    Encrypted { file: PathBuf, decrypt: KeyCommand, encrypt: Option<KeyCommand> },
}

pub fn read(path: &Path) -> Result<Keyring, ReadError> {
    KeyringStore::open(path)?.read()
}

/// Reads the keyring as it would be if `replaced` gave the contents of its files.
pub fn read_replacement<'a>(
    path: &Path,
    replaced: impl Fn(&Path) -> Option<&'a [u8]>,
) -> Result<Keyring, ReadError> {
    let source = match replaced(path).map(read_from).transpose()? {
        Some(text) if descriptor::is_descriptor(&text) => descriptor::parse(
            &text,
            path,
            &path.metadata().or_else(|_| atomic_file::folder_of(path).metadata())?,
        )?,
        Some(text) => Source::Plain(text),
        None => KeyringStore::open(path)?.source,
    };
    if let Source::Encrypted { file, decrypt, .. } = &source
        && let Some(encrypted) = replaced(file)
    {
        return parse(&decrypt.run(encrypted)?);
    }
    KeyringStore { path: path.to_owned(), source }.read()
}

/// A digest of the files behind `path`, which changes when they do. It runs no command, and reads no pipe.
#[must_use]
pub fn file_digest(path: &Path) -> Option<[u8; 32]> {
    let store = path.is_file().then(|| KeyringStore::open(path).ok())??;
    let mut digest = Sha256::new_with_prefix(&*read_bytes(path).ok()?);
    digest.update(&*read_bytes(store.file()).ok()?);
    Some(digest.finalize().into())
}

impl KeyringStore {
    /// Reads `path`, but runs no command yet.
    pub fn open(path: &Path) -> io::Result<Self> {
        let store = |source| KeyringStore { path: path.to_owned(), source };
        if !path.is_file()
            && let Some(text) = PIPES.lock().get(path)
        {
            return Ok(store(Source::Pipe(text.clone())));
        }
        let file = File::open(path)?;
        let (metadata, text) = (file.metadata()?, read_from(file)?);
        Ok(store(if !metadata.is_file() {
            PIPES.lock().insert(path.to_owned(), text.clone());
            Source::Pipe(text)
        } else if descriptor::is_descriptor(&text) {
            descriptor::parse(&text, path, &metadata)?
        } else {
            Source::Plain(text)
        }))
    }

    /// The file that contains the keys, or the descriptor if a command prints them.
    #[must_use]
    pub fn file(&self) -> &Path {
        match &self.source {
            Source::Credential(file) | Source::Encrypted { file, .. } => file,
            Source::Plain(_) | Source::Pipe(_) | Source::Command(_) => &self.path,
        }
    }

    pub fn read(&self) -> Result<Keyring, ReadError> {
        let contents = |file: &Path| {
            read_bytes(file).map_err(|error| io::Error::other(format!("{}: {error}", file.display())))
        };
        match &self.source {
            Source::Plain(text) | Source::Pipe(text) => Ok(Keyring::from_json(text)?),
            Source::Credential(file) => parse(&contents(file)?),
            Source::Command(command) => parse(&command.run(&[])?),
            Source::Encrypted { file, decrypt: decrypt @ KeyCommand { run_as: Some(_), .. }, .. } => {
                // Root must not hand the descriptor's owner a file that this user cannot read.
                let arguments = vec![std::path::absolute(file)?.to_string_lossy().into_owned()];
                let read = KeyCommand { program: "cat".into(), arguments, dir: "/".into(), ..*decrypt };
                parse(&decrypt.run(&read.run(&[])?)?)
            }
            Source::Encrypted { file, decrypt, .. } => parse(&decrypt.run(&contents(file)?)?),
        }
    }

    pub fn check_writable(&self) -> io::Result<()> {
        let why = match self.source {
            Source::Encrypted { decrypt: KeyCommand { run_as: Some(_), .. }, .. } => {
                "its descriptor belongs to another user"
            }
            Source::Plain(_) | Source::Encrypted { encrypt: Some(_), .. } => return Ok(()),
            Source::Encrypted { .. } => "its descriptor has no `encrypt` command",
            Source::Pipe(_) => "it comes from a pipe",
            Source::Credential(_) => "it is a systemd credential",
            Source::Command(_) => "it is the output of a command",
        };
        Err(io::Error::other(format!(
            "the keyring is read-only, because {why}. Use a descriptor with `file`, `decrypt` and `encrypt` \
             (docs/reference/keys.md#keyring-descriptors)"
        )))
    }

    /// Replaces the file atomically. An encrypted file is replaced only after its new contents were decrypted again.
    pub fn write(&self, keyring: &Keyring) -> io::Result<()> {
        self.check_writable()?;
        let text = keyring.to_json();
        let Source::Encrypted { file, decrypt, encrypt: Some(encrypt) } = &self.source else {
            return atomic_file::replace(&self.path, text.as_bytes(), 0o600);
        };
        let encrypted = encrypt.run(text.as_bytes())?;
        let why = match decrypt.run(&encrypted).map_err(ReadError::from).and_then(|plain| parse(&plain)) {
            Ok(read) if read.to_json() == text => return atomic_file::replace(file, &encrypted, 0o600),
            Ok(_) => "it returned another keyring, so it probably ignores its standard input".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(io::Error::other(format!(
            "nothing was changed, because `decrypt` cannot read the output of `encrypt`: {why}"
        )))
    }
}

fn parse(bytes: &[u8]) -> Result<Keyring, ReadError> {
    Ok(Keyring::from_json(&read_from(bytes)?)?)
}
