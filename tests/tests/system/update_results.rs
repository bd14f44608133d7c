//! Tests what a rollout counts as a success, and which terminals it reaches. An image is a `sed` script that rewrites the
//! agent's configuration.

use crate::released::programs::released;
use crate::support::muster_json;
use crate::update::serve;
use events::ids::GATE;
use ops_demo::agents::{AgentHome, AgentPlan, ReportedEvent, RunningAgent};
use ops_demo::cluster::sales::{import, issue_codes};
use ops_demo::factory::burn_lot;
use ops_demo::programs::Programs;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tests::TemporaryStage;
use tests::team::{TeamConsole, add_tokens};
use tests::wait::until;

struct Terminal {
    home: AgentHome,
    agent: RunningAgent,
}

/// Starts an agent, and waits until it has done more than its boot check.
async fn run(home: &AgentHome) -> RunningAgent {
    let before = home.events().unwrap_or_default().len();
    let agent = home.run().unwrap();
    let is_up = |event: &ReportedEvent| {
        use ReportedEvent::{Acknowledged, CodeNeeded, TamperReported};
        matches!(event, Acknowledged { .. } | CodeNeeded | TamperReported)
    };
    until("the agent's start", || agent.events().unwrap()[before..].iter().any(is_up).then_some(())).await;
    agent
}

impl Terminal {
    async fn start(home: AgentHome, update_key: &str) -> Self {
        let script = format!("sed -i -f \"$MUSTER_UPDATE_FILE\" '{}'", home.config().display());
        let update = format!(
            "\n[update]\nkeys = [\"{update_key}\"]\nretry_first_ms = 50\nask_interval_ms = 200\ninstall.raw = {}\n",
            json!(["/bin/sh", "-c", script])
        );
        fs::write(home.config(), fs::read_to_string(home.config()).unwrap() + &update).unwrap();
        Terminal { agent: run(&home).await, home }
    }

    fn has_image(&self, firmware: u32) -> bool {
        fs::read_to_string(self.home.config()).unwrap().contains(&format!("\nfirmware = {firmware}\n"))
    }

    fn edit(&self, from: &str, to: &str) {
        let text = fs::read_to_string(self.home.config()).unwrap();
        assert!(text.contains(from), "{text}");
        fs::write(self.home.config(), text.replacen(from, to, 1)).unwrap();
    }

    async fn restart(&mut self) {
        self.agent.stop().await.unwrap();
        self.agent = run(&self.home).await;
    }

    async fn boot_into(&mut self, firmware: u32) {
        let events = self.home.config().with_file_name("events.jsonl");
        let is_finished = || {
            let text = fs::read_to_string(&events).unwrap();
            text.rsplit_once("\"step\":\"").is_some_and(|(_, step)| step.starts_with("installed"))
        };
        until("the installation", || (self.has_image(firmware) && is_finished()).then_some(())).await;
        self.restart().await;
    }

    async fn keep_lot_file(&mut self) {
        fs::create_dir(self.home.config().with_file_name("identity")).unwrap();
        self.edit("state_dir", "identity_dir = \"identity\"\nstate_dir");
        self.restart().await;
    }

    async fn reset(&mut self) {
        self.agent.stop().await.unwrap();
        let state = self.home.config().with_file_name("state");
        fs::remove_dir_all(&state).unwrap();
        fs::create_dir(&state).unwrap();
        ops_present::dirs::close_dir(&state).unwrap();
        self.agent = run(&self.home).await;
    }
}

struct Operator {
    staged: TemporaryStage,
    update_key: String,
}

impl Operator {
    async fn with_terminals(programs: &Programs) -> (Self, Vec<Terminal>) {
        let mut staged = tests::staged_on(1, programs, 3).await;
        let keys = muster_json(staged.dir.path(), &["keys", "create", "--update-key", "--dir", "safe"]);
        let update_key = keys["public_key"].as_str().unwrap().to_owned();
        let mut terminals = Vec::new();
        for (home, mut agent) in std::mem::take(&mut staged.stage.agents) {
            agent.stop().await.unwrap();
            terminals.push(Terminal::start(home, &update_key).await);
        }
        (Operator { staged, update_key }, terminals)
    }

    #[track_caller]
    fn run(&self, line: &str) -> Value {
        let words = line.split_whitespace().chain(["--context", "context.json"]);
        muster_json(self.staged.dir.path(), &Vec::from_iter(words))
    }

