//! The context file, with the cluster's address and credentials. `cluster init` and `dev` write it, so that commands
//! need few flags.
//!
//! Found by `--context`, then `MUSTER_CONTEXT`, then `.dev/context.json` in the working directory. Paths in it are
//! relative to the file.

use crate::exit::usage;
use crate::files::read_text;
use anyhow::{Context as _, Result};
use events::ids::ClusterId;
use events::json;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// The default path of the context.
pub const DEFAULT_PATH: &str = ".dev/context.json";

/// The contents of the file.
#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct Context {
    pub cluster: ClusterId,
    /// The operator API URLs, one per node.
    pub apis: Vec<String>,
    /// Certificate authority that must have signed the nodes' certificates (PEM).
    pub ca: PathBuf,
    /// File with the operator's token. It may be left out if there is a certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<PathBuf>,
    /// The operator's certificate, for nodes that trust its authority (`api.client_authority`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<ClientCertificate>,
    /// The cluster's public keys, for stations and agents.
    pub public: PathBuf,
    /// The cluster's keyring; only machines of the cluster have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyring: Option<PathBuf>,
    /// The factory's directory, if this machine has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub factory: Option<PathBuf>,
    /// NATS servers that terminals can reach.
    #[serde(default)]
    pub nats: Vec<String>,
}

/// A client certificate that authenticates requests. Both files are PEM.
#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct ClientCertificate {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

impl Context {
    /// Reads the named context, or the one in the working directory. Its paths become absolute or relative to the
    /// working directory.
    pub fn load(named: Option<&Path>) -> Result<Self> {
        let path = named.unwrap_or_else(|| Path::new(DEFAULT_PATH));
        if let Err(error) = std::fs::File::open(path) {
            return Err(usage(no_context(named, &error)));
        }
        let text = read_text(path)?;
        let mut context: Context = json::read(&text).map_err(|error| {
            usage(format!("{} is not a context file from `muster cluster init`: {error}", path.display()))
        })?;
        context.resolve(path.parent().unwrap_or(Path::new("")));
        Ok(context)
    }

    /// Edits the file, and preserves its paths as written.
    pub fn edit(path: &Path, change: impl FnOnce(&mut Context)) -> Result<()> {
        let text = read_text(path)?;
        let mut context: Context =
            json::read(&text).with_context(|| format!("{} is not a context file", path.display()))?;
        change(&mut context);
        context.save(path)
    }

    pub fn save(&self, path: &Path) -> Result<()> {
        let mut text = serde_json::to_string_pretty(self).context("encoding the context")?;
        text.push('\n');
        let has_login = self.nats.iter().any(|url| url.contains('@'));
        let write = if has_login { crate::files::write_secret } else { crate::files::write_public };
        write(path, text.as_bytes())
    }

    /// A context without credentials for another client of this cluster, and the public files that belong beside it.
    pub fn for_client(&self) -> Result<(Context, [(&'static str, String); 2])> {
        let files = [("ca.pem", read_text(&self.ca)?), ("cluster.public.json", read_text(&self.public)?)];
        let context = Context {
            cluster: self.cluster,
            apis: self.apis.clone(),
            ca: files[0].0.into(),
            token: None,
            client: None,
            public: files[1].0.into(),
            keyring: None,
            factory: None,
            // A NATS URL may contain the nodes' credentials.
            nats: Vec::new(),
        };
        Ok((context, files))
    }

    fn resolve(&mut self, dir: &Path) {
        let client = self.client.iter_mut().flat_map(|client| [&mut client.certificate, &mut client.key]);
        let maybe = [&mut self.token, &mut self.keyring, &mut self.factory].into_iter().flatten();
        for path in [&mut self.ca, &mut self.public].into_iter().chain(maybe).chain(client) {
            *path = dir.join(&*path);
        }
    }
}

fn no_context(named: Option<&Path>, error: &std::io::Error) -> String {
    match named {
        Some(path) => format!(
            "no context in {}: {error}; `muster cluster init` and `muster dev` write one",
            path.display()
        ),
        None => format!(
            "no cluster specified: pass --context FILE or set MUSTER_CONTEXT ({DEFAULT_PATH} was not \
             found either). `muster cluster init` and `muster dev` create a context file. Commands that \
             only read a log or write a file do not need a cluster: pass --keyring FILE with the nodes' \
             keyring instead"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::{USAGE, explicit_code};

    fn context() -> Context {
        Context {
            cluster: ClusterId::from_bytes([1; 16]),
            apis: vec!["https://127.0.0.1:1".into()],
            ca: "ca.pem".into(),
            token: Some("/elsewhere/token".into()),
            client: Some(ClientCertificate { certificate: "kim.pem".into(), key: "kim.key".into() }),
            public: "public.json".into(),
            keyring: Some("keyring.json".into()),
            factory: None,
            nats: vec![],
        }
    }

    #[test]
    fn paths_are_relative_to_the_file_not_to_the_working_directory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("context.json");
        context().save(&path).unwrap();
        let loaded = Context::load(Some(&path)).unwrap();
        assert_eq!(loaded.ca, dir.path().join("ca.pem"));
        assert_eq!(loaded.token.as_deref(), Some(Path::new("/elsewhere/token")));
        let client = loaded.client.unwrap();
        assert_eq!(
            (client.certificate, client.key),
            (dir.path().join("kim.pem"), dir.path().join("kim.key"))
        );
        assert_eq!(loaded.keyring, Some(dir.path().join("keyring.json")));
    }

    #[test]
    fn a_missing_context_says_what_to_do() {
        let error = Context::load(Some(Path::new("/nowhere/context.json"))).unwrap_err();
        assert!(error.to_string().contains("muster cluster init"), "{error}");
        assert_eq!(explicit_code(&error), Some(USAGE));
    }

    #[test]
    fn an_invalid_context_file_is_reported_as_a_bad_input_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("context.json");
        std::fs::write(&path, "{\"cluster\":7}").unwrap();
        assert_eq!(explicit_code(&Context::load(Some(&path)).unwrap_err()), Some(USAGE));
    }
}
