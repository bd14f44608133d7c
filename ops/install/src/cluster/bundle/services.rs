//! The authorizers and consoles of a cluster's directory. Each has a subdirectory with its settings. Its credentials
//! are issued with the bundles, and again whenever the CA has a new key.

use super::Files;
use super::pack::entries;
use crate::cluster::certificates::{Authority, CertificateWithKey};
use crate::cluster::certify::{OF_MEMBERS, authority_in};
use crate::cluster::node_files::NodeFile;
use anyhow::{Context as _, Result};
use nodes_api::Base64;
use nodes_api::roles::AccessRole;
use nodes_client::context::{ClientCertificate, Context};
use nodes_client::exit::usage;
use nodes_client::files::{read_text, write_public, write_secret};
use ops_present::dirs::create_dir;
use std::path::Path;
use toml_edit::DocumentMut;

pub(in crate::cluster) const AUTHORIZERS_FOLDER: &str = "authorizers";
pub(in crate::cluster) const CONSOLES_FOLDER: &str = "consoles";
pub(super) const AUTHORIZER_FILE: &str = "authorizer.toml";
pub(super) const AUTHORIZER_PORT: u16 = 7600;
const FIRST_SETTINGS: &str = r#"# See docs/reference/authorizer.md.
context = "context.json"
mode = "enforce"
limits.channels.paths = ["/live/{channel}/", "/sports/live/{channel}/"]
"#;
const CONSOLE_PORT: u16 = 8443;
/// In a service's directory: the certificate and key of the last bundle.
const ISSUED_FILE: &str = ".issued.json";

pub struct AuthorizerPlan<'a> {
    pub hosts: &'a [String],
    /// The service behind the stream relay.
    pub upstream: Option<&'a str>,
    pub is_shadow: bool,
}

impl AuthorizerPlan<'_> {
    /// The text of an `authorizer.toml`, with the settings that the plan names. The others stay as they are.
    fn applied_to(&self, text: &str) -> Result<String> {
        let mut settings: DocumentMut = text.parse()?;
        if self.is_shadow {
            settings["mode"] = toml_edit::value("shadow");
        }
        if let Some(upstream) = self.upstream {
            let relay = settings.entry("relay").or_insert_with(toml_edit::table).as_table_like_mut();
            relay.context("`relay` is not a table")?.insert("upstream", toml_edit::value(upstream));
        }
        Ok(settings.to_string())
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

/// A new authorizer starts with the settings of an existing one, so that it refuses no request that the others allow.
/// Writes nothing if the plan contradicts the settings that one of its hosts already has.
pub fn add_authorizers(dir: &Path, plan: &AuthorizerPlan<'_>) -> Result<()> {
    let accepts =
        |file: &NodeFile| file.document.get("api").is_some_and(|api| api.get("client_authority").is_some());
    let existing =
        entries(&dir.join(AUTHORIZERS_FOLDER), |own| own.join(AUTHORIZER_FILE).exists())?.into_iter().min();
    let mut additions = Vec::new();
    for host in plan.hosts {
        let own = dir.join(AUTHORIZERS_FOLDER).join(host);
        if !own.join("context.json").exists() && !NodeFile::all(dir)?.iter().all(accepts) {
            return Err(usage(format!(
                "the nodes accept no client certificates, so create a token first: muster token create --name NAME \
                 --role authorizer --until 365d --reason … --out {}",
                own.display()
            )));
        }
        let file = own.join(AUTHORIZER_FILE);
        let source = match &existing {
            Some((_, other)) if !file.exists() => other.join(AUTHORIZER_FILE),
            _ => file.clone(),
        };
        let before = if source.exists() { read_text(&source)? } else { FIRST_SETTINGS.to_owned() };
        let after = plan.applied_to(&before).map_err(|why| usage(format!("{}: {why}", source.display())))?;
        if file.exists() && before.parse::<toml::Table>()? != after.parse()? {
            return Err(usage(format!(
                "nothing was changed: {} has another `mode` or `relay.upstream`. Edit that file, or leave out \
                 --shadow and --upstream",
                file.display()
            )));
        }
        additions.push((own, after));
    }
    additions.iter().try_for_each(|(own, text)| add_settings(own, AUTHORIZER_FILE, text))
}

pub fn add_console(dir: &Path, host: &str) -> Result<()> {
    let text = format!(
        "# See docs/operate/access.md.\nurl = \"https://{host}:{CONSOLE_PORT}\"\nlisten = \"{}:{CONSOLE_PORT}\"\n\
         certificate = \"tls.pem\"\nkey = \"tls.key\"\n",
        any_address(host)
    );
    add_settings(&dir.join(CONSOLES_FOLDER).join(host), "console.toml", &text)
}

pub(super) fn any_address(host: &str) -> &'static str {
    if host.starts_with('[') { "[::]" } else { "0.0.0.0" }
}