    /// Starts a rollout for the whole SKU, of an image that has this lot file.
    fn roll_out(&self, firmware: u32, lot_file: &Path, plan: &str) -> String {
        let image = format!(
            "s|^firmware = .*|firmware = {firmware}|\ns|^lot_firmware_file = .*|lot_firmware_file = \"{}\"|\n",
            lot_file.display()
        );
        fs::write(self.staged.dir.path().join("image"), &image).unwrap();
        let url = serve(image.into_bytes()).url;
        self.run(&format!(
            "rollout sign --key safe/update.key --artifact image --firmware {firmware} --sku STB-7 --kind raw \
             --url {url} --out {firmware}.offer"
        ));
        let done = self.run(&format!(
            "rollout create {firmware}.offer --public-key safe/update.pub --reason test {plan}"
        ));
        done["rollout"].as_str().unwrap().to_owned()
    }

    fn lot_file(&self) -> PathBuf {
        self.staged.stage.burned.firmware.clone()
    }

    fn choose_canary(&self, terminal: &Terminal) {
        self.run(&format!("rollout group lab --add {}", terminal.home.device));
    }

    async fn sees(&self, rollout: &str, what: &str, fits: impl Fn(&Value) -> bool) -> Value {
        until(what, || Some(self.run(&format!("rollout status {rollout}"))).filter(&fits)).await
    }

    fn status_text(&self, rollout: &str) -> String {
        let words = ["rollout", "status", rollout, "--context", "context.json"];
        crate::support::muster(self.staged.dir.path(), &words).stdout
    }

    fn progress_of(&self, rollout: &str, terminal: &Terminal) -> Value {
        let all = self.run(&format!("rollout status {rollout} --devices"));
        let device = terminal.home.device.to_string();
        all["devices"].as_array().unwrap().iter().find(|it| it["device"] == device).unwrap().clone()
    }

    /// Sells a terminal of a new lot for each agent. Returns them and the lot's file.
    async fn sell_lot<const N: usize>(&self, agents: [&Path; N]) -> ([Terminal; N], PathBuf) {
        let (stage, dir) = (&self.staged.stage, self.staged.dir.path().join("later"));
        let lot = burn_lot(&dir, &stage.public, N as u32, drop).unwrap();
        import(&stage.cluster.api, &lot).await.unwrap();
        let codes = issue_codes(&stage.cluster.api, &dir, N as u32).await.unwrap();
        let mut terminals = Vec::new();
        for ((burned, code), agent) in lot.terminals.iter().zip(codes).zip(agents) {
            let plan = AgentPlan {
                binary: agent.into(),
                firmware: lot.firmware.clone(),
                ..stage.agent_plan.clone()
            };
            let home = AgentHome::set_up(&plan, burned, &stage.users[GATE]).unwrap();
            let terminal = Terminal::start(home, &self.update_key).await;
            terminal.home.activate(&code).await.unwrap();
            terminals.push(terminal);
        }
        (terminals.try_into().ok().unwrap(), lot.firmware)
    }
}

fn with_released_agent() -> Programs {
    Programs { agent: released().expect("MUSTER_RELEASED is set").agent, ..tests::programs() }
}

async fn a_fallback_stops_the_rollout(programs: &Programs) {
    let (operator, mut terminals) = Operator::with_terminals(programs).await;
    operator.choose_canary(&terminals[0]);
    let rollout =
        operator.roll_out(2, &operator.lot_file(), "--first-group lab --first-for 15s --phase 1000:0h");
    let canary = &mut terminals[0];
    canary.boot_into(2).await;
    operator.sees(&rollout, "a success", |it| it["installed"] == 1).await;
    canary.edit("\nfirmware = 2", "\nfirmware = 1");
    canary.restart().await;

    let view = operator.sees(&rollout, "the end of the phase", |it| it["awaits_results"] == true).await;
    assert_eq!((&view["phase"], &view["offered"], &view["installed"]), (&json!(0), &json!(1), &json!(0)));
    operator.sees(&rollout, "the failure", |it| it["failed"] == json!({ "NOT_BOOTED": 1 })).await;
    operator.run(&format!("rollout retry {rollout} --reason test"));
    canary.boot_into(2).await;
    operator
        .sees(&rollout, "the second success", |it| it["installed"] == 1 && it["failed"] == json!({}))
        .await;
}

#[tokio::test]
async fn a_canary_that_falls_back_is_a_failure_and_is_retried() {
    a_fallback_stops_the_rollout(&tests::programs()).await;
}

