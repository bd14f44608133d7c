//! Resolves wildcards in kernel file paths whose numbers change between boots, such as `mmc_host/mmc*/mmc*/cid`.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The one file that matches `pattern`, in which each `*` stands for any part of a name. A path without `*` stays as it is.
pub fn only_match(pattern: &Path) -> io::Result<PathBuf> {
    if !pattern.to_string_lossy().contains('*') || pattern.exists() {
        return Ok(pattern.to_owned());
    }
    let literals = Vec::from_iter(pattern.to_string_lossy().split('*').map(glob::Pattern::escape));
    let paths = glob::glob(&literals.join("*")).map_err(io::Error::other)?;
    let mut found = Vec::from_iter(paths.flatten().filter(|path| path.exists()));
    match found.len() {
        0 | 1 => found.pop().ok_or_else(|| io::Error::new(ErrorKind::NotFound, "no file matches")),
        several => Err(io::Error::other(format!("{several} files match"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_wildcard_matches_the_card_of_one_controller_and_rejects_ambiguous_matches() {
        let sys = tempfile::tempdir().unwrap();
        let card = |folder: &str| {
            let folder = sys.path().join(folder);
            fs::create_dir_all(&folder).unwrap();
            fs::write(folder.join("cid"), "").unwrap();
            folder.join("cid")
        };
        let emmc = sys.path().join("2194000.mmc/mmc*/mmc*:0001/cid");
        assert_eq!(only_match(&emmc).unwrap_err().kind(), ErrorKind::NotFound);
        card("2190000.mmc/mmc0/mmc0:0001");
        card("2194000.mmc/mmc1/power");
        let soldered = card("2194000.mmc/mmc1/mmc1:0001");
        assert_eq!(only_match(&emmc).unwrap(), soldered);
        let any = only_match(&sys.path().join("*.mmc/*/mmc*/cid")).unwrap_err();
        assert_eq!(any.to_string(), "2 files match");
    }
}
