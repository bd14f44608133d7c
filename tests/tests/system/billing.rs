//! Existing subscribers move in and are billed, and a real agent shows the result.

mod commands;
mod exports;
mod results;
mod support;
mod version_1;

use crate::support::{CommandOutput, muster};
use events::ids::GATE;
use hmac::{Hmac, KeyInit as _, Mac as _};
use nodes_api::endpoint::Address;
use ops_demo::agents::{AgentHome, AgentPlan, RunningAgent};
use ops_demo::children::{Child, spawn};
use ops_demo::cluster::sales::import;
use ops_demo::factory::burn_lot;
use ops_present::times::{DAY_MILLIS, now};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use tests::TemporaryStage;
use tests::wait::{until, until_true};

const SECRET: &str = "the billing system's secret";
const DAY_SECONDS: u64 = DAY_MILLIS / 1_000;

/// A cluster with two plans, and the running terminal `BOX-1`, which has no license.
pub(crate) struct Business {
    staged: TemporaryStage,
    _agent: RunningAgent,
}

impl Business {
    pub(crate) async fn start(agent: &Path) -> Self {
        let staged = tests::staged_on(1, &tests::programs(), 6).await;
        let stage = &staged.stage;
        let burned = burn_lot(&stage.dir.join("sold"), &stage.public, 1, |_| ()).unwrap();
        import(&stage.cluster.api, &burned).await.unwrap();
        let plan =
            AgentPlan { binary: agent.into(), firmware: burned.firmware.clone(), ..stage.agent_plan.clone() };
        let home = AgentHome::set_up(&plan, &burned.terminals[0], &stage.users[GATE]).unwrap();
        home.enable_license_socket(&stage.dir.join("box.sock")).unwrap();
        let business = Business { staged, _agent: home.run().unwrap() };
        until_true("the catalog", async || {
            business.run("plan set basic --entitlement tv --reason new").code == 0
        })
        .await;
        business.json("plan set sports --entitlement tv,football --reason new");
        business.json(&format!("device label {} BOX-1", home.device));
        business.terminal_says(json!({ "play": false, "ask_code": true })).await;
        business
    }

    fn run(&self, line: &str) -> CommandOutput {
        muster(self.staged.dir.path(), &Vec::from_iter(line.split(' ').chain(["--context", "context.json"])))
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        let output = self.run(&format!("{line} --json"));
        assert_eq!(output.code, 0, "{line}: {}{}", output.stdout, output.stderr);
        serde_json::from_str(&output.stdout).unwrap()
    }

    pub(crate) fn import(&self, text: &str, flags: &str) -> CommandOutput {
        std::fs::write(self.staged.dir.path().join("list.csv"), text).unwrap();
        self.run(format!("license import list.csv --reason move {flags}").trim())
    }

    async fn licenses_of(&self, customer: &str) -> Value {
        let query = [("customer", customer.to_owned())];
        self.staged.stage.cluster.api.get::<Value>("/v2/licenses".with_common(&query)).await.unwrap()["licenses"]
            .take()
    }

    pub(crate) async fn terminal_says(&self, fields: Value) {
        let matches = || {
            let mut socket = UnixStream::connect(self.staged.stage.dir.join("box.sock")).ok()?;
            socket.write_all(b"{\"ask\":\"state\"}\n").ok()?;
            let state: Value = serde_json::from_str(&BufReader::new(socket).lines().next()?.ok()?).ok()?;
            fields.as_object()?.iter().all(|(name, value)| state[name] == *value).then_some(())
        };
        until(&fields.to_string(), matches).await;
    }

