//! The disaster drill: scheduled backups under load, one of them damaged, the loss of every node, and docs/operate/recovery.md.
//!
//! | variable | meaning |
//! |---|---|
//! | `MUSTER_DRILL_SEED` | chooses the node that is backed up, the damage, and the time of the disaster |
//! | `MUSTER_DRILL_TERMINALS` | the size of the fleet; each terminal sends a heartbeat a second |
//! | `MUSTER_DRILL_HEARTBEATS` | so many heartbeats are in the log before the first backup |
//! | `MUSTER_BACKUP_REMOTE` | the off-site store; a local folder without it |

use super::replace::keep_essential_files;
use super::{flip_bit, runbook};
use crate::released::programs::Cluster;
use crate::shell::Shell;
use events::ids::{GATE, NodeId};
use nodes_api::Status;
use nodes_client::Api;
use nodes_client::context::Context;
use ops_demo::agents::{AgentHome, ReportedEvent, RunningAgent};
use ops_demo::cluster::sales::{import, issue_codes};
use ops_demo::cluster::{evidence, members, sources};
use ops_demo::dev::stage::AGENTS;
use ops_demo::fleet::task::{FleetPlan, Login, SimulatedFleet};
use ops_demo::programs::Programs;
use ops_demo::service::{AuthorizerProcess, Identity, Player, Site};
use ops_demo::{factory, wait};
use ops_simulation::Chance;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_mins(2);

fn number(name: &str, default: u64) -> u64 {
    std::env::var(format!("MUSTER_DRILL_{name}")).map_or(default, |text| text.parse().unwrap())
}

/// A terminal that is activated only after the last backup.
struct Newcomer {
    home: AgentHome,
    agent: RunningAgent,
    code: String,
}

struct Drill {
    // Declared first, so that the new nodes stop before their directory is deleted.
    shell: Shell,
    authorizer: AuthorizerProcess,
    cluster: Cluster,
    programs: Programs,
    chance: Chance,
    /// The acknowledged operator commands, with their reasons and log indices.
    orders: Vec<(String, u64)>,
}

impl Drill {
    async fn start(mut shell: Shell) -> Self {
        let programs = tests::programs();
        let staged = tests::staged_with(&programs, number("TERMINALS", 12).try_into().unwrap()).await;
        let mut cluster = Cluster { staged, ordered: Vec::new() };
        cluster.shorten_history(&programs).await;
        let dir = cluster.dir().to_owned();
        for (home, agent) in &mut cluster.staged.stage.agents {
            agent.stop().await.unwrap();
            home.enable_license_socket(&dir.join(format!("{}.sock", home.device))).unwrap();
            *agent = home.run().unwrap();
        }
        let context = dir.join("edge/context.json");
        fs::create_dir(dir.join("edge")).unwrap();
        // The authorizer has its own copy of its token, which survives the disaster.
        let issued = Context::load(Some(&cluster.staged.stage.cluster.authorizer_context())).unwrap();
        fs::copy(issued.token.as_ref().unwrap(), dir.join("edge/token")).unwrap();
        Context { token: Some("token".into()), ..issued }.save(&context).unwrap();
        let authorizer =
            AuthorizerProcess::start(&programs.muster, &context, &dir.join("edge"), "").await.unwrap();
        shell.run(&format!(
            "cd '{}'
            export MUSTER_BACKUP_REMOTE=${{MUSTER_BACKUP_REMOTE:-$PWD/off-site}} RCLONE_CONFIG=/dev/null",
            dir.display()
        ));
        Drill {
            shell,
            authorizer,
            cluster,
            programs,
            chance: Chance::new(number("SEED", 1)),
            orders: Vec::new(),
        }
    }

    fn order(&mut self) {
        let (device, reason) =
            (self.cluster.staged.stage.devices().last().unwrap(), format!("drill-{}.", self.orders.len()));
        let done = self.cluster.json(&format!("device notify {device} --reason {reason}"));
        self.orders.push((reason, done["index"].as_u64().unwrap_or_else(|| panic!("{done}"))));
    }