#[tokio::test]
#[ignore = "needs MUSTER_RELEASED: ./ops/test released"]
async fn a_fallback_made_by_the_released_agent_is_a_failure() {
    a_fallback_stops_the_rollout(&with_released_agent()).await;
}

async fn a_later_lot_keeps_or_regains_its_identity(programs: &Programs) {
    let (operator, mut terminals) = Operator::with_terminals(&tests::programs()).await;
    terminals.truncate(1);
    terminals[0].keep_lot_file().await;
    let rollout = operator.roll_out(2, &operator.lot_file(), "--phase 1000:0h");
    let ([mut exposed, mut safe], own_file) =
        operator.sell_lot([&programs.agent, &tests::programs().agent]).await;
    safe.keep_lot_file().await;
    // Nothing shows yet that the image's agent looks for that file.
    assert_eq!(operator.progress_of(&rollout, &safe)["obstacle"], "held_back");
    terminals[0].boot_into(2).await;
    safe.boot_into(2).await;
    safe.reset().await;
    assert!(safe.home.boot_check().await.unwrap().0);
    let view = operator.sees(&rollout, "two successes", |it| it["installed"] == 2).await;

    let progress = operator.progress_of(&rollout, &exposed);
    let lot = progress["lot"].as_str().unwrap();
    assert_eq!((&progress["state"], &progress["obstacle"]), (&json!("waiting"), &json!("held_back")));
    assert_eq!(view["obstacles"]["held_back"], json!({ lot: 1 }));
    assert!(exposed.has_image(1));

    // The operator is wrong about the image.
    operator.run(&format!("rollout resume {rollout} --include {lot} --reason test"));
    exposed.boot_into(2).await;
    exposed.reset().await;
    let view = operator.sees(&rollout, "the lost identity", |it| it["obstacles"]["identity_lost"] == 1).await;
    assert_ne!(view["complete"], true);
    assert_eq!(operator.progress_of(&rollout, &exposed)["obstacle"], "identity_lost");

    drop((safe, terminals));
    let repair = operator.roll_out(3, &own_file, "--phase 1000:0h");
    assert_eq!(operator.progress_of(&repair, &exposed)["obstacle"], "identity_lost");
    exposed.boot_into(3).await;
    let device = format!("device show {}", exposed.home.device);
    until("the repair", || (operator.run(&device)["summary"]["firmware"] == 3).then_some(())).await;
    assert_eq!(operator.run(&device)["summary"]["legitimacy"], "legitimate");
    assert_eq!(operator.run(&format!("rollout status {repair}"))["failed"], json!({}));
}

#[tokio::test]
async fn an_image_takes_no_identity_from_a_later_lot_and_a_lost_one_is_repaired() {
    a_later_lot_keeps_or_regains_its_identity(&tests::programs()).await;
}

#[tokio::test]
#[ignore = "needs MUSTER_RELEASED: ./ops/test released"]
async fn an_update_made_by_the_released_agent_is_held_back_for_a_later_lot() {
    a_later_lot_keeps_or_regains_its_identity(&with_released_agent()).await;
}

/// The terminals are switched on in turns, so that no two of them are heard together.
async fn a_good_image_completes_with_nights(programs: &Programs) {
    let (operator, mut terminals) = Operator::with_terminals(programs).await;
    terminals[..2].iter().for_each(|terminal| operator.choose_canary(terminal));
    let rollout =
        operator.roll_out(2, &operator.lot_file(), "--first-group lab --first-for 2s --phase 1000:0h");
    for canary in &mut terminals[..2] {
        canary.boot_into(2).await;
        canary.agent.stop().await.unwrap();
    }
    let mut turn = 0;
    while !terminals[2].has_image(2) {
        assert!(turn < 20, "{}", operator.run(&format!("rollout status {rollout}")));
        let canary = &mut terminals[turn % 2];
        canary.agent = run(&canary.home).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        canary.agent.stop().await.unwrap();
        turn += 1;
    }
    terminals[2].boot_into(2).await;
    let view = operator.sees(&rollout, "completion", |it| it["complete"] == true).await;
    assert_eq!((&view["failed"], &view["stalled"]), (&json!({}), &Value::Null));
}

#[tokio::test]
async fn a_good_image_completes_although_terminals_are_switched_off() {
    a_good_image_completes_with_nights(&tests::programs()).await;
}

#[tokio::test]
#[ignore = "needs MUSTER_RELEASED: ./ops/test released"]
async fn updates_made_by_the_released_agent_complete_although_terminals_are_switched_off() {
    a_good_image_completes_with_nights(&with_released_agent()).await;
}

