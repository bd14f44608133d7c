//! The options that many commands accept, and the defaults that the context file supplies.

use anyhow::Result;
use clap::Args;
use nodes::certificate_ends::{Nearness, Validity};
use nodes_client::Api;
use nodes_client::context::{ClientCertificate, Context};
use nodes_client::exit::usage;
use ops_present::output::Format;
use provisioning::ceremony::FACTORY_PUBLIC_FILE;
use std::path::PathBuf;

/// Options that every command accepts.
#[derive(Args, Clone)]
pub(crate) struct Global {
    /// Print one JSON document instead of human-readable text
    #[arg(long, global = true, help_heading = "Global options")]
    pub(crate) json: bool,
    /// Context file of the cluster, as written by `cluster init` or `dev` [default: .dev/context.json]
    #[arg(long, global = true, help_heading = "Global options", value_name = "FILE", env = "MUSTER_CONTEXT")]
    pub(crate) context: Option<PathBuf>,
}

/// The author of a change and the reason for it.
#[derive(Args, Clone)]
pub(crate) struct Signature {
    /// Reason for the change, recorded in the log
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
    /// Name of the operator who makes the change, recorded in the log
    #[arg(long, value_name = "NAME", env = "USER", default_value = "operator")]
    pub(crate) by: String,
}

impl Global {
    pub(crate) fn format(&self) -> Format {
        if self.json { Format::Json } else { Format::Human }
    }

    pub(crate) fn context(&self) -> Result<Context> {
        Context::load(self.context.as_deref())
    }

    pub(crate) fn api(&self) -> Result<Api> {
        let context = self.context()?;
        context.client.iter().for_each(warn_before_end);
        Api::of(&context)
    }

    /// Formats a command for the same cluster, quoted so that it can be pasted into a shell.
    pub(crate) fn command(&self, words: &[&str]) -> String {
        let context = self.context.as_ref().map(|file| file.to_string_lossy());
        let context = context.iter().flat_map(|file| ["--context", file.as_ref()]);
        format!(
            "muster {}",
            words
                .iter()
                .copied()
                .chain(context)
                .map(ops_present::output::shell_word)
                .collect::<Vec<_>>()
                .join(" ")
        )
    }
}

/// The file with the factory's public key: the given one, or that of the context's factory.
pub(crate) fn factory_public(global: &Global, named: Option<PathBuf>) -> Result<PathBuf> {
    let missing = "the context has no factory; pass the factory's `factory.pub` with --factory-key";
    let of_context =
        || Ok(global.context()?.factory.ok_or_else(|| usage(missing))?.join(FACTORY_PUBLIC_FILE));
    named.map_or_else(of_context, Ok)
}

/// The factory's directory: the given one, or the one in the context.
pub(crate) fn factory_dir(global: &Global, named: Option<PathBuf>) -> Result<PathBuf> {
    let missing = "the context has no factory; pass --factory DIR (`muster keys create` creates one)";
    named.map_or_else(|| global.context()?.factory.ok_or_else(|| usage(missing)), Ok)
}

/// The cluster's keyring: the given one, or the one in the context.
pub(crate) fn keyring_path(global: &Global, named: Option<PathBuf>) -> Result<PathBuf> {
    let missing = "the context has no keyring; pass --keyring FILE (each node has a copy)";
    named.map_or_else(|| global.context()?.keyring.ok_or_else(|| usage(missing)), Ok)
}

/// Warns the user during the last month of a certificate's validity. An unreadable file is reported where it is used.
pub(crate) fn warn_before_end(client: &ClientCertificate) {
    let (chain, now) =
        (nodes::tls::certificates(&client.certificate).unwrap_or_default(), ops_present::times::now());
    let own = chain.first().and_then(|certificate| Validity::of(certificate));
    if let Some(own) = own.filter(|own| own.nearness(now) != Nearness::Far) {
        let (file, end) = (client.certificate.display(), own.in_words(now));
        nodes_client::stderr::say(&format!(
            "muster: your certificate {file} {end}; `muster token certificate` issues a new one"
        ));
    }
}
