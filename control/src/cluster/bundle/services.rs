//! The authorizers and consoles of a cluster's directory. Each has a subdirectory with its settings. Its credentials
//! are issued for each bundle, so that they always match the current CA and nodes.

use super::Files;
use super::pack::entries;
use crate::cluster::certificates::CertificateWithKey;
use crate::cluster::certify::{OF_MEMBERS, authority_in};
use crate::cluster::node_files::NodeFile;
use crate::dirs::create_dir;
use anyhow::Result;
use nodes_api::Base64;
use nodes_api::roles::AccessRole;
use nodes_client::context::{ClientCertificate, Context};
use nodes_client::exit::usage;
use nodes_client::files::{read_text, write_public};
use std::fmt::Write as _;
use std::path::Path;

pub(in crate::cluster) const AUTHORIZERS_FOLDER: &str = "authorizers";
pub(in crate::cluster) const CONSOLES_FOLDER: &str = "consoles";
const AUTHORIZER_FILE: &str = "authorizer.toml";
const AUTHORIZER_PORT: u16 = 7600;
const CONSOLE_PORT: u16 = 8443;

pub struct AuthorizerPlan<'a> {
    pub hosts: &'a [String],
    /// The service behind the stream relay.
    pub upstream: Option<&'a str>,
    pub is_shadow: bool,
}

impl AuthorizerPlan<'_> {
    /// The text of `authorizer.toml` on `host`.
    fn settings(&self, host: &str) -> String {
        let mode = if self.is_shadow { "shadow" } else { "enforce" };
        let mut text =
            format!("# See docs/authorizer-reference.md.\ncontext = \"context.json\"\nmode = \"{mode}\"\n");
        let Some(upstream) = self.upstream.map(toml::Value::from) else { return text };
        let mut relay = format!("\n[relay]\nupstream = {upstream}\n");
        if self.hosts.len() > 1 {
            let peers =
                Vec::from_iter(self.hosts.iter().map(|host| format!("http://{host}:{AUTHORIZER_PORT}")));
            let _ = writeln!(text, "listen = \"{}:{AUTHORIZER_PORT}\"", any_address(host));
            let _ = writeln!(relay, "peers = {}", toml::Value::from(peers));
        }
        text + &relay
    }
}

/// Makes the nodes of a new cluster accept the certificates in the bundles of authorizers.
pub fn trust_client_certificates(dir: &Path) -> Result<()> {
    for mut file in NodeFile::all(dir)? {
        file.document["api"]["client_authority"] = toml_edit::value("../../ca.pem");
        file.save()?;
    }
    Ok(())
}

/// A plan without settings copies those of an existing authorizer. Returns warnings.
pub fn add_authorizers(dir: &Path, plan: &AuthorizerPlan<'_>) -> Result<Vec<String>> {
    let accepts =
        |file: &NodeFile| file.document.get("api").is_some_and(|api| api.get("client_authority").is_some());
    let existing =
        entries(&dir.join(AUTHORIZERS_FOLDER), |own| own.join(AUTHORIZER_FILE).exists())?.into_iter().min();
    let (has_settings, mut warnings) = (plan.upstream.is_some() || plan.is_shadow, Vec::new());
    for host in plan.hosts {
        let own = dir.join(AUTHORIZERS_FOLDER).join(host);
        if !own.join("context.json").exists() && !NodeFile::all(dir)?.iter().all(accepts) {
            return Err(usage(format!(
                "the nodes accept no client certificates, so create a token first: muster token create --name NAME \
                 --role authorizer --until 365d --reason … --out {}",
                own.display()
            )));
        }
        let (file, mut text) = (own.join(AUTHORIZER_FILE), plan.settings(host));
        if let Some((other, its)) = existing.as_ref().filter(|_| !file.exists()) {
            if !has_settings {
                text = read_text(&its.join(AUTHORIZER_FILE))?;
                warnings.push(format!(
                    "{} is a copy of the settings for {other}; check its `mode`",
                    file.display()
                ));
            }
            warnings.extend(text.contains("[relay]").then(|| format!(
                "if {host} and {other} serve the same site, each needs a `listen` address that the other can reach, \
                     and both in `relay.peers`. Otherwise their streams end after a few minutes (docs/stream-relay.md)"
            )));
        }
        if !add_settings(&own, AUTHORIZER_FILE, &text)? && has_settings {
            warnings.push(format!(
                "{} keeps its earlier settings; edit it and its copy on the host",
                file.display()
            ));
        }
    }
    Ok(warnings)
}

