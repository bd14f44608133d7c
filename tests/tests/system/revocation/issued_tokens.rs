//! The tokens that a revoked admin has issued.

use crate::support::{CommandOutput, muster};
use ops_demo::cluster::LocalCluster;
use serde_json::Value;
use std::path::Path;
use tests::team::{TeamConsole, small_cluster, token_of};

/// One node. Each login has a directory with its context; `.` is the operator's.
struct Office {
    cluster: LocalCluster,
    dir: tempfile::TempDir,
}

impl Office {
    /// The admins `ada` and `lee` are in `node.toml`.
    async fn open() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let admins = ["ada", "lee"].map(|name| (name, "jobs = [\"admin\"]"));
        let cluster = small_cluster(dir.path(), &admins).await.unwrap();
        let office = Office { cluster, dir };
        for (name, _) in admins {
            let home = office.home().join(name);
            ops_present::dirs::create_dir(&home).unwrap();
            nodes_client::files::write_secret(&home.join("token"), token_of(name).as_bytes()).unwrap();
            let mut context = office.cluster.nodes.context.clone();
            context.token = Some(home.join("token"));
            context.save(&home.join("context.json")).unwrap();
        }
        office
    }

    fn home(&self) -> &Path {
        self.cluster.nodes.files.context.parent().unwrap()
    }

    fn try_run(&self, login: &str, line: &str) -> CommandOutput {
        let line = format!("{line} --context {login}/context.json");
        muster(self.home(), &Vec::from_iter(line.split(' ')))
    }

    /// Returns all that the command printed.
    #[track_caller]
    fn change(&self, login: &str, line: &str) -> String {
        let ran = self.try_run(login, &format!("{line} --reason test"));
        assert_eq!(ran.code, 0, "{login}: {line}\n{}", ran.stderr);
        ran.stdout + &ran.stderr
    }

    /// Creates or renews the token in the directory `name`, and returns its ID.
    fn issue(&self, issuer: &str, name: &str, role: &str) -> Option<String> {
        let line =
            format!("token create --name {name} {role} --until 2040-01-01 --out {name} --reason test --json");
        let ran = self.try_run(issuer, &line);
        (ran.code == 0)
            .then(|| serde_json::from_str::<Value>(&ran.stdout).unwrap()["id"].as_str().unwrap().to_owned())
    }

    fn works(&self, login: &str) -> bool {
        self.try_run(login, "access show").code == 0
    }

    fn suspended(&self) -> Vec<String> {
        let list: Value = serde_json::from_str(&self.try_run(".", "token list --json").stdout).unwrap();
        let tokens = list["tokens"].as_array().unwrap().iter().filter(|token| token["status"] == "suspended");
        tokens.map(|token| token["name"].as_str().unwrap().to_owned()).collect()
    }
}

const ADMIN: &str = "--user-role admin";
const OPERATOR: &str = "--role operator";

#[tokio::test(flavor = "multi_thread")]
async fn revoking_a_login_suspends_its_chain_of_tokens_until_another_admin_renews_them() {
    let office = Office::open().await;
    let ids = [
        ("ada", "deputy", ADMIN),
        ("ada", "private", "--user-role reader,operator"),
        ("deputy", "script", OPERATOR),
        ("ada", "shop", "--role shop"),
        ("deputy", "edge", "--role authorizer"),
        ("ada", "desk", "--user-role support"),
    ]
    .map(|(issuer, name, role)| office.issue(issuer, name, role).unwrap());
    office.issue("lee", "unrelated", OPERATOR).unwrap();
    let stream = office
        .cluster
        .nodes
        .api
        .with_token(std::fs::read_to_string(office.home().join("private/token")).unwrap().into());
    let stream = stream.follow::<Value>("/v1/events").await.unwrap();
    let own_creator = office.try_run("deputy", "access revoke ada --reason test");
    assert_eq!(own_creator.code, 4, "an admin cannot lock itself out");

    let output = office.change("lee", "access revoke ada");
    assert_eq!(office.suspended(), ["deputy", "private", "script"]);
    assert!(ids.iter().all(|id| output.contains(id)), "{output}");
    assert_eq!(["deputy", "private", "script"].map(|name| office.works(name)), [false; 3]);
    assert_eq!(["shop", "edge", "desk", "unrelated", "lee"].map(|name| office.works(name)), [true; 5]);
    stream.text().await.unwrap();
    let mut console = TeamConsole::lay_out(&office.cluster.nodes, office.dir.path()).unwrap();
    console.start("").await.unwrap();
    let page = console.logged_in("lee").await.unwrap().get("/logins").await.unwrap().text;
    assert_eq!(page.matches(">suspended<").count(), 3, "{page}");

    office.change("lee", "access restore ada");
    office.issue("ada", "new-deputy", ADMIN).unwrap();
    for renewer in ["script", "deputy", "ada", "new-deputy"] {
        assert_eq!(office.issue(renewer, "script", OPERATOR), None, "{renewer}");
    }
    assert_eq!(office.suspended(), ["deputy", "private", "script"]);
    assert_eq!(office.issue("lee", "deputy", ADMIN).as_ref(), Some(&ids[0]));
    assert_eq!(office.issue("deputy", "script", OPERATOR), None, "it is the issuer");
    assert_eq!(office.issue("lee", "script", OPERATOR).as_ref(), Some(&ids[2]));

    // They now depend on the admin who renewed them.
    office.change("lee", "access revoke ada");
    assert_eq!(["deputy", "script", "private"].map(|name| office.works(name)), [true, true, false]);
    office.change(".", "access revoke lee");
    assert_eq!(["deputy", "script", "shop"].map(|name| office.works(name)), [false, false, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn revoking_a_token_suspends_what_it_issued_but_renewing_rotating_or_replacing_does_not() {
    let office = Office::open().await;
    let first = office.issue(".", "kim", ADMIN).unwrap();
    office.issue(".", "backoffice", OPERATOR).unwrap();
    office.issue("kim", "private", OPERATOR).unwrap();
    let shop = office.issue("kim", "shop", "--role shop").unwrap();
    office.change(".", "token create --name kim --user-role admin --for 9d --out kim");
    office.change(".", "token create --name kim --user-role admin --for 9d --out rotated");
    office.change("rotated", &format!("token revoke {first}"));
    assert_eq!(office.try_run(".", "token replace --dir .").code, 0);
    assert_eq!(["kim", "private", "backoffice"].map(|name| office.works(name)), [false, true, true]);

    // A token of the same name that is no admin is no successor.
    let second: Value = serde_json::from_str(&office.try_run(".", "token list --json").stdout).unwrap();
    let second = second["tokens"]
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["name"] == "kim" && it["status"] == "active");
    office.change("rotated", "token create --name kim --user-role operator --for 9d --out namesake");
    let output = office.change(".", &format!("token revoke {}", second.unwrap()["id"].as_str().unwrap()));
    assert_eq!(office.suspended(), ["kim", "private"]);
    assert!(output.contains(&shop), "{output}");
    assert_eq!(
        ["namesake", "private", "shop", "backoffice"].map(|name| office.works(name)),
        [false, false, true, true]
    );
    office.issue(".", "private", OPERATOR).unwrap();
    assert!(office.works("private"));
}