    /// Provisions terminals of a new lot in the folder `name`, imports them, issues their codes, and switches them on.
    async fn deliver(&self, name: &str, count: u32) -> Vec<Newcomer> {
        let (stage, dir) = (&self.cluster.staged.stage, self.cluster.dir().join(name));
        let lot = factory::burn(&dir, &stage.public, count, &|_| {}).await.unwrap();
        import(&stage.cluster.api, &lot).await.unwrap();
        fs::write(dir.join("manifest-1.bin"), provisioning::manifest::text(1, &lot.manifests[0])).unwrap();
        let codes = issue_codes(&stage.cluster.api, &dir, count).await.unwrap();
        let plan = ops_demo::agents::AgentPlan { firmware: lot.firmware.clone(), ..stage.agent_plan.clone() };
        let switch_on = |(terminal, code)| {
            let home = AgentHome::set_up(&plan, terminal, &stage.users[GATE]).unwrap();
            home.enable_license_socket(&self.socket(&home)).unwrap();
            Newcomer { agent: home.run().unwrap(), home, code }
        };
        lot.terminals.iter().zip(codes).map(switch_on).collect()
    }

    fn socket(&self, home: &AgentHome) -> PathBuf {
        self.cluster.dir().join(format!("{}.sock", home.device))
    }

    fn player(&self, identity: Identity, number: usize) -> Player {
        let address = [198, 18 + (number / 256) as u8, number as u8, 1];
        Site::new(&self.authorizer.url()).unwrap().player(identity, address.into())
    }

    /// Takes and uploads backups as the timer does, and damages one. Returns how many orders were confirmed before the last.
    async fn back_up(&mut self) -> usize {
        let node = 1 + self.chance.index(3) as NodeId;
        self.cluster.purge().await;
        self.cluster.remove_old_segments(node, &self.programs).await;
        let unit =
            fs::read_to_string(tests::root().join("ops/deploy/systemd/muster-backup.service")).unwrap();
        let options = unit.split("MUSTER_BACKUP_OPTIONS=").nth(1).unwrap().split('"').next().unwrap();
        let command = format!(
            "muster backup create --config cluster/nodes/{node}/node.toml --to local {options} --json --upload '{}' 2>>upload.log || \
             {{ cat upload.log; false; }}",
            tests::root().join("ops/deploy/backup/upload-rclone").display()
        );
        let (damaged, mut confirmed) = (self.chance.index(3), 0);
        for round in 0..4 {
            confirmed = self.orders.len();
            self.order();
            self.cluster.staged.stage.cluster.settle().await.unwrap();
            let began = Instant::now();
            let report: Value = serde_json::from_str(&self.shell.run(&command)).unwrap();
            eprintln!(
                "drill: backup and upload of {} bytes, {} new: {:?}",
                report["bytes"],
                report["copied_bytes"],
                began.elapsed()
            );
            let file = "archive/segment-0000000000000001.log";
            if round == damaged {
                let backup = self.cluster.dir().join(report["backup"].as_str().unwrap());
                flip_bit(&backup.join(file), self.chance.index(1 << 20));
                // A backup of over 64 MB verifies only a part of its files.
                if report["bytes"].as_u64() > Some(64 << 20) {
                    self.cluster.assert_refused(
                        &format!(
                            "backup restore --check --config cluster/nodes/{node}/node.toml --from local"
                        ),
                        5,
                        file,
                    );
                }
            }
            assert_eq!(report["replaced"], if round == damaged + 1 { json!([file]) } else { json!([]) });
        }
        // The disaster interrupts the fifth upload.
        self.shell.run(&format!(
            r#"slot=$MUSTER_BACKUP_REMOTE/node-{node}/a; rclone deletefile "$slot/backup.json"; echo x | rclone rcat "$slot/SHA256SUMS""#
        ));
        confirmed
    }

