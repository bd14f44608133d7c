//! `muster manual`: generates man pages and shell completions from the `--help` texts.

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::{Context, Result};
use clap::{Args, Command};
use clap_complete::Shell;
use nodes_client::files::write_public;
use ops_present::dirs::create_dir;
use std::path::{Path, PathBuf};

/// Generate man pages and shell completions for `muster` and `muster-agent`
///
/// The command writes `man1/*.1`, and one file per shell in `completions`.
#[derive(Args)]
pub(crate) struct ManualArguments {
    /// Output directory
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
}

pub(crate) fn run(global: &Global, arguments: &ManualArguments, muster: Command) -> Result<()> {
    let (man, completions) = (arguments.dir.join("man1"), arguments.dir.join("completions"));
    create_dir(&man)?;
    create_dir(&completions)?;
    let (mut man_pages, mut shells) = (0, 0);
    for program in [muster, edge_agent::cli::command()] {
        shells += complete(program.clone(), &completions)?;
        man_pages += pages(program, &man)?;
    }
    let (first, man, completions) = (man.join("muster.1"), man.display(), completions.display());
    let written = format!("{man_pages} man pages in {man}, {shells} completions in {completions}");
    let text = format!("{written}\nTry: man --local-file {}", first.display());
    global.answer(fields! { man_pages, completions: shells }, &text)
}

/// One page for the program and one for each of its commands, `muster-device-explain.1` for `muster device explain`.
fn pages(program: Command, dir: &Path) -> Result<usize> {
    let mut program = program.disable_help_subcommand(true);
    program.build();
    write_page(&program, dir)
}

fn write_page(command: &Command, dir: &Path) -> Result<usize> {
    let name = command.get_display_name().unwrap_or(command.get_name()).to_owned();
    let mut page = Vec::new();
    // The default synopsis omits the values of options, so use the one from `--help`.
    let usage = command.clone().render_usage().to_string();
    let command_with_usage = command.clone().override_usage(usage.trim_start_matches("Usage: ").to_owned());
    let man = clap_mangen::Man::new(command_with_usage).source(concat!("muster ", env!("CARGO_PKG_VERSION")));
    man.render(&mut page).context("writing a man page")?;
    write_public(&dir.join(format!("{name}.1")), &page)?;
    let mut count = 1;
    for verb in command.get_subcommands().filter(|verb| !verb.is_hide_set()) {
        count += write_page(verb, dir)?;
    }
    Ok(count)
}

fn complete(mut program: Command, dir: &Path) -> Result<usize> {
    let name = program.get_name().to_owned();
    write_public(&dir.join(format!("{name}.bash")), bash_completion(program.clone(), &name).as_bytes())?;
    let shells = [Shell::Zsh, Shell::Fish];
    for shell in shells {
        let written = clap_complete::generate_to(shell, &mut program, &name, dir);
        written.with_context(|| format!("writing {shell} completions for {name}"))?;
    }
    Ok(1 + shells.len())
}

/// `clap_complete` generates mismatched case labels for a program whose name has a hyphen. This generates the script
/// for a name without one, and then registers it for the real name.
fn bash_completion(mut program: Command, name: &str) -> String {
    let (identifier, mut script) = (name.replace('-', "_"), Vec::new());
    clap_complete::generate(Shell::Bash, &mut program, &identifier, &mut script);
    String::from_utf8_lossy(&script).replace(&format!("default {identifier}\n"), &format!("default {name}\n"))
}
