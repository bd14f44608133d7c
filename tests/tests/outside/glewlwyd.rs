//! Login by OpenID Connect at a real provider: glewlwyd from Debian, with a database of this test.

use ops_demo::children::{Child, spawn};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;
use tests::team::{HttpResponse, TeamConsole, Visitor, small_cluster};
use tests::wait::until_true;

const SCHEMA: &str = "/usr/share/dbconfig-common/data/glewlwyd/install/sqlite3";
/// glewlwyd does not decode client secrets, so this one has no character that would need encoding.
const PASSWORD: &str = "a-password-of-this-test";

struct Glewlwyd {
    api: String,
    _process: Child,
}

fn run(dir: &Path, program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).current_dir(dir).output().unwrap();
    assert!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

impl Glewlwyd {
    /// With the console as a client that must use PKCE, and these people with their groups.
    async fn start(console: &TeamConsole, people: &[(&str, &str)]) -> Glewlwyd {
        let (dir, address) = (&console.dir, ops_demo::ports::free(1).unwrap()[0]);
        run(dir, "sqlite3", &["provider.db", &format!(".read {SCHEMA}")]);
        let modules =
            [("user", "user"), ("client", "client"), ("user_auth_scheme", "scheme"), ("plugin", "plugin")];
        let modules = modules
            .map(|(kind, folder)| format!("{kind}_module_path=\"/usr/lib/glewlwyd/{folder}\"\n"))
            .concat();
        let settings = format!(
            "port={}\nbind_address=\"127.0.0.1\"\nexternal_url=\"https://{address}\"\nlogin_url=\"login.html\"\napi_prefix=\"api\"\n\
             log_mode=\"console\"\n{modules}use_secure_connection=true\nsecure_connection_key_file=\"tls.key\"\n\
             secure_connection_pem_file=\"tls.pem\"\ndatabase={{type=\"sqlite3\" path=\"provider.db\"}}\n",
            address.port()
        );
        std::fs::write(dir.join("provider.conf"), settings).unwrap();
        let mut command = Command::new("glewlwyd");
        command.arg("--config-file=provider.conf").current_dir(dir);
        let process = spawn("glewlwyd", command, &dir.join("provider.log")).unwrap();
        let provider = Glewlwyd { api: format!("https://{address}/api"), _process: process };
        let admin = &mut console.visitor().unwrap();
        until_true("glewlwyd", async || admin.get(&provider.api).await.is_ok()).await;

        // The first user of every new database, as its manual says.
        provider
            .call(admin, Method::POST, "auth/", json!({ "username": "admin", "password": "password" }))
            .await;
        let groups = json!({ "groups": { "multiple": true, "read": true, "write": true } });
        let users = json!({ "order_rank": 0, "parameters": { "use-glewlwyd-connection": true, "data-format": groups } });
        provider.call(admin, Method::PUT, "mod/user/database", users).await;
        provider.call(admin, Method::PUT, "mod/user/database/reset", json!({})).await;
        run(dir, "openssl", &["genrsa", "-out", "signing.key", "2048"]);
        let parameters = json!({
            "iss": provider.issuer(), "jwt-type": "rsa", "jwt-key-size": "256",
            "key": run(dir, "openssl", &["rsa", "-in", "signing.key"]),
            "cert": run(dir, "openssl", &["rsa", "-in", "signing.key", "-pubout"]),
            "access-token-duration": 3600, "refresh-token-duration": 3600, "code-duration": 600,
            "auth-type-code-enabled": true, "auth-type-id-token-enabled": true, "pkce-allowed": true, "pkce-required": true,
            "email-claim": "mandatory",
            "claims": [{ "name": "groups", "user-property": "groups", "type": "string", "mandatory": true }],
        });
        let plugin = json!({ "module": "oidc", "name": "oidc", "parameters": parameters });
        provider.call(admin, Method::POST, "mod/plugin/", plugin).await;
        let client = json!({
            "client_id": "muster", "confidential": true, "password": PASSWORD, "enabled": true, "scope": [],
            "redirect_uri": [format!("{}/login/callback", console.url)], "authorization_type": ["code"],
            "token_endpoint_auth_method": ["client_secret_basic"],
        });
        provider.call(admin, Method::POST, "client/", client).await;
        std::fs::write(dir.join("client.secret"), PASSWORD).unwrap();
        for (name, group) in people {
            let user = json!({
                "username": name, "password": PASSWORD, "email": format!("{name}@example.com"), "groups": [group],
                "scope": ["openid"], "enabled": true,
            });
            provider.call(admin, Method::POST, "user/", user).await;
        }
        provider
    }

