//! The configuration of a terminal's agent and local proxy. A repeated command keeps the settings that it does not manage.

use super::identity::Identity;
use super::terminal::{Readers, Service, Shell, TPM};
use super::{ClusterFiles, Options};
use anyhow::{Context as _, Result};
use data_encoding::HEXLOWER;
use events::identity::key::PublicKey;
use events::vocabulary::shared::ComponentKind;
use ops_present::output::joined;
use provisioning::ceremony::cluster_public_text;
use reqwest::Url;
use std::path::PathBuf;
use toml_edit::{Array, DocumentMut, Item, Table, table, value};

pub(super) const CONFIG_FILE: &str = "/etc/muster/agent.toml";
pub(super) const RECORD_FILE: &str = "/etc/muster/identity.record";
const CLUSTER_FILE: &str = "/etc/muster/cluster.json";
const LOT_FILE: &str = "/etc/muster/lot.firmware.json";
const NATS_CA_FILE: &str = "/etc/muster/nats-ca.pem";
/// The player's user cannot read `/etc/muster`.
const SITE_CA_FILE: &str = "/etc/muster-site-ca.pem";
const PROXY_FILE: &str = "/etc/default/muster-proxy";
const PACKAGE_INSTALLER: &str = "/usr/share/muster-agent/install-package";
const DROP_IN: &str = "/etc/systemd/system/muster-agent.service.d/10-hardware.conf";
pub(super) const APP: &str = "player";

pub(super) struct Settings(DocumentMut);

impl Settings {
    /// Empty if the terminal has no configuration.
    pub fn read(shell: &Shell) -> Result<Self> {
        let bytes = shell.read(CONFIG_FILE)?.unwrap_or_default();
        // The parser's error would quote the file.
        let document = events::text::decode(&bytes).ok().and_then(|text| text.parse().ok());
        document
            .map(Settings)
            .with_context(|| format!("its {CONFIG_FILE} is not valid TOML; repair it, or move it away"))
    }

    pub fn record_file(&self) -> Option<&str> {
        self.0.get("otp")?.get("record")?.as_str()
    }

    pub fn uses_fuses(&self) -> bool {
        self.record_file().is_some_and(|file| file.starts_with("/sys/") || file.starts_with("/dev/"))
            || self.0.get("otp").is_some_and(|otp| otp.get("fuse_secret").is_some())
    }

    pub fn components(&self) -> Option<Vec<(ComponentKind, PathBuf)>> {
        let listed = self.0.get("components")?.as_table_like()?.iter();
        listed.map(|(kind, file)| Some((kind.parse().ok()?, file.as_str()?.into()))).collect()
    }

    fn uses_tpm(&self) -> bool {
        self.0.get("hardware_key").and_then(|key| key.get("tpm")?.as_str()) == Some(TPM)
    }

    /// The table of this name. It replaces a value of another type.
    fn section(&mut self, path: &[&str]) -> &mut Item {
        path.iter().fold(self.0.as_item_mut(), |parent, name| {
            let child = &mut parent[name];
            if !child.is_table_like() {
                *child = table();
            }
            child
        })
    }

    /// Lets this user play and enter codes, in place of the former one.
    pub fn set_player(&mut self, uid: u32, former: Option<u32>) {
        for (section, name) in [(&["license"][..], "may_activate"), (&["license", "apps"], APP)] {
            let list = &mut self.section(section)[name];
            let mut users = list.as_array().cloned().unwrap_or_default();
            users.retain(|it| {
                former.is_none_or(|former| former == uid || it.as_integer() != Some(former.into()))
            });
            if users.iter().all(|it| it.as_integer() != Some(uid.into())) {
                users.push(i64::from(uid));
            }
            *list = value(users);
        }
    }

    pub fn firmware(&self) -> i64 {
        self.0.get("firmware").and_then(Item::as_integer).unwrap_or_default()
    }

    /// Sets aside a configuration that belongs to a record from elsewhere.
    pub fn take_over(&mut self, shell: &Shell) -> Result<()> {
        if self.record_file().is_some_and(|file| file != RECORD_FILE) {
            let old = std::mem::take(&mut self.0).to_string();
            shell.store(
                Service::Agent,
                Readers::Agent,
                &format!("{CONFIG_FILE}.replaced"),
                old.as_bytes(),
            )?;
        }
        Ok(())
    }

