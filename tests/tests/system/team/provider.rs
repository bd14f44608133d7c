//! Login by OpenID Connect, against a provider of this test that sends whatever ID token the test wants. A real provider is in
//! the outside suite.

use super::{access, authors, team};
use axum::extract::State;
use axum::routing::{get, post};
use axum::{Json, Router};
use axum_server::tls_rustls::RustlsConfig;
use data_encoding::BASE64URL_NOPAD;
use hmac::{Hmac, KeyInit, Mac};
use nodes_api::Person;
use nodes_api::roles::Job;
use nodes_client::confirmation::{Confirmation, Stop};
use parking_lot::Mutex;
use rcgen::{KeyPair, PKCS_ED25519, SigningKey as _};
use reqwest::{Method, StatusCode, Url};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::Arc;
use tests::team::{HttpResponse, SERVICE, TeamConsole, Visitor, token_of};

const CLIENT_SECRET: &str = "a secret of the client, 32 bytes";

/// What the provider answers next.
#[derive(Default)]
struct Prepared {
    challenge: String,
    id_token: String,
    /// Null makes the request fail.
    user_info: Value,
    keys: Value,
    key_requests: usize,
}

struct Provider {
    issuer: String,
    key: KeyPair,
    prepared: Arc<Mutex<Prepared>>,
}

/// How an ID token is signed.
enum Signer<'a> {
    Key(&'a KeyPair),
    ClientSecret,
    Nobody,
}

impl Provider {
    async fn start(console: &TeamConsole) -> Provider {
        let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        socket.set_nonblocking(true).unwrap();
        let (issuer, key) = (
            format!("https://{}", socket.local_addr().unwrap()),
            KeyPair::generate_for(&PKCS_ED25519).unwrap(),
        );
        let metadata = json!({
            "issuer": issuer, "authorization_endpoint": format!("{issuer}/auth"), "token_endpoint": format!("{issuer}/token"),
            "jwks_uri": format!("{issuer}/keys"), "userinfo_endpoint": format!("{issuer}/user"),
            "response_types_supported": ["code"], "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["EdDSA", "HS256", "none"],
        });
        let prepared = Arc::new(Mutex::new(Prepared { keys: jwks(&key), ..Prepared::default() }));
        let keys = async |State(next): State<Arc<Mutex<Prepared>>>| {
            let mut next = next.lock();
            next.key_requests += 1;
            Json(next.keys.clone())
        };
        let user_info = async |State(next): State<Arc<Mutex<Prepared>>>| {
            Some(next.lock().user_info.clone())
                .filter(Value::is_object)
                .map(Json)
                .ok_or(StatusCode::BAD_GATEWAY)
        };
        let app = Router::new()
            .route("/.well-known/openid-configuration", get(async move || Json(metadata)))
            .route("/keys", get(keys))
            .route("/token", post(token))
            .route("/user", get(user_info))
            .with_state(prepared.clone());
        let tls = RustlsConfig::from_pem_file(console.dir.join("tls.pem"), console.dir.join("tls.key"))
            .await
            .unwrap();
        tokio::spawn(axum_server::from_tcp_rustls(socket, tls).unwrap().serve(app.into_make_service()));
        std::fs::write(console.dir.join("client.secret"), CLIENT_SECRET).unwrap();
        Provider { issuer, key, prepared }
    }

    fn settings(&self) -> String {
        format!(
            "[oidc]\nissuer = \"{}\"\nclient_id = \"muster\"\nclient_secret_file = \"client.secret\"\nca_file = \"ca.pem\"\n\
             groups_claim = \"realm.roles\"\ngroups.desk = [\"support\"]\npeople.\"Ada@example.com\" = [\"admin\"]",
            self.issuer
        )
    }

    /// Begins a login, and returns the address to which the provider sends the browser back. `changes` replace claims of a
    /// good ID token; null removes one.
    async fn begin(&self, browser: &mut Visitor, changes: Value, signer: Signer<'_>) -> String {
        let begun = browser.get("/login/provider?next=/orders").await.unwrap();
        let asked: BTreeMap<_, _> =
            Url::parse(begun.location()).unwrap().query_pairs().into_owned().collect();
        assert_eq!((&*asked["response_type"], &*asked["code_challenge_method"]), ("code", "S256"));
        let now = ops_present::times::now().as_millis() / 1000;
        let mut claims = json!({
            "iss": self.issuer, "aud": "muster", "sub": "7", "iat": now, "exp": now + 3600, "nonce": asked["nonce"],
            "email": "Kim@example.com", "email_verified": true, "realm": { "roles": ["canteen", "desk"] },
        });
        let fields = claims.as_object_mut().unwrap();
        fields.extend(changes.as_object().unwrap().clone());
        fields.retain(|_, value| !value.is_null());
        let mut prepared = self.prepared.lock();
        (prepared.challenge, prepared.id_token) = (asked["code_challenge"].clone(), signed(&claims, signer));
        format!("{}?code=1&state={}", asked["redirect_uri"], asked["state"])
    }