/// Keeps an existing file.
fn add_settings(dir: &Path, name: &str, text: &str) -> Result<()> {
    create_dir(dir)?;
    if dir.join(name).exists() {
        return Ok(());
    }
    write_public(&dir.join(name), text.as_bytes())
}

/// Adds a client certificate and a context, unless the operator has supplied a login.
pub(super) fn complete_authorizer(mut files: Files, dir: &Path, host: &str, this_year: i32) -> Result<Files> {
    let mut client = None;
    if !files.contains_key(Path::new("context.json")) {
        let (context, authority) = authority_in(dir, OF_MEMBERS, this_year)?;
        let issued = issue_once(&dir.join(AUTHORIZERS_FOLDER).join(host), &authority, || {
            authority.certify_operator(
                context.cluster,
                AccessRole::Authorizer,
                &login_of(host),
                authority.last_day(),
            )
        })?;
        client = Some(add_certificate(&mut files, "operator", &issued));
    }
    with_context(files, dir, client)
}

/// Adds a context, and a server certificate unless the operator has supplied one.
pub(super) fn complete_console(mut files: Files, dir: &Path, host: &str, this_year: i32) -> Result<Files> {
    if !files.contains_key(Path::new("tls.pem")) {
        let (_, authority) = authority_in(dir, OF_MEMBERS, this_year)?;
        let issued = issue_once(&dir.join(CONSOLES_FOLDER).join(host), &authority, || {
            authority
                .certify_host("muster console".to_owned(), vec![host.trim_matches(['[', ']']).to_owned()])
        })?;
        add_certificate(&mut files, "tls", &issued);
    }
    with_context(files, dir, None)
}

fn login_of(host: &str) -> String {
    let mut name = host.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
    name.truncate(63);
    name.trim_matches('-').to_owned()
}

pub(in crate::cluster) fn authorizer_logins(dir: &Path) -> Vec<String> {
    entries(&dir.join(AUTHORIZERS_FOLDER), Path::is_dir)
        .iter()
        .flatten()
        .map(|(host, _)| login_of(host))
        .collect()
}

/// Reuses the last certificate for the same host, CA key and expiry date, so that an update has nothing to replace.
fn issue_once(
    own: &Path,
    authority: &Authority,
    issue: impl FnOnce() -> Result<CertificateWithKey>,
) -> Result<CertificateWithKey> {
    let file = own.join(ISSUED_FILE);
    let terms = format!(
        "{} {} {}",
        own.file_name().unwrap_or_default().display(),
        authority.last_day().0,
        super::digest(authority.own().key.as_bytes())
    );
    let last = read_text(&file).ok().and_then(|text| serde_json::from_str::<[String; 3]>(&text).ok());
    if let Some([_, certificate, key]) = last.filter(|last| last[0] == terms) {
        return Ok(CertificateWithKey { certificate, key: key.into() });
    }
    let issued = issue()?;
    write_secret(&file, &serde_json::to_vec(&[&terms, &issued.certificate, &*issued.key])?)?;
    Ok(issued)
}

/// The next bundles get new certificates.
pub(in crate::cluster) fn forget_certificates(dir: &Path) -> Result<()> {
    for folder in [AUTHORIZERS_FOLDER, CONSOLES_FOLDER] {
        for (_, own) in entries(&dir.join(folder), |own| own.join(ISSUED_FILE).exists())? {
            std::fs::remove_file(own.join(ISSUED_FILE))?;
        }
    }
    Ok(())
}

/// Moves a host's authorizer and console to another host, and corrects the URLs that name it.
pub(in crate::cluster) fn move_services(dir: &Path, from: &str, to: &str) -> Result<()> {
    for (folder, name, port) in [
        (AUTHORIZERS_FOLDER, AUTHORIZER_FILE, AUTHORIZER_PORT),
        (CONSOLES_FOLDER, "console.toml", CONSOLE_PORT),
    ] {
        let folder = dir.join(folder);
        if folder.join(from).exists() {
            let target = if folder.join(to).exists() { format!(".{from}.replaced") } else { to.to_owned() };
            std::fs::rename(folder.join(from), folder.join(target))?;
        }
        for file in
            entries(&folder, Path::is_dir)?.iter().map(|(_, own)| own.join(name)).filter(|file| file.exists())
        {
            write_secret(
                &file,
                read_text(&file)?.replace(&format!("//{from}:{port}"), &format!("//{to}:{port}")).as_bytes(),
            )?;
        }
    }
    Ok(())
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