    async fn start_webhook_handler(&self) -> (Child, SocketAddr) {
        let (dir, context) = (self.staged.dir.path(), &self.staged.stage.cluster.context);
        let address = ops_demo::ports::free(1).unwrap()[0];
        std::fs::write(dir.join("webhook.secret"), SECRET).unwrap();
        let mut command = Command::new("python3");
        command
            .arg(tests::root().join("tests/released/566fb46a/billing_webhook.py"))
            .arg(address.port().to_string())
            .env("no_proxy", "*")
            .env("MUSTER_URLS", context.apis.join(","))
            .env("MUSTER_CA_FILE", &context.ca)
            .env("MUSTER_TOKEN_FILE", dir.join("cluster/shop.token"))
            .env("WEBHOOK_SECRET_FILE", dir.join("webhook.secret"));
        let mut handler = spawn("the webhook handler", command, &dir.join("handler.log")).unwrap();
        while TcpStream::connect(address).is_err() {
            handler.still_running().unwrap();
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
        (handler, address)
    }
}

/// Returns the HTTP status.
fn deliver(address: SocketAddr, secret: &str, event: &Value) -> u16 {
    let body = event.to_string();
    let mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).unwrap().chain_update(&body);
    let signature = data_encoding::HEXLOWER.encode(&mac.finalize().into_bytes());
    let mut stream = TcpStream::connect(address).unwrap();
    write!(
        stream,
        "POST / HTTP/1.0\r\nSignature: {signature}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
    BufReader::new(stream).lines().next().unwrap().unwrap().split(' ').nth(1).unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spreadsheet_is_imported_once_and_its_terminal_plays_without_a_code() {
    let business = Business::start(&tests::programs().agent).await;
    let ambiguous = business.import("customer,plan,ends\nK-1,basic,2040-01-01\nK-2,basic,01/02/2040\n", "");
    assert!(ambiguous.code == 2 && ambiguous.stderr.contains("line 3"), "{}", ambiguous.stderr);

    let mut sheet =
        "\u{feff}Customer;Plan;End date;Device\r\n\"Müller; K-1\";Sports;25.06.2040;box-1\r\n".to_owned();
    sheet += &"K-2;basic;01.02.2040;\r\n".repeat(6);
    let with_bad_lines =
        business.import(&format!("{sheet}K-3;gold;never;\r\nK-4;basic;never;BOX-9\r\n"), "--dry-run --json");
    let rows = serde_json::Deserializer::from_str(&with_bad_lines.stdout)
        .into_iter::<Value>()
        .next()
        .unwrap()
        .unwrap();
    let refusals = [7, 8].map(|at| json!([rows[at]["line"], rows[at]["refused"]["reason"]]));
    assert_eq!(refusals, [json!([9, "unknown_plan"]), json!([10, "unknown_device"])]);
    assert_ne!(with_bad_lines.code, 0);
    assert_eq!(business.licenses_of("K-2").await, json!([]));

    for is_repeated in [false, true] {
        let output = business.import(&sheet, "--json");
        let rows: Vec<Value> = serde_json::from_str(&output.stdout).unwrap();
        assert_eq!((output.code, rows.iter().filter(|row| row["duplicate"] == is_repeated).count()), (0, 7));
    }
    assert_eq!(business.licenses_of("K-2").await.as_array().unwrap().len(), 6);
    let term = business.licenses_of("Müller; K-1").await[0]["term"].take();
    assert!(term["ends_time"].as_str().unwrap().starts_with("2040-06-25T23:59:59"), "{term}");
    business
        .terminal_says(
            json!({ "play": true, "ask_code": false, "plan": "sports", "license_ends": term["ends"] }),
        )
        .await;

    let change = business.json("bulk-change list")[0]["id"].take();
    business.json(&format!("bulk-change undo {change} --yes --reason mistake"));
    business.terminal_says(json!({ "play": false })).await;
    assert_eq!(business.import(&sheet.replace("Sports", "basic"), "").code, 0);
    business.terminal_says(json!({ "play": true, "plan": "basic" })).await;
    let license = business.licenses_of("Müller; K-1").await[0]["license"].take();
    let undone = business.json(&format!("license undo {} --reason mistake", license.as_str().unwrap()));
    assert_eq!(undone["license"]["payments"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_released_handler_survives_a_year_of_disordered_events() {
    let business = Business::start(&tests::programs().agent).await;
    let (handler, address) = business.start_webhook_handler().await;
    let today = now().as_millis() / 1_000;
    // Month 12 started ten days ago, so its grace period is over.
    let start_of = |month: u64| today + month * 30 * DAY_SECONDS - 370 * DAY_SECONDS;
    let end_after = |month: u64| (start_of(month + 1) + 2 * DAY_SECONDS) * 1_000;
    let event = |kind: &str, month: u64| {
        json!({
            "type": kind, "subscription": if month < 13 { "sub_1" } else { "sub_2" }, "customer": "cus_1", "device": "BOX-1",
            "plan": if month == 12 { "sports" } else { "basic" }, "invoice": format!("in_{month}"),
            "period_start": start_of(month), "period_end": start_of(month + 1),
        })
    };
    let mut events: Vec<_> =
        (0..12).flat_map(|month| [event("invoice.issued", month), event("invoice.paid", month)]).collect();
    events.push(event("invoice.refunded", 4));
    // Delivers new events together with all earlier ones, in random order.
    let mut add = |new: &[(&str, u64)]| {
        events.extend(new.iter().map(|(kind, month)| event(kind, *month)));
        events.sort_by_cached_key(|event| Sha256::digest(format!("{new:?}{event}")).to_vec());
        for event in &events {
            assert_eq!(deliver(address, SECRET, event), 204, "{event}\n{}", handler.log());
        }
    };

    add(&[("invoice.issued", 12)]);
    assert_eq!(deliver(address, "a guess", &event("invoice.paid", 12)), 401);
    assert_eq!(business.licenses_of("cus_1").await[0]["term"]["status"], "on_hold");
    business.terminal_says(json!({ "play": false, "action": "renew", "ask_code": false })).await;
    add(&[("invoice.paid", 12), ("invoice.issued", 13)]);
    business.terminal_says(json!({ "play": true, "plan": "sports", "license_ends": end_after(13) })).await;
    assert_eq!(business.licenses_of("cus_1").await[0]["next_plan"]["name"], "basic");
    add(&[("invoice.voided", 13)]);
    business.terminal_says(json!({ "play": true, "license_ends": end_after(12) })).await;
    assert_eq!(business.licenses_of("cus_1").await[0]["next_plan"], Value::Null);
    add(&[("invoice.refunded", 12)]);
    business.terminal_says(json!({ "play": false, "reason": "expired" })).await;

    let license = business.licenses_of("cus_1").await[0]["license"].take();
    business.json(&format!("license cancellation {} --on 2d --reason leaves", license.as_str().unwrap()));
    for (month, is_cancelled) in [(11, true), (14, false)] {
        assert_eq!(deliver(address, SECRET, &event("invoice.paid", month)), 204);
        assert_eq!(business.licenses_of("cus_1").await[0]["cancellation"].is_object(), is_cancelled);
    }

    let statement = format!("license statement {}", license.as_str().unwrap());
    business.json("customer erase cus_1 --yes");
    let erased = business.run(&statement).stdout;
    for month in [11, 14] {
        assert_eq!(deliver(address, SECRET, &event("invoice.paid", month)), 204, "{}", handler.log());
    }
    assert_eq!((business.run(&statement).stdout, business.licenses_of("cus_1").await), (erased, json!([])));
    assert_eq!(business.run("find sub_").code, 5);
    let mut upgrade = event("invoice.paid", 15);
    business.json("plan set gold --entitlement tv --reason new");
    upgrade["plan"] = "gold".into();
    assert_eq!(deliver(address, SECRET, &upgrade), 204, "{}", handler.log());
    assert!(business.run(&statement).stdout.contains("gold"));
}
