//! Suggests commands for a word that is not one.

use clap::Command;
use events::license::code::ActivationCode;

/// Each command with the verbs that people try for it.
pub(super) const SYNONYMS: &[(&str, &str)] = &[
    ("device revoke", "ban block blacklist disable deactivate kill"),
    ("device restrict", "ban block suspend quarantine lock pause"),
    ("device reinstate", "unban unblock unlock unrestrict unrevoke enable restore resume allow"),
    ("device retire", "delete remove rm decommission scrap"),
    ("device explain", "history why log logs diagnose"),
    ("device mark-stolen", "stolen lost report-stolen"),
    ("device label", "rename name tag"),
    ("manifest import", "register enroll"),
    ("status", "health"),
    ("find", "search lookup find"),
    ("license pay", "extend prolong renew credit add-time top-up topup payment"),
    ("license hold", "freeze block disable suspend pause"),
    ("license lift", "resume unfreeze unblock unsuspend unpause unhold release enable reinstate"),
    ("license cancellation", "end terminate expire revoke delete remove"),
    ("license assign", "move transfer attach swap bind replace"),
    ("license detach", "unassign unbind release free unlink"),
    ("license set", "upgrade downgrade edit update plan set-plan change-plan add-ons customer"),
    ("license create", "add new issue grant"),
    ("license statement", "show history payments"),
    ("code issue", "create generate new add"),
    ("code void", "revoke cancel delete invalidate disable"),
    ("plan set", "create add new edit update"),
    ("customer erase", "delete remove forget purge"),
    ("token create", "add new issue renew"),
    ("token revoke", "delete remove rm"),
    ("token replace", "rotate"),
    ("keys stage", "rotate"),
    ("cluster certify", "renew renew-certs cert certs"),
    ("cluster init", "create new"),
    ("cluster extend", "add-node join"),
    ("member remove", "delete rm remove-node leave"),
    ("backup create", "take run now new save snapshot"),
    ("backup restore", "recover verify check"),
    ("flag clear", "close dismiss resolve ignore"),
    ("case decide", "close resolve reverse uphold"),
    ("approval approve", "accept confirm release"),
    ("approval reject", "deny decline drop"),
    ("rule adopt", "apply deploy load"),
    ("rule remove", "delete disable"),
    ("rule allow", "exempt whitelist allowlist"),
    ("replay what-if", "backtest back-test"),
    ("policy adopt", "apply deploy load set"),
    ("rollout create", "start new deploy"),
    ("rollout abort", "stop cancel rollback"),
];

/// The commands that an unknown verb may mean: those of the same noun, or else those of all nouns, synonyms first.
pub(super) fn by_meaning(root: &Command, noun: &str, verb: &str) -> Vec<String> {
    let synonyms = SYNONYMS.iter().filter(|(_, verbs)| verbs.split(' ').any(|it| it == verb));
    let synonyms = Vec::from_iter(synonyms.map(|(path, _)| (*path).to_owned()));
    let mut paths =
        Vec::from_iter(synonyms.iter().filter(|path| path.split(' ').next() == Some(noun)).cloned());
    if paths.is_empty() {
        let nouns = root.get_subcommands().filter(|noun| noun.find_subcommand(verb).is_some());
        let named = nouns.map(|noun| format!("{} {verb}", noun.get_name()));
        paths.extend(named.chain(synonyms.clone()));
    }
    paths.sort();
    paths.dedup();
    paths.sort_by_key(|path| !synonyms.contains(path));
    paths
}

/// The command that takes an argument which the command at `path` does not know.
pub(super) fn by_argument(path: &str, argument: &str) -> Option<&'static str> {
    if path == "code list" && argument.parse::<ActivationCode>().is_ok() {
        return Some("find");
    }
    (path == "audit" && ["log", "list", "show"].contains(&argument)).then_some("audit")
}