    /// Makes changes that the disaster will lose: all terminals get new sessions, and the new terminals are activated.
    async fn go_on(&mut self, newcomers: &mut [Newcomer]) -> Vec<ops_demo::fleet::Acknowledgement> {
        let stage = &mut self.cluster.staged.stage;
        let heartbeats = stage.crowd.stop().await.unwrap();
        // With blank flash, each terminal re-keys.
        stage.crowd = SimulatedFleet::start(FleetPlan {
            nats_url: stage.nats.url(),
            login: Login::Source(&stage.users[sources::FLEET], sources::FLEET_TOKEN),
            cluster: &stage.public,
            firmware: &stage.burned.lot_firmware,
            terminals: &stage.burned.terminals[AGENTS..],
            codes: &[],
            flash: None,
        })
        .unwrap();
        let is_heard = |event: &ReportedEvent| matches!(event, ReportedEvent::Acknowledged { .. });
        for _ in 0..2 {
            let (home, agent) = &mut stage.agents[0];
            agent.stop().await.unwrap();
            let before = home.events().unwrap().len();
            *agent = home.run().unwrap();
            let is_back = || Ok(home.events()?.iter().skip(before).any(is_heard));
            wait::until("the rebooted terminal is heard", PATIENCE, is_back).await.unwrap();
        }
        for Newcomer { home, agent, code } in newcomers {
            home.activate(code).await.unwrap();
            agent.wait_for_event("is heard", is_heard).await.unwrap();
        }
        let all = (stage.burned.terminals.len() - AGENTS) as u64;
        wait::until("the fleet has re-keyed", PATIENCE, || Ok(stage.crowd.counters().rekeys >= all))
            .await
            .unwrap();
        (0..=self.chance.index(5)).for_each(|_| self.order());
        heartbeats
    }

    fn destroy_nodes(&mut self) {
        (1..=3).for_each(|node| self.cluster.staged.stage.cluster.kill(node).unwrap());
        self.shell.run("rm -r local");
        keep_essential_files(&self.cluster.dir().join("cluster"));
    }

    /// Returns the last index that the restore promised to keep.
    fn follow_runbook(&mut self) -> u64 {
        let variables = "remote=$MUSTER_BACKUP_REMOTE hosts='127.0.0.4 127.0.0.5 127.0.0.6'";
        let output = runbook::follow(&mut self.shell, variables, true);
        self.shell.run(
            "jq --slurpfile new $MUSTER_CONTEXT '.apis = $new[0].apis' edge/context.json >edge/new.json
            mv edge/{new,context}.json",
        );
        let kept = output.split("kept:    entries 0 to ").nth(1).unwrap_or_else(|| panic!("{output}"));
        kept.split(';').next().unwrap().parse().unwrap()
    }

    fn json(&mut self, command: &str) -> Value {
        serde_json::from_str(&self.shell.run(&format!("muster {command} --json"))).unwrap()
    }
}

async fn assert_all_play(players: &mut [Player]) {
    for player in players {
        let mut last = String::new();
        let plays = wait::answer("a player plays", PATIENCE, async || {
            last = match player.renew().await {
                Ok(reply) if reply.is_ok() => player.get("/check").await?.to_string(),
                other => format!("{other:?}"),
            };
            Ok((last == "200").then_some(()))
        });
        assert!(plays.await.is_ok(), "the player at {} gets {last}", player.address);
    }
}