    fn issuer(&self) -> String {
        format!("{}/oidc", self.api)
    }

    async fn call(&self, who: &mut Visitor, method: Method, path: &str, body: Value) {
        let answer =
            who.send(who.request(method, &format!("{}/{path}", self.api)).json(&body)).await.unwrap();
        assert_eq!(answer.status, StatusCode::OK, "{path}: {}", answer.text);
    }

    /// Does what the provider's login page does. Returns the address that leads back to the console.
    async fn authorize(&self, browser: &mut Visitor, name: &str) -> String {
        let begun = browser.get("/login/provider").await.unwrap();
        assert!(begun.location().starts_with(&self.api), "{begun:?}");
        self.call(browser, Method::POST, "auth/", json!({ "username": name, "password": PASSWORD })).await;
        self.call(browser, Method::PUT, "auth/grant/muster", json!({ "scope": "openid" })).await;
        browser.get(&format!("{}&g_continue", begun.location())).await.unwrap().location().to_owned()
    }

    async fn log_in(&self, console: &TeamConsole, name: &str) -> (Visitor, HttpResponse) {
        let mut browser = console.visitor().unwrap();
        let back = self.authorize(&mut browser, name).await;
        let answer = browser.get(&back).await.unwrap();
        (browser, answer)
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs glewlwyd, sqlite3 and openssl"]
async fn people_log_in_at_glewlwyd_and_get_the_roles_of_their_groups() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = small_cluster(dir.path(), &[]).await.unwrap();
    let mut console = TeamConsole::lay_out(&cluster.nodes, dir.path()).unwrap();
    let provider =
        Glewlwyd::start(&console, &[("kim", "desk"), ("lee", "night-shift"), ("max", "canteen")]).await;
    let settings = format!(
        "[oidc]\nissuer = \"{}\"\nclient_id = \"muster\"\nclient_secret_file = \"client.secret\"\nca_file = \"ca.pem\"\n\
         trust_unverified_email = true\ngroups = {{ desk = [\"support\"], night-shift = [\"operator\"] }}",
        provider.issuer()
    );
    console.start(&settings).await.unwrap();

    let (_, refused) = provider.log_in(&console, "max").await;
    assert!(refused.text.contains("max@example.com has no job"), "{refused:?}");
    let (mut kim, _) = provider.log_in(&console, "kim").await;
    let (mut lee, _) = provider.log_in(&console, "lee").await;
    for person in [&mut kim, &mut lee] {
        person.post("/act/automation", &[("do", "trip"), ("reason", "an alarm")]).await.unwrap();
    }
    let audit: Value = cluster.nodes.api.get("/v1/audit").await.unwrap();
    let changes = audit["changes"].as_array().unwrap().iter().filter(|change| change["is_person"] == true);
    let told: Vec<_> = changes
        .map(|change| ["name", "role", "event"].map(|field| change[field].as_str().unwrap()))
        .collect();
    assert_eq!(told, [["lee@example.com", "operator", "BreakerTripped"]], "support may not stop automation");
    assert!(kim.get("/changes").await.unwrap().text.contains(">lee@example.com</a>"));

    let mut browser = console.visitor().unwrap();
    let back = provider.authorize(&mut browser, "kim").await;
    let mut copy = browser.clone();
    assert_eq!(browser.get(&back).await.unwrap().status, StatusCode::SEE_OTHER);
    assert!(
        copy.get(&back).await.unwrap().text.contains("did not accept the authorization code"),
        "a code works once"
    );
}
