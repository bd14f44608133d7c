//! Reads rules from files. Each file may have test cases next to it (`NAME.cases.toml`).

use anyhow::{Context as _, Result};
use nodes_client::exit::usage;
use nodes_client::files::read_text;
use projector::RuleError;
use projector::rule::cases::{self, Case};
use projector::rule::{RuleSet, SHIPPED, ShippedFile};
use std::path::{Path, PathBuf};

const CASES: &str = ".cases.toml";

/// Reads one file, or all files of a folder and its subfolders, as one set.
pub fn read(path: &Path) -> Result<RuleSet> {
    if holds_cases(path) && path.is_file() {
        let what =
            format!("{} contains test cases; specify the file or directory of their rules", path.display());
        return Err(usage(what));
    }
    let files: Vec<_> = files(path)?.into_iter().filter(|file| !holds_cases(file)).collect();
    let read =
        |file: &PathBuf| Ok((file.display().to_string(), projector::with_released_names(&read_text(file)?)));
    let texts: Vec<(String, String)> = files.iter().map(read).collect::<Result<_>>()?;
    let named: Vec<_> = texts.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
    let set = RuleSet::read_all(&named).map_err(|(file, error)| {
        // Report the errors of all individually invalid files together.
        let alone = files.iter().zip(&named).filter_map(|(file, (_, text))| {
            RuleSet::read(text).err().map(|error| at(file, &error).to_string())
        });
        match alone.collect::<Vec<_>>() {
            wrong if wrong.is_empty() => at(files.get(file).map_or(path, PathBuf::as_path), &error),
            wrong => usage(wrong.join("\n")),
        }
    })?;
    if set.is_empty() {
        let what = match files.len() {
            0 => "it contains no .toml file; run `muster rule copy` to get a starting set",
            _ => "a rule begins with [rule.NAME]",
        };
        return Err(usage(format!("{} has no rule: {what}", path.display())));
    }
    Ok(set)
}

/// Maps a file of test cases to its rule file, and returns any other path unchanged.
#[must_use]
pub fn beside(path: &Path) -> PathBuf {
    let name = path.file_name().and_then(|name| name.to_str()).filter(|_| path.is_file());
    let rules = name
        .and_then(|name| name.strip_suffix(CASES))
        .map(|name| path.with_file_name(format!("{name}.toml")));
    rules.filter(|rules| rules.is_file()).unwrap_or_else(|| path.to_owned())
}

/// The test cases for the rules in a directory or file.
pub fn cases(path: &Path) -> Result<Vec<(PathBuf, Vec<Case>)>> {
    let beside = path.is_file().then(|| path.with_extension("cases.toml"));
    let files = match beside {
        Some(beside) => {
            if beside.is_file() {
                vec![beside]
            } else {
                Vec::new()
            }
        }
        None => files(path)?,
    };
    let read = |file: PathBuf| {
        let cases = cases::read(&read_text(&file)?).map_err(|error| at(&file, &error))?;
        Ok((file, cases))
    };
    files.into_iter().filter(|file| holds_cases(file)).map(read).collect()
}

fn holds_cases(file: &Path) -> bool {
    file.file_name().and_then(|name| name.to_str()).is_some_and(|name| name.ends_with(CASES))
}

/// Formats errors as a compiler does, one per line: `file:line: message`.
pub fn at(file: &Path, error: &RuleError) -> anyhow::Error {
    let file = file.display();
    let mistakes = error.lines().map(|(line, what)| match line {
        0 => format!("{file}: {what}"),
        _ => format!("{file}:{line}: {what}"),
    });
    usage(mistakes.collect::<Vec<_>>().join("\n"))
}

/// Lists TOML files recursively, sorted by name. Skips hidden files, which are copies made by editors and operating
/// systems.
fn files(path: &Path) -> Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let listing = |dir: &Path| format!("listing {}", dir.display());
    let (mut files, mut dirs) = (Vec::new(), vec![path.to_owned()]);
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(&dir).with_context(|| listing(&dir))? {
            let entry = entry.with_context(|| listing(&dir))?;
            let file = entry.path();
            let is_toml = file.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("toml"));
            if entry.file_name().to_string_lossy().starts_with('.') {
                continue;
            }
            // Do not follow symbolic links to directories, because they may form a cycle.
            if entry.file_type().with_context(|| listing(&dir))?.is_dir() {
                dirs.push(file);
            } else if is_toml && file.is_file() {
                files.push(file);
            }
        }
    }
    files.sort();
    Ok(files)
}

/// The test cases shipped with this version.
pub fn shipped_cases() -> Result<Vec<(PathBuf, Vec<Case>)>> {
    let read = |file: &ShippedFile| {
        let name = PathBuf::from(format!("{}{CASES}", file.name));
        let cases = cases::read(file.cases).map_err(|error| at(&name, &error))?;
        Ok((name, cases))
    };
    SHIPPED.iter().map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{create_dir_all, write};

    const RULE: &str =
        "on = \"replayed\"\ngroup_by = \"source\"\ncapacity = 3\nleak_every = \"1h\"\nraises = \"replay\"\n";

    fn rule(name: &str) -> String {
        format!("[scenario.{name}]\n{RULE}")
    }

    #[test]
    fn a_folder_is_read_with_its_subfolders_and_without_hidden_files() {
        let dir = tempfile::tempdir().unwrap();
        create_dir_all(dir.path().join("codes/old")).unwrap();
        create_dir_all(dir.path().join(".git")).unwrap();
        for (file, text) in [
            ("a.toml", rule("a")),
            ("codes/b.toml", rule("b")),
            ("codes/b.cases.toml", String::new()),
            ("codes/old/c.toml", rule("c")),
            ("._a.toml", "a copy".to_owned()),
            (".git/a.toml", rule("a")),
        ] {
            write(dir.path().join(file), text).unwrap();
        }
        assert_eq!(read(dir.path()).unwrap().len(), 3);
        assert_eq!(cases(dir.path()).unwrap().len(), 1);
        assert_eq!(beside(&dir.path().join("codes/b.cases.toml")), dir.path().join("codes/b.toml"));
        let error = read(&dir.path().join("codes/b.cases.toml")).unwrap_err().to_string();
        assert!(error.contains("contains test cases"), "{error}");
    }

    #[test]
    fn errors_in_all_files_are_reported_together() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["a", "b", "c"] {
            let text = if name == "b" { rule(name) } else { rule(name).replace("1h", "soon") };
            write(dir.path().join(format!("{name}.toml")), text).unwrap();
        }
        let error = read(dir.path()).unwrap_err().to_string();
        let files: Vec<_> = error.lines().filter_map(|line| line.rsplit('/').next()).collect();
        assert!(
            files.len() == 2 && files[0].starts_with("a.toml:5: ") && files[1].starts_with("c.toml:5: "),
            "{error}"
        );
    }
}