/// Waits until status shows these counts of terminals: returned, not returned, and waiting for the code.
async fn wait_for_fleet(api: &Api, expected: [u64; 3]) {
    let mut last = None;
    let counted = wait::answer("the fleet returns", PATIENCE, async || {
        let status: Status = api.get("/v1/status").await?;
        last = status.restore.map(|it| [it.returned, it.not_returned, it.awaiting_code]);
        Ok((last == Some(expected)).then_some(()))
    });
    assert!(counted.await.is_ok(), "status shows {last:?}, not {expected:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_runbook_brings_back_the_data_and_the_fleet_from_one_off_site_copy() {
    let history = number("HEARTBEATS", 0);
    let mut shell = Shell::with_time_limit(280 + history / 100);
    if !shell.run("type rclone jq >/dev/null || echo missing").is_empty() {
        testkit::skip("rclone or jq is missing, so the runbook was not tested (Debian: rclone jq)");
        return;
    }
    let mut drill = Drill::start(shell).await;
    let revoked = drill.cluster.staged.stage.agents[2].0.clone();
    let mut newcomers = drill.deliver("early", 2).await;
    let thief = newcomers.remove(0);
    let mut revoked_player = [drill.player(Identity::Agent(drill.socket(&revoked)), 0)];
    assert_all_play(&mut revoked_player).await;
    drill.cluster.json(&format!("device revoke {} --yes --reason drill", revoked.device));
    while drill.cluster.staged.stage.crowd.counters().heartbeats_acknowledged < history {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let confirmed_before_backup = drill.back_up().await;
    newcomers.extend(drill.deliver("recent", 1).await);
    let heartbeats = drill.go_on(&mut newcomers).await;

    let stage = &drill.cluster.staged.stage;
    let homes = stage.agents[..2].iter().map(|(home, _)| home).chain(newcomers.iter().map(|it| &it.home));
    let simulated =
        (0..stage.burned.terminals.len() - AGENTS).map(|at| Identity::Simulated(stage.crowd.socket(at)));
    let identities = homes.map(|home| Identity::Agent(drill.socket(home))).chain(simulated);
    let mut players: Vec<_> =
        identities.zip(1..).map(|(identity, number)| drill.player(identity, number)).collect();
    let (fleet, used_code) =
        (stage.burned.terminals.len() as u64, stage.codes[drill.chance.index(stage.codes.len())].clone());
    assert_all_play(&mut players).await;
    drill.destroy_nodes();
    assert_all_play(&mut players).await;

    let began = Instant::now();
    let kept = drill.follow_runbook();
    drill.authorizer.restart().await.unwrap();
    let new = drill.cluster.dir().join("cluster");
    let api = Api::of(&Context::load(Some(&new.join("context.json"))).unwrap()).unwrap();
    // The revoked terminal is not expected back.
    wait_for_fleet(&api, [fleet - 1, 0, 2]).await;
    eprintln!(
        "drill: {kept} entries with {} heartbeats; all terminals are back after {:?}",
        heartbeats.len(),
        began.elapsed()
    );
    assert_all_play(&mut players).await;
    assert_eq!(revoked_player[0].get_without_renewal("/check").await.unwrap().to_string(), "403 revoked");

    assert!(format!("{:#}", thief.home.activate(&used_code).await.unwrap_err()).contains("code"));
    assert_eq!(drill.json("device list --activation-lost").as_array().unwrap().len(), 2);
    for Newcomer { home, code, .. } in &newcomers {
        let explained = drill.shell.run(&format!("muster device explain {}", home.device));
        let doctor =
            drill.shell.run(&format!("muster-agent --config '{}' doctor || true", home.config().display()));
        assert!(explained.contains("restored") && doctor.contains("ACTIVATION_LOST"), "{explained}{doctor}");
        home.activate(code).await.unwrap();
    }
    wait_for_fleet(&api, [fleet + 1, 0, 0]).await;
    assert_all_play(&mut players).await;
    assert_eq!(drill.json("flag list"), json!([]));
    assert_eq!(
        drill.json(&format!("device show {}", thief.home.device))["summary"]["legitimacy"],
        "provisioned"
    );

    let operations = drill.json("operation list").to_string();
    for (at, (reason, index)) in drill.orders.iter().enumerate() {
        assert_eq!(
            operations.matches(reason).count(),
            usize::from(*index <= kept),
            "{reason} at {index}, kept {kept}"
        );
        assert!(
            *index <= kept || at >= confirmed_before_backup,
            "{reason} was confirmed before the last backup"
        );
    }
    assert!(drill.orders.last().unwrap().1 > kept);
    let data = [4, 5, 6].map(|node| (node, new.join(format!("nodes/{node}/data")))).to_vec();
    let logs = evidence::read(members::settle(&api, 3).await.unwrap(), data, &new.join("keyring.json"))
        .await
        .unwrap();
    let names: BTreeSet<_> = heartbeats.iter().filter(|it| it.index <= kept).map(|it| it.name).collect();
    assert!(names.len() > 100 && logs.found_in_every_log(&names) == names.len());
    assert!(
        logs.logs
            .iter()
            .all(|log| log.committed_twice == 0 && log.digest_at_end == logs.logs[0].digest_at_end)
    );
    drill.shell.run("muster log verify --data cluster/nodes/5/data --data cluster/nodes/5/archive/node-5");
}
