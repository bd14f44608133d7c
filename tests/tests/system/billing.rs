//! Existing subscribers move in and are billed, and a real agent shows the result.

mod commands;
mod exports;
mod misspellings;
mod paid_time;
mod results;
mod second_import;
mod support;

use crate::support::{CommandOutput, muster};
use events::ids::GATE;
use nodes_api::endpoint::Address;
use ops_demo::agents::{AgentHome, AgentPlan, RunningAgent};
use ops_demo::cluster::sales::import;
use ops_demo::factory::burn_lot;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use tests::TemporaryStage;
use tests::wait::{until, until_true};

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
            json!({ "play": true, "ask_code": false, "plan": "sports", "license_ends": term["grace_until"] }),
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
