//! `muster manual`: generates man pages and shell completions from the `--help` texts.

use super::Global;
use super::answer::fields;
use anyhow::{Context, Result};
use clap::{Args, Command};
use clap_complete::Shell;
use control::files::{create_dir, write_public};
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
    clap_mangen::Man::new(command.clone()).render(&mut page).context("writing a man page")?;
    write_public(&dir.join(format!("{name}.1")), &page)?;
    let mut count = 1;
    for verb in command.get_subcommands().filter(|verb| !verb.is_hide_set()) {
        count += write_page(verb, dir)?;
    }
    Ok(count)
}

fn complete(mut program: Command, dir: &Path) -> Result<usize> {
    let shells = [Shell::Bash, Shell::Zsh, Shell::Fish];
    let name = program.get_name().to_owned();
    for shell in shells {
        let written = clap_complete::generate_to(shell, &mut program, &name, dir);
        written.with_context(|| format!("writing {shell} completions for {name}"))?;
    }
    Ok(shells.len())
}