    async fn log_in(&self, browser: &mut Visitor, changes: Value, signer: Signer<'_>) -> HttpResponse {
        let back = self.begin(browser, changes, signer).await;
        browser.get(&back).await.unwrap()
    }
}

fn jwks(key: &KeyPair) -> Value {
    json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": BASE64URL_NOPAD.encode(key.public_key_raw()) }] })
}

fn signed(claims: &Value, signer: Signer<'_>) -> String {
    let algorithm = match signer {
        Signer::Key(_) => "EdDSA",
        Signer::ClientSecret => "HS256",
        Signer::Nobody => "none",
    };
    let text = [&json!({ "alg": algorithm }), claims]
        .map(|part| BASE64URL_NOPAD.encode(part.to_string().as_bytes()))
        .join(".");
    let signature = match signer {
        Signer::Key(key) => key.sign(text.as_bytes()).unwrap(),
        Signer::ClientSecret => {
            let mac = Hmac::<Sha256>::new_from_slice(CLIENT_SECRET.as_bytes()).unwrap();
            mac.chain_update(&text).finalize().into_bytes().to_vec()
        }
        Signer::Nobody => Vec::new(),
    };
    format!("{text}.{}", BASE64URL_NOPAD.encode(&signature))
}

async fn token(State(prepared): State<Arc<Mutex<Prepared>>>, body: String) -> (StatusCode, Json<Value>) {
    let (sent, prepared) =
        (form_urlencoded::parse(body.as_bytes()).collect::<BTreeMap<_, _>>(), prepared.lock());
    if BASE64URL_NOPAD.encode(&Sha256::digest(sent["code_verifier"].as_bytes())) != prepared.challenge {
        return (StatusCode::BAD_REQUEST, Json(json!({ "error": "invalid_grant" })));
    }
    (
        StatusCode::OK,
        Json(json!({ "token_type": "bearer", "access_token": "a", "id_token": prepared.id_token })),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_fresh_id_token_of_the_provider_for_this_browser_logs_in_and_the_log_has_its_name() {
    let (mut console, cluster, _dir) = team("").await;
    let provider = Provider::start(&console).await;
    console.start(&provider.settings()).await.unwrap();
    let (own, foreign) = (|| Signer::Key(&provider.key), KeyPair::generate_for(&PKCS_ED25519).unwrap());
    let mut browser = console.visitor().unwrap();
    let with_token = browser.post("/login", &[("token", &token_of("ada"))]).await.unwrap();
    assert!(with_token.text.contains("login is disabled"), "{with_token:?}");

    provider.prepared.lock().user_info = json!({ "sub": "8", "realm": { "roles": ["desk"] } });
    for (changes, signer, why) in [
        (json!({}), Signer::Key(&foreign), "is not valid"),
        (json!({}), Signer::ClientSecret, "is not valid"),
        (json!({}), Signer::Nobody, "is not valid"),
        (json!({ "iss": "https://other.example" }), own(), "is not valid"),
        (json!({ "aud": "another client" }), own(), "is not valid"),
        (json!({ "exp": 1_000 }), own(), "is not valid"),
        (json!({ "nonce": "of an earlier login" }), own(), "is not valid"),
        (json!({ "nonce": null }), own(), "is not valid"),
        (json!({ "email_verified": false }), own(), "as verified"),
        (json!({ "email_verified": null }), own(), "for a different subject"),
        (json!({ "email": "kim admin" }), own(), "without spaces"),
        (json!({ "email": "\u{212a}im@example.com" }), own(), "ASCII"),
        (json!({ "realm": { "roles": ["admin"] } }), own(), "has no job"),
        (json!({ "realm": null }), own(), "for a different subject"),
    ] {
        let answer = provider.log_in(&mut browser, changes.clone(), signer).await;
        assert!(answer.text.contains(why) && !browser.is_logged_in().await.unwrap(), "{changes}: {answer:?}");
    }

    // An attacker who has read the URL with the code, and has also started a login.
    let mut thief = console.visitor().unwrap();
    let with_own_state = provider.begin(&mut thief, json!({}), own()).await;
    let back = provider.begin(&mut browser, json!({}), own()).await;
    assert!(thief.get(&back).await.unwrap().text.contains("started in another browser"));
    assert!(thief.get(&with_own_state).await.unwrap().text.contains("did not accept the authorization code"));
    assert_eq!(browser.get(&back).await.unwrap().location(), format!("{}/orders", console.url));
    assert!(browser.get("/changes").await.unwrap().text.contains("<bdi>kim@example.com</bdi>"));

    provider.prepared.lock().user_info =
        json!({ "sub": "9", "email": "ada@example.com", "email_verified": true });
    let mut admin = console.visitor().unwrap();
    provider.log_in(&mut admin, json!({ "sub": "9", "email": null, "realm": null }), own()).await;
    let revoke = |name| [("name", name), ("reason", "left"), ("do", "revoke")];
    browser.post("/logins", &revoke("ada@example.com")).await.unwrap();
    admin.post("/logins", &revoke("kim@example.com")).await.unwrap();
    assert_eq!(authors(&cluster, "--limit 1"), ["ada@example.com"]);
    assert!(!browser.is_logged_in().await.unwrap());
    assert!(provider.log_in(&mut browser, json!({}), own()).await.text.contains("was revoked"));

    std::fs::write(console.dir.join("token"), token_of("ada")).unwrap();
    let refused = console.start(&provider.settings()).await.unwrap_err();
    assert!(format!("{refused:#}").contains("requires a context with the role console"), "{refused:#}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_variations_of_common_oidc_providers_are_supported() {
    let (mut console, _cluster, _dir) = team("").await;
    let provider = Provider::start(&console).await;
    console.start(&provider.settings()).await.unwrap();
    let (kim, ada) = ("kim@example.com", "ada@example.com");
    let roles = json!({ "roles": ["desk"] });
    for (case, changes, user_info, refusal) in [
        (
            "Okta",
            json!({ "email_verified": null }),
            json!({ "sub": "7", "email": kim, "email_verified": true }),
            "",
        ),
        (
            "another address",
            json!({ "email_verified": null }),
            json!({ "sub": "7", "email": ada, "email_verified": true }),
            "as verified",
        ),
        (
            "a verification alone",
            json!({ "email": null }),
            json!({ "sub": "7", "email": ada }),
            "as verified",
        ),
        (
            "Cognito",
            json!({ "realm": null }),
            json!({ "sub": "7", "email": kim, "email_verified": "true", "realm": roles }),
            "",
        ),
        ("Auth0", json!({ "updated_at": "2026-01-01T10:59:07.841Z" }), Value::Null, ""),
        (
            "unused claims of any type",
            json!({ "address": "Main St", "amr": "pwd", "acr": 1, "auth_time": "now", "locale": {}, "name": [] }),
            Value::Null,
            "",
        ),
        ("a used claim of the wrong type", json!({ "exp": "never" }), Value::Null, "is not valid"),
        ("Cognito, federated", json!({ "email_verified": "true" }), Value::Null, ""),
        (
            "no overwriting",
            json!({ "realm": null }),
            json!({ "sub": "7", "email": ada, "email_verified": true }),
            "has no job",
        ),
        ("Zitadel", json!({ "aud": ["muster", "project"], "azp": "muster" }), Value::Null, ""),
        (
            "another party",
            json!({ "aud": ["muster", "project"], "azp": "project" }),
            Value::Null,
            "is not valid",
        ),
        ("no party", json!({ "aud": ["muster", "project"] }), Value::Null, "is not valid"),
        (
            "Entra",
            json!({ "realm": null, "_claim_names": { "realm.roles": "src1" } }),
            json!({ "sub": "7" }),
            "group overage",
        ),
        (
            "Entra, short form",
            json!({ "realm": null, "hasgroups": true }),
            json!({ "sub": "7" }),
            "group overage",
        ),
        ("listed, no user info", json!({ "sub": "9", "email": ada, "realm": null }), Value::Null, ""),
        (
            "not listed, no user info",
            json!({ "realm": null }),
            Value::Null,
            "read the identity provider's user info",
        ),
    ] {
        provider.prepared.lock().user_info = user_info;
        let mut browser = console.visitor().unwrap();
        let answer = provider.log_in(&mut browser, changes, Signer::Key(&provider.key)).await;
        let is_logged_in = browser.is_logged_in().await.unwrap();
        assert!(answer.text.contains(refusal) && is_logged_in == refusal.is_empty(), "{case}: {answer:?}");
    }

    // Dex starts signing with a new key immediately.
    let (new_key, mut browser) = (KeyPair::generate_for(&PKCS_ED25519).unwrap(), console.visitor().unwrap());
    provider.prepared.lock().keys = jwks(&new_key);
    provider.log_in(&mut browser, json!({}), Signer::Key(&new_key)).await;
    assert!(browser.is_logged_in().await.unwrap());
    let (requests, began) = (provider.prepared.lock().key_requests, std::time::Instant::now());
    for _ in 0..5 {
        provider.log_in(&mut console.visitor().unwrap(), json!({}), Signer::Key(&provider.key)).await;
    }
    assert!(provider.prepared.lock().key_requests - requests <= 2 + began.elapsed().as_secs() as usize / 5);

    let mut request = browser.request(Method::GET, "/changes").build().unwrap();
    let cookies =
        [b"office=M\xfcnchen; city=M\xc3\xbcnchen; ", request.headers()["cookie"].as_bytes()].concat();
    let with_others = browser.request(Method::GET, "/changes").headers({
        request.headers_mut().insert("cookie", cookies.try_into().unwrap());
        request.headers().clone()
    });
    assert_eq!(browser.send(with_others).await.unwrap().status, StatusCode::OK);

    let mut tabs = console.visitor().unwrap();
    let first = provider.begin(&mut tabs, json!({}), Signer::Key(&new_key)).await;
    tabs.get("/login/provider").await.unwrap();
    assert_eq!(tabs.get(&first).await.unwrap().status, StatusCode::SEE_OTHER);
}

#[tokio::test(flavor = "multi_thread")]
async fn logins_contact_a_hanging_provider_concurrently() {
    let (mut console, _cluster, _dir) = team("").await;
    let address = ops_demo::ports::free(1).unwrap()[0];
    console
        .start(&format!(
            "[oidc]\nissuer = \"https://{address}\"\nclient_id = \"muster\"\npeople.kim = [\"admin\"]"
        ))
        .await
        .unwrap();
    let provider = tokio::net::TcpListener::bind(address).await.unwrap();
    for _ in 0..3 {
        let mut browser = console.visitor().unwrap();
        tokio::spawn(async move { browser.get("/login/provider").await });
    }
    let mut first = provider.accept().await.unwrap().0;
    let mut ignored = tokio::io::sink();
    tokio::select! {
        _ = tokio::io::copy(&mut first, &mut ignored) => panic!("the other logins waited until the first had timed out"),
        _ = async { [provider.accept().await, provider.accept().await] } => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_account_stays_one_person_when_its_address_changes() {
    let (mut console, cluster, dir) = team("").await;
    let provider = Provider::start(&console).await;
    console.start(&provider.settings().replace("[\"support\"]", "[\"operator\"]")).await.unwrap();
    let burned = ops_demo::factory::burn(dir.path(), &cluster.public, 51, &|_| {}).await.unwrap();
    ops_demo::cluster::sales::import(&cluster.nodes.api, &burned).await.unwrap();
    let log_in_as = async |name: &str| {
        let mut browser = console.visitor().unwrap();
        let answer =
            provider.log_in(&mut browser, json!({ "email": name }), Signer::Key(&provider.key)).await;
        (browser, answer.text)
    };
    log_in_as("kim").await;
    let devices: Vec<_> = burned.terminals.iter().map(|terminal| terminal.device).collect();
    let rekey = json!({ "devices": devices, "order": { "kind": "rekey", "by": "kim", "reason": "all" } });
    let as_person = |name| {
        let service = cluster.nodes.api.with_token(token_of(SERVICE).into());
        service.for_person(Person::new(name, [Job::Operator].into()).unwrap())
    };
    let (kim, renamed) = (as_person("kim"), as_person("kim@new.example"));
    let (_, stop) = Confirmation::Covers(51).during(kim.post::<_, Value>("/v1/operations", &rekey)).await;
    let Some(Stop::Waits(change)) = stop else { panic!("{stop:?}") };

    let (mut browser, _) = log_in_as("kim@new.example").await;
    let page = browser.get(&format!("/large-change/{}", change.id)).await.unwrap().text;
    assert!(
        page.contains("<bdi>kim</bdi>") && page.contains("\"reject\"") && !page.contains("\"confirm\""),
        "{page}"
    );
    let (confirm, reason) = (format!("/v1/large-changes/{}/confirm", change.id), json!({ "reason": "seen" }));
    let (confirmed, _) = Confirmation::Covers(51).during(renamed.post::<_, Value>(&confirm, &reason)).await;
    assert!(format!("{:#}", confirmed.unwrap_err()).contains("a different user must approve"));

    for name in ["kim", "kim@new.example"] {
        access(&cluster, &format!("revoke {name} --reason left"));
        assert!(log_in_as("somebody@else.example").await.1.contains("was revoked"), "{name}");
        access(&cluster, &format!("restore {name} --reason back"));
    }
    for number in 3..=8 {
        assert!(!log_in_as(&format!("kim-{number}")).await.1.contains("too many names"));
    }
    assert!(log_in_as("kim-9").await.1.contains("too many names"));
}
