//! Viewers behind a CDN that `trusted_proxies` lacks.

use super::{PATIENCE, Protected};
use ops_demo::service::Player;
use ops_demo::wait;
use serde_json::Value;
use std::time::{Duration, Instant};

/// More than a rule needs to raise a flag.
const REPORTS: u64 = 8;
const ABOVE_THE_LIMIT: u8 = 12;
const WITHIN_THE_LIMIT: u8 = 4;

struct Audience {
    site: Protected,
    /// Each with the number of the CDN's networks that its requests pass through.
    viewers: Vec<(Player, u8)>,
    began: Instant,
}

impl Audience {
    /// Reports wait until every viewer has played, so that the first one has all the evidence.
    async fn start(viewers: [(&str, u8); 3]) -> Self {
        let (site, _) = Protected::with_routes("mode = 'shadow'", "").await;
        site.reload("\"1s\"", "\"5m\"");
        let mut audience = Audience { site, viewers: Vec::new(), began: Instant::now() };
        for (agent, (customer, networks)) in viewers.into_iter().enumerate() {
            let site = &audience.site;
            let device = site.device(agent);
            let licenses: Vec<Value> = serde_json::from_str(&site.run("license list --json")).unwrap();
            let license = licenses.iter().find(|it| it["device"] == *device).unwrap()["license"].as_str();
            site.run(&format!("license set {} --customer {customer}", license.unwrap()));
            audience.viewers.push((site.player(agent).await, networks));
        }
        audience.site.reload("'shadow'", "'enforce'");
        audience.site.expect_metric("shadow_mode 0").await;
        audience.play().await;
        audience.site.reload("\"5m\"", "\"5s\"");
        audience.play_for_reports(1).await;
        audience.site.reload("\"5s\"", "\"1s\"");
        audience
    }

    async fn play(&mut self) {
        // A viewer within the limit is at another network in each report.
        let turn = (self.began.elapsed().as_millis() / 700) as u8;
        for (player, networks) in &mut self.viewers {
            let first = turn % *networks;
            let count = if *networks == ABOVE_THE_LIMIT { *networks } else { 1 };
            for network in (first..first + count).map(|it| it % *networks) {
                player.address = [198, 19, 16 * network, 1].into();
                player.get_without_renewal("/check").await.unwrap();
            }
        }
        // Each viewer stays below the default limit of 50 requests a second, or it would be flagged for a flood.
        tokio::time::sleep(Duration::from_millis(300)).await;
    }

    async fn reports_sent(&self) -> u64 {
        let metrics = self.viewers[0].0.get_without_renewal("/metrics").await.unwrap().body;
        let sent =
            |line: &str| line.strip_prefix("muster_authorizer_reports_total{result=\"sent\"} ")?.parse().ok();
        metrics.lines().find_map(sent).unwrap()
    }

    async fn play_for_reports(&mut self, count: u64) {
        let last = self.reports_sent().await + count;
        let are_sent = async || {
            self.play().await;
            Ok((self.reports_sent().await >= last).then_some(()))
        };
        wait::answer("the reports are sent", PATIENCE, are_sent).await.unwrap();
    }

    fn flagged(&self) -> [bool; 3] {
        let flags = self.site.run("flag list --json");
        [0, 1, 2].map(|agent| flags.contains(&self.site.device(agent)))
    }

    fn has_health_issue(&self) -> bool {
        self.site.try_run("status --json").stdout.contains("CLIENT_ADDRESSES_HIDDEN")
    }

    fn logged(&self, kind: &str) -> String {
        let data = self.site.staged.stage.cluster.data_directory(1).unwrap();
        self.site.run(&format!("replay export --data {} --kind {kind}", data.display()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_is_flagged_and_no_home_is_learned_while_a_cdn_hides_the_viewers() {
    let mut audience = Audience::start(["C-1", "C-2", "C-3"].map(|it| (it, ABOVE_THE_LIMIT))).await;
    audience.play_for_reports(REPORTS).await;
    assert!(audience.has_health_issue());
    assert_eq!(audience.flagged(), [false; 3]);

    // One viewer alone would prove nothing.
    audience.viewers.truncate(1);
    audience.play_for_reports(REPORTS).await;
    assert_eq!(audience.flagged(), [false; 3]);
    assert_eq!(audience.logged("ServiceAddressesSeen"), "");

    // A flood does not depend on addresses.
    audience.site.reload("'enforce'", "'enforce'\nlimits.requests = { per_second = 1, burst = 1 }");
    let is_flagged = async || {
        for _ in 0..5 {
            audience.play().await;
        }
        Ok(audience.site.run("flag list --json").contains("service-flood").then_some(()))
    };
    wait::answer("the flood is flagged", PATIENCE, is_flagged).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_viewer_above_the_network_limit_is_not_flagged_if_the_others_show_the_cdn() {
    let viewers = [("C-1", ABOVE_THE_LIMIT), ("C-2", WITHIN_THE_LIMIT), ("C-3", WITHIN_THE_LIMIT)];
    let mut audience = Audience::start(viewers).await;
    audience.play_for_reports(REPORTS).await;
    assert_eq!(audience.flagged(), [false; 3]);
    assert!(audience.has_health_issue());
}

#[tokio::test(flavor = "multi_thread")]
async fn one_customer_who_imitates_a_cdn_is_flagged() {
    let mut audience = Audience::start([("C-1", ABOVE_THE_LIMIT); 3]).await;
    let are_flagged = async || {
        audience.play_for_reports(REPORTS).await;
        Ok((audience.flagged() == [true; 3]).then_some(()))
    };
    wait::answer("all three are flagged", PATIENCE, are_flagged).await.unwrap();
    assert!(audience.has_health_issue());
}
