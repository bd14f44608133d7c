//! The commands that `muster dev` suggests. Each indented line can be pasted into a shell, and all fit on a screen of
//! 80×24.

use super::stage::Stage;
use crate::programs::{Programs, on_path};
use anyhow::{Context as _, Result};
use events::ids::DeviceId;
use ops_present::output::shell_word;
use std::path::Path;

/// `site` is the URL of the demo service, and `cloned` the device that `--demo` clones.
pub(super) fn text(
    programs: &Programs,
    stage: &Stage,
    site: &str,
    cloned: Option<DeviceId>,
) -> Result<String> {
    let (muster, agent) = (called("muster", &programs.muster), called("muster-agent", &programs.agent));
    let context = context_flag(stage);
    let (home, _) =
        stage.agents.iter().find(|(home, _)| Some(home.device) != cloned).context("there is no agent")?;
    let explained = cloned.unwrap_or(home.device);
    let other_modes = match cloned {
        Some(_) => format!("  {muster} case list{context}\n"),
        None => "To watch muster stop attacks, start with --demo. For a report, use --once.\n".to_owned(),
    };
    let (device, config) = (home.device, argument(&home.config()));
    let (data, run_dir) = (argument(&stage.cluster.data_directory(1)?), shown(&stage.dir));
    let has_proxy =
        ["http_proxy", "all_proxy", "ALL_PROXY"].iter().any(|name| std::env::var_os(name).is_some());
    let curl = if has_proxy { "curl -i --noproxy 127.0.0.1" } else { "curl -i" };
    let play = format!("{curl} -H \"Authorization: Bearer $token\" {site}/live");
    Ok(format!(
        "\nThe cluster is up. Try these commands in another shell:\n  \
         {muster} console{context}\n  \
         {muster} status{context}\n  \
         {muster} device explain {explained}{context}\n  \
         {muster} replay --data {data}{context}\n\
         {other_modes}\
         An authorizer protects a demo service. A request without a token gets 401:\n  \
         {curl} {site}/live\n\
         Get an access token, as a terminal's player does. The request then gets 200:\n  \
         token=$({agent} --config {config} access-token --url {site})\n  \
         {play}\n\
         Revoke the device. The same token gets 403 until you reinstate the device:\n  \
         {muster} device revoke {device} --reason demo{context} && sleep 1\n  \
         {play}\n  \
         {muster} device reinstate {device} --reason demo{context}\n\
         The files of this run are in {run_dir}. Ctrl-C stops it.\n",
    ))
}

/// Writes the shell variables of docs/start/tutorial.md to the file `env`.
pub(super) fn write_variables(programs: &Programs, stage: &Stage, site: &str) -> Result<()> {
    let (terminal, code) =
        stage.burned.terminals.first().zip(stage.codes.first()).context("there is no agent")?;
    let [muster, agent] =
        [&programs.muster, &programs.agent].map(|program| shell_word(program.with_file_name("")));
    let text = format!(
        "export PATH={muster}:{agent}:\"$PATH\" MUSTER_CONTEXT={}\nsite={site}\nterminal={}\ndevice={}\ncode={code}\n",
        shell_word(stage.dir.join("context.json")),
        shell_word(&terminal.dir),
        terminal.device
    );
    nodes_client::files::write_secret(&stage.dir.join("env"), text.as_bytes())
}

/// The suggestion that stays on the demo's page.
pub(super) fn console(programs: &Programs, stage: &Stage) -> String {
    format!("In another shell: {} console{}", called("muster", &programs.muster), context_flag(stage))
}

fn context_flag(stage: &Stage) -> String {
    match stage.context_file == Path::new(nodes_client::context::DEFAULT_PATH) {
        true => String::new(),
        false => format!(" --context {}", argument(&stage.context_file)),
    }
}

/// How to invoke a program: by name if `PATH` resolves to it, otherwise by path.
fn called(name: &str, program: &Path) -> String {
    let found = on_path(name).into_iter().find(|path| path.is_file());
    if found.and_then(|path| path.canonicalize().ok()) == program.canonicalize().ok() {
        return name.to_owned();
    }
    let path = argument(program);
    if path.contains('/') { path } else { format!("./{path}") }
}

/// Quotes the path as one shell word.
fn argument(path: &Path) -> String {
    let text = shown(path);
    let is_plain = text.chars().all(|letter| letter.is_alphanumeric() || "/._-+".contains(letter));
    if is_plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// The path relative to the working directory, if it is inside.
pub(super) fn shown(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(&here).unwrap_or(path).display().to_string()
}