    pub fn set_identity(&mut self, identity: &Identity, has_tpm: bool) {
        self.0.entry("firmware").or_insert(value(1));
        self.0["state_dir"] = value(state_dir(identity));
        self.0["lot_firmware_file"] = value(LOT_FILE);
        self.0["otp"] = Item::Table(Table::from_iter([("record", RECORD_FILE)]));
        let files =
            identity.hardware.files.iter().map(|(kind, file)| (kind.as_str(), file.display().to_string()));
        self.0["components"] = Item::Table(Table::from_iter(files));
        // A device may be bound to the chip, so a chip that fails today stays configured.
        if has_tpm && !self.0.contains_key("hardware_key") {
            self.section(&["hardware_key"])["tpm"] = value(TPM);
        } else if !has_tpm && identity.is_new && self.uses_tpm() {
            self.0.remove("hardware_key");
        }
    }

    pub fn set_cluster(&mut self, cluster: &ClusterFiles) {
        self.0["region"] = cluster.terminals["region"].clone();
        self.0["cluster_file"] = value(CLUSTER_FILE);
        let nats = self.section(&["nats"]);
        for name in ["url", "own_servers"] {
            nats[name] = cluster.terminals["nats"].get(name).cloned().unwrap_or_default();
        }
        nats["ca_file"] = value(NATS_CA_FILE);
        let hex = |key: &PublicKey| HEXLOWER.encode(key.as_bytes());
        for (section, key) in [("update", &cluster.signers.update), ("trust", &cluster.signers.trust)] {
            // An update may have removed a stolen key.
            self.section(&[section])["keys"].or_insert(value(Array::from_iter([hex(key)])));
        }
    }

    pub fn set_options(&mut self, options: &Options, installs_packages: bool) {
        if installs_packages {
            // A package leaves the lot file alone, so a rollout need not hold back later lots.
            self.0.entry("identity_dir").or_insert(value("/etc/muster"));
            let installer = &mut self.section(&["update", "install"])["deb"];
            installer.or_insert(value(Array::from_iter([PACKAGE_INSTALLER])));
        }
        for (kind, program) in &options.installers {
            self.section(&["update", "install"])[kind] = value(Array::from_iter([program]));
        }
        if options.site_ca.is_some() {
            self.section(&["update"])["ca_file"].or_insert(value(SITE_CA_FILE));
        }
    }

    /// The URL follows the proxy's site, unless somebody has chosen another one.
    pub fn set_trust_url(&mut self, shell: &Shell, options: &Options) -> Result<()> {
        let bundle_at = |site: &str| format!("{}/muster/trust.bundle", site.trim_end_matches('/'));
        let variables = read_variables(shell, PROXY_FILE)?;
        let former_site = proxy_arguments(&variables).skip_while(|word| *word != "--url").nth(1);
        let site = options.site.as_ref().map(Url::as_str).or(former_site);
        let present = self.0.get("trust").and_then(|trust| trust.get("url")?.as_str());
        let follows_site = present.is_none() || present == former_site.map(bundle_at).as_deref();
        let implied = site.filter(|_| follows_site).map(bundle_at);
        if let Some(url) = options.trust_url.as_ref().map(Url::to_string).or(implied) {
            self.section(&["trust"])["url"] = value(url);
        }
        Ok(())
    }