#[tokio::test]
async fn the_canary_phase_waits_for_a_canary_that_is_switched_off() {
    let (operator, mut terminals) = Operator::with_terminals(&tests::programs()).await;
    terminals.iter().for_each(|terminal| operator.choose_canary(terminal));
    terminals[0].agent.stop().await.unwrap();
    let rollout =
        operator.roll_out(2, &operator.lot_file(), "--first-group lab --first-for 1s --phase 1000:0h");
    for canary in &mut terminals[1..] {
        canary.boot_into(2).await;
    }
    operator.sees(&rollout, "two successes", |it| it["installed"] == 2).await;
    // Long enough for the two to prove the version.
    tokio::time::sleep(Duration::from_secs(8)).await;
    let (view, absent) = (operator.run(&format!("rollout status {rollout}")), terminals[0].home.device);
    assert_eq!((&view["phase"], &view["obstacles"]["waiting_canary_ids"]), (&json!(0), &json!([absent])));
    assert!(operator.status_text(&rollout).contains(&absent.to_string()));

    terminals[0].agent = run(&terminals[0].home).await;
    terminals[0].boot_into(2).await;
    assert_eq!(operator.sees(&rollout, "completion", |it| it["complete"] == true).await["phase"], 1);
}

#[tokio::test]
async fn a_rollout_is_complete_only_after_its_canary_phase_and_stays_so_at_night() {
    let (operator, mut terminals) = Operator::with_terminals(&tests::programs()).await;
    terminals.iter().for_each(|terminal| operator.choose_canary(terminal));
    let rollout =
        operator.roll_out(2, &operator.lot_file(), "--first-group lab --first-for 1h --phase 1000:0h");
    let later = burn_lot(&operator.staged.dir.path().join("later"), &operator.staged.stage.public, 1, drop);
    import(&operator.staged.stage.cluster.api, &later.unwrap()).await.unwrap();
    for canary in &mut terminals {
        canary.boot_into(2).await;
    }
    assert_eq!(operator.sees(&rollout, "all canaries", |it| it["installed"] == 3).await["complete"], false);
    operator.run(&format!("rollout push {rollout} --reason test"));
    for terminal in &mut terminals {
        terminal.agent.stop().await.unwrap();
    }
    assert_eq!(operator.sees(&rollout, "night", |it| it["obstacles"]["silent"] == 3).await["complete"], true);
    let text = operator.status_text(&rollout);
    assert!(text.contains("complete") && !text.contains("held back"), "{text}");
}

#[tokio::test]
async fn a_scheduled_rollout_starts_early_with_its_canary_and_old_stock_installs_two_versions() {
    let (mut operator, mut terminals) = Operator::with_terminals(&tests::programs()).await;
    add_tokens(&mut operator.staged.stage.cluster, &[("kim", "jobs = [\"operator\"]")]).await.unwrap();
    let mut console =
        TeamConsole::lay_out(&operator.staged.stage.cluster, operator.staged.dir.path()).unwrap();
    console.start("").await.unwrap();
    operator.choose_canary(&terminals[0]);
    let last = operator.roll_out(3, &operator.lot_file(), "--requires 2 --phase 1000:0h");
    let tomorrow = ops_present::times::now().plus_millis(86_400_000);
    let plan = format!("--start {tomorrow} --first-group lab --first-for 1h --phase 1000:0h");
    let first = operator.roll_out(2, &operator.lot_file(), &plan);
    operator.sees(&last, "old stock", |it| it["obstacles"]["below_required"] == 3).await;
    assert_eq!(operator.run(&format!("rollout status {first}"))["scheduled"], true);
    let page = console.logged_in("kim").await.unwrap().get(&format!("/rollouts/{first}")).await.unwrap().text;
    assert!(page.contains(">scheduled<") && !page.contains(">running<"), "{page}");

    let started = operator.run(&format!("rollout push {first} --reason test"));
    assert_eq!((&started["update"]["phase"], &started["update"]["scheduled"]), (&json!(0), &Value::Null));
    terminals[0].boot_into(2).await;
    assert_eq!(operator.sees(&first, "the canary", |it| it["installed"] == 1).await["offered"], 1);

    operator.run(&format!("rollout push {first} --reason test"));
    for firmware in [2, 3] {
        terminals[1].boot_into(firmware).await;
    }
    operator.sees(&last, "the second version", |it| it["installed"] == 1).await;
    assert_eq!(operator.run(&format!("rollout status {first}"))["standing"], "running");
}
