//! Only the owner of the state directory may use it. If root ran a command before the service's first start, it would
//! create a lock and a state that the service's user cannot open.

use rustix::process::geteuid;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
#[error("`{}` belongs to {owner}: run this as {owner} (sudo -u {} muster-agent ...){or}", folder.display(), owner.replace('#', "\\#"))]
pub struct NotOwner {
    folder: PathBuf,
    owner: String,
    /// An alternative fix, appended to the message.
    or: String,
}

/// Refuses every user except the owner of an existing state directory. It changes nothing.
pub fn check(state_dir: &Path) -> Result<(), NotOwner> {
    match state_dir.metadata() {
        Ok(found) if found.uid() != geteuid().as_raw() => {
            // Somebody ran the agent as root before the service's first start.
            let user = name_of(geteuid().as_raw());
            let user = user.trim_start_matches('#');
            let give =
                || format!(", or make the agent's user its owner: chown -R {user}: {}", state_dir.display());
            let or = if found.uid() == 0 { give() } else { String::new() };
            Err(NotOwner { folder: state_dir.to_owned(), owner: name_of(found.uid()), or })
        }
        // If the folder cannot be examined, the next function that uses it reports the error.
        _ => Ok(()),
    }
}

/// The user that the agent runs as: the current user or, for root, the owner of the state directory.
#[must_use]
pub fn agents_user(state_dir: &Path) -> u32 {
    let asks = geteuid();
    let owner = state_dir.metadata().ok().map(|found| found.uid());
    owner.filter(|_| asks.is_root()).unwrap_or(asks.as_raw())
}

/// The user as an argument of `sudo -u`.
#[must_use]
pub fn name_of(uid: u32) -> String {
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    named(&users, uid).unwrap_or_else(|| format!("#{uid}"))
}

/// `name:password:uid:…`
fn named(users: &str, uid: u32) -> Option<String> {
    let mut users = users.lines().map(|line| line.split(':'));
    users.find_map(|mut fields| {
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(uid)).then(|| name.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_shown_by_name_or_else_by_uid() {
        let users = "root:x:0:0:root:/root:/bin/sh\nmuster:x:990:990::/var/lib/muster:/usr/sbin/nologin\n";
        assert_eq!(named(users, 990).as_deref(), Some("muster"));
        assert_eq!(named(users, 991), None);
    }
}