    /// The configuration comes last, so that it never names a missing file.
    pub fn install(
        &self,
        shell: &Shell,
        identity: &Identity,
        cluster: &ClusterFiles,
        options: &Options,
    ) -> Result<()> {
        let store = |readers, file, contents: &[u8]| shell.store(Service::Agent, readers, file, contents);
        shell.call(&["prepare_state", &identity.device.to_string()])?;
        store(Readers::Everybody, CLUSTER_FILE, cluster_public_text(&cluster.public).as_bytes())?;
        store(Readers::Everybody, NATS_CA_FILE, cluster.nats_ca.as_bytes())?;
        if let Some(certificates) = &options.site_ca {
            shell.store(Service::Proxy, Readers::Everybody, SITE_CA_FILE, certificates.as_bytes())?;
        }
        let files = joined(identity.hardware.files.iter().map(|(_, file)| file.display()), " ");
        if shell.has("systemd") {
            store(Readers::Everybody, DROP_IN, self.drop_in(shell, &files)?.as_bytes())?;
        } else {
            let variables = [("STATE_DIR", state_dir(identity)), ("COMPONENT_FILES", files)];
            set_variables(shell, Service::Agent, "/etc/default/muster-agent", &variables)?;
        }
        store(Readers::Agent, LOT_FILE, identity.lot_file.as_bytes())?;
        store(Readers::Agent, RECORD_FILE, &identity.record)?;
        store(Readers::Agent, CONFIG_FILE, self.0.to_string().as_bytes())
    }

    /// The kernel resets the permissions of its files at each boot.
    fn drop_in(&self, shell: &Shell, files: &str) -> Result<String> {
        let mut text = format!(
            "# Written by `muster device add`. Only root may read some hardware values.\n[Service]\n\
             ExecStartPre=-+/bin/sh -c 'chgrp muster {files}; chmod g+r {files}'\n"
        );
        if self.uses_tpm() {
            text += &format!(
                "DeviceAllow={TPM} rw\n\
                 ExecStartPre=-+/usr/bin/find -L {TPM} -group root -exec chgrp muster {{}} + -exec chmod g+rw {{}} +\n"
            );
            if shell.test(&["is_tpm_tracked"])? {
                text += "[Unit]\nWants=dev-tpmrm0.device\nAfter=dev-tpmrm0.device\n";
            }
        }
        Ok(text)
    }
}

/// Each identity has its own state, so that a copied disk's state is never taken for this terminal's.
fn state_dir(identity: &Identity) -> String {
    format!("/var/lib/muster/{}", identity.device)
}

/// Sets the proxy's user and, with a site, its `--url`. Other arguments stay. Returns the arguments that
/// describe the site, which are none without a site.
pub(super) fn configure_proxy(shell: &Shell, options: &Options, player: &str) -> Result<Vec<String>> {
    let old = read_variables(shell, PROXY_FILE)?;
    let mut words = Vec::from_iter(proxy_arguments(&old));
    let site = options.site.as_ref().map(|url| url.as_str().trim_end_matches('/'));
    for (flag, wanted) in [("--url", site), ("--ca-file", options.site_ca.as_ref().map(|_| SITE_CA_FILE))] {
        let Some(wanted) = wanted else { continue };
        match words.iter().position(|word| *word == flag).and_then(|at| words.get_mut(at + 1)) {
            Some(present) => *present = wanted,
            None => words.extend([flag, wanted]),
        }
    }
    let variables = [("PROXY_USER", player.to_owned()), ("PROXY_ARGS", words.join(" "))];
    set_variables(shell, Service::Proxy, PROXY_FILE, &variables)?;
    let of_site =
        words.windows(2).filter(|pair| words.contains(&"--url") && ["--url", "--ca-file"].contains(&pair[0]));
    Ok(of_site.flatten().map(|word| (*word).to_owned()).collect())
}

fn proxy_arguments(variables: &str) -> impl Iterator<Item = &str> {
    let arguments = variables.lines().rev().find_map(|line| line.strip_prefix("PROXY_ARGS="));
    arguments.unwrap_or_default().trim().trim_matches(['"', '\'']).split_whitespace()
}

fn read_variables(shell: &Shell, file: &str) -> Result<String> {
    Ok(String::from_utf8_lossy(&shell.read(file)?.unwrap_or_default()).into_owned())
}

fn set_variables(shell: &Shell, service: Service, file: &str, variables: &[(&str, String)]) -> Result<()> {
    let old = read_variables(shell, file)?;
    let is_other = |line: &&str| variables.iter().all(|(name, _)| !line.starts_with(&format!("{name}=")));
    let own = variables.iter().map(|(name, value)| format!("{name}=\"{value}\"\n"));
    let text = String::from_iter(old.lines().filter(is_other).map(|line| format!("{line}\n")).chain(own));
    shell.store(service, Readers::Everybody, file, text.as_bytes())
}