pub fn add_console(dir: &Path, host: &str) -> Result<()> {
    let text = format!(
        "# See docs/access.md.\nurl = \"https://{host}:{CONSOLE_PORT}\"\nlisten = \"{}:{CONSOLE_PORT}\"\n\
         certificate = \"tls.pem\"\nkey = \"tls.key\"\n",
        any_address(host)
    );
    add_settings(&dir.join(CONSOLES_FOLDER).join(host), "console.toml", &text).map(drop)
}

fn any_address(host: &str) -> &'static str {
    if host.starts_with('[') { "[::]" } else { "0.0.0.0" }
}

/// Keeps an existing file. Returns whether the file now has `text`.
fn add_settings(dir: &Path, name: &str, text: &str) -> Result<bool> {
    create_dir(dir)?;
    if dir.join(name).exists() {
        return Ok(std::fs::read(dir.join(name))? == text.as_bytes());
    }
    write_public(&dir.join(name), text.as_bytes()).map(|()| true)
}

/// Adds a client certificate and a context, unless the operator has supplied a login.
pub(super) fn complete_authorizer(mut files: Files, dir: &Path, host: &str, this_year: i32) -> Result<Files> {
    let mut client = None;
    if !files.contains_key(Path::new("context.json")) {
        let (context, authority) = authority_in(dir, OF_MEMBERS, this_year)?;
        let mut name = host.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
        name.truncate(63);
        let issued = authority.certify_operator(
            context.cluster,
            AccessRole::Authorizer,
            name.trim_matches('-'),
            authority.last_day(),
        )?;
        client = Some(add_certificate(&mut files, "operator", &issued));
    }
    with_context(files, dir, client)
}

/// Adds a context, and a server certificate unless the operator has supplied one.
pub(super) fn complete_console(mut files: Files, dir: &Path, host: &str, this_year: i32) -> Result<Files> {
    if !files.contains_key(Path::new("tls.pem")) {
        let (_, authority) = authority_in(dir, OF_MEMBERS, this_year)?;
        let issued = authority
            .certify_host("muster console".to_owned(), vec![host.trim_matches(['[', ']']).to_owned()])?;
        add_certificate(&mut files, "tls", &issued);
    }
    with_context(files, dir, None)
}

fn add_certificate(files: &mut Files, name: &str, issued: &CertificateWithKey) -> ClientCertificate {
    let [certificate, key] = ["pem", "key"].map(|extension| Path::new(name).with_extension(extension));
    files.insert(certificate.clone(), Base64(issued.certificate.as_bytes().to_vec()));
    files.insert(key.clone(), Base64(issued.key.as_bytes().to_vec()));
    ClientCertificate { certificate, key }
}

/// Of a context that the operator has supplied, only the login is kept, because the nodes may have changed since.
fn with_context(mut files: Files, dir: &Path, client: Option<ClientCertificate>) -> Result<Files> {
    let (mut context, public) = Context::load(Some(&dir.join("context.json")))?.for_client()?;
    context.client = client;
    if let Some(Base64(supplied)) = files.get(Path::new("context.json")) {
        let supplied: Context =
            events::json::read(&events::text::decode(supplied).map_err(usage)?).map_err(usage)?;
        (context.token, context.client) = (supplied.token, supplied.client);
    }
    files.extend(public.map(|(name, text)| (name.into(), Base64(text.into_bytes()))));
    files.insert("context.json".into(), Base64(serde_json::to_vec_pretty(&context)?));
    Ok(files)
}
