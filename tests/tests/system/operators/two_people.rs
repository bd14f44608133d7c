//! Tests two-person approval of a ban on nearly the whole fleet, first by two operators with personal logins, then by
//! programs.

use super::console::{Browser, between};
use super::{NODES, Operator, text};
use crate::lists::in_a_terminal;
use nodes::config::TokenDigest;
use tests::TemporaryStage;
use tests::wait::block_until;

/// Three terminals log in through the auth callout, and the others share one NATS user.
const DEVICES: u32 = 16;
const SOURCE: &str = "home.fleet";
const SAYS: &str = "13 of 16 terminals lose their service now";

/// Gives these operators personal tokens, and lets each affect ten terminals without a second approver.
async fn people<const N: usize>(staged: &mut TemporaryStage, logins: [(&str, &str); N]) -> [Operator; N] {
    let (cluster, dir) = (&mut staged.stage.cluster, staged.dir.path());
    let token = |name: &str| format!("{name:-<32}");
    for (node, file) in NODES.into_iter().zip(cluster.files.node_configs.clone()) {
        let mut config = std::fs::read_to_string(&file).unwrap().replacen(
            "[api]\n",
            "[api]\nsecond_person_above = 10\n",
            1,
        );
        for (name, job) in logins {
            let digest = TokenDigest::of(&token(name));
            config +=
                &format!("\n[[api.tokens]]\nname = \"{name}\"\njobs = [\"{job}\"]\nsha256 = \"{digest}\"\n");
        }
        std::fs::write(&file, config).unwrap();
        cluster.kill(node).unwrap();
    }
    cluster.launch().await.unwrap();
    logins.map(|(name, _)| {
        let (mut context, file) = (cluster.context.clone(), dir.join(format!("{name}.json")));
        let secret = dir.join(format!("{name}.token"));
        provisioning::files::replace_secret(&secret, token(name).as_bytes()).unwrap();
        context.token = Some(secret);
        context.save(&file).unwrap();
        Operator { dir: dir.to_owned(), context: file.display().to_string() }
    })
}

/// Submits the confirmation form on `page`.
fn answer(browser: &Browser, path: &str, page: &str, typed: &str) -> String {
    let field = |name: &str| between(page, &format!("name=\"{name}\" value=\""), '"');
    browser.send(
        "POST",
        path,
        &format!("asked-form={}&shown={}&number={typed}", field("asked-form"), field("shown")),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fleet_ban_needs_its_count_and_a_second_approver_and_is_undone_from_the_first_screen() {
    let mut staged = tests::staged(DEVICES).await;
    let [kim, ali, sam] =
        people(&mut staged, [("kim", "operator"), ("ali", "operator"), ("sam", "support")]).await;
    let program = Operator { context: staged.stage.context_file.display().to_string(), ..kim.clone() };
    let bans = || program.run("source bans").stdout.matches(SOURCE).count();
    let ban = format!("source ban {SOURCE} --reason flood");

    // A device is associated with a NATS user from its first heartbeat.
    let dry_run = || kim.json(&format!("{ban} --dry-run"));
    block_until("all terminals to be heard", || dry_run()["count"] == 13);
    let tried = dry_run();
    assert_eq!((text(&tried["says"]).as_str(), &tried["needs_second_person"]), (SAYS, &true.into()));
    let unasked = kim.run(&ban);
    let needs_confirmation = format!("this change needs confirmation: {SAYS}");
    assert!(unasked.code == 4 && unasked.stderr.contains(&needs_confirmation), "{}", unasked.stderr);

    let at_kims = Browser::behind_a_forwarded_port(&kim).await;
    let question =
        at_kims.send("POST", "/act/source", &format!("source={SOURCE}&do=ban&reason=%3Cb%3Eflood"));
    assert!(question.contains(SAYS) && question.contains("Request approval"), "{question}");
    assert!(answer(&at_kims, "/act/source", &question, "12").contains("does not match"));
    assert!(!program.run("bulk-change list").stdout.contains(SOURCE));
    let asked = answer(&at_kims, "/act/source", &question, "13");
    let path = between(&asked, "location: ", '\r');
    let id = path.strip_prefix("/large-change/").unwrap();
    assert!(!at_kims.get(path).contains("value=\"confirm\""), "she has no button for her own");
    // The CLI reports a pending change with the status and code of a refusal, but does not call it one.
    let same_ban = format!("source ban {SOURCE} --reason <b>flood --yes");
    let pending = kim.run(&same_ban);
    assert_eq!(pending.code, 4);
    assert!(pending.stderr.starts_with("muster: the change is waiting for a second"), "{}", pending.stderr);
    assert!(pending.stderr.contains(&format!("approval approve change-{id} ")), "{}", pending.stderr);
    assert!(kim.run(&format!("{same_ban} --json")).stdout.contains(r#""code":"DECLINED""#));
    for not_a_second in [&kim, &sam, &program] {
        assert_eq!(not_a_second.run(&format!("approval approve change-{id} --reason ok --yes")).code, 4);
    }
    assert_eq!(
        (ali.run(&format!("approval approve change-{id} --reason ok")).code, bans()),
        (4, 0),
        "he needs the number too"
    );

    let at_alis = Browser::behind_a_forwarded_port(&ali).await;
    let now = at_alis.get("/");
    assert!(now.contains("needs a second approver") && now.contains("&lt;b&gt;flood"), "{now}");
    let question = at_alis.send("POST", path, "do=confirm&reason=seen");
    answer(&at_alis, path, &question, "13");
    assert_eq!(bans(), 1);
    block_until("the first screen to name the ban", || {
        let now = at_kims.get("/");
        now.contains("13 of 16 terminals lost their service")
            && now.contains("_BANNED")
            && !now.contains("heck NATS")
    });
    let device = staged.stage.devices().last().unwrap();
    assert!(kim.run(&format!("device explain {device}")).stdout.contains(&format!("(bulk change {id})")));
    assert!(at_kims.get("/orders").contains("value=\"undo\""));
    at_kims.send("POST", path, "do=undo&reason=wrong");
    assert_eq!(
        (bans(), text(&kim.json(&format!("bulk-change show {id}"))["standing"]).as_str()),
        (0, "undone")
    );

    // An interactive user confirms a list once by typing its size. A program is not prompted, and needs no approver.
    let list: String = staged.stage.devices().skip(4).map(|device| format!("{device}\n")).collect();
    std::fs::write(program.dir.join("list.txt"), list).unwrap();
    let restrict =
        ["device", "restrict", "--list", "list.txt", "--reason", "stolen", "--context", &program.context];
    let (code, shown) = in_a_terminal(&program.dir, &restrict, "y");
    assert!(code == Some(1) && shown.contains("12 of 16 terminals lose their service now"), "{shown}");
    let (code, shown) = in_a_terminal(&program.dir, &restrict, "12");
    assert!(code == Some(0) && shown.contains("restrict issued for 12 devices"), "{shown}");
    assert_eq!((program.run(&ban).code, bans()), (0, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn support_cannot_lift_a_bulk_ban_and_an_exception_says_that_the_ban_stays() {
    let mut staged = tests::staged(30).await;
    let [sam] = people(&mut staged, [("sam", "support")]).await;
    let program = Operator { context: staged.stage.context_file.display().to_string(), ..sam.clone() };
    let ban = format!("source ban {SOURCE} --reason flood");
    block_until("all terminals to be heard", || program.json(&format!("{ban} --dry-run"))["count"] == 27);
    program.json(&ban);
    let allowed = crate::support::muster(
        &program.dir,
        &[
            "--context",
            &program.context,
            "rule",
            "allow",
            &format!("source {SOURCE}"),
            "--for",
            "1h",
            "--reason",
            "shop",
        ],
    );
    assert!(allowed.stderr.contains(&format!("muster source unban {SOURCE}")), "{}", allowed.stderr);
    let unban = format!("source unban {SOURCE} --reason fine");
    let (refused, done) = (sam.run(&unban), program.run(&unban));
    assert!(refused.code == 4 && refused.stderr.contains("27 devices"), "{}", refused.stderr);
    assert!(done.code == 0 && done.stderr.contains("27 terminals"), "{}", done.stderr);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_approval_fails_if_the_cluster_rejects_a_part_of_the_change() {
    let mut staged = tests::staged(DEVICES).await;
    let [kim, ali] = people(&mut staged, [("kim", "operator"), ("ali", "operator")]).await;
    let devices = Vec::from_iter(staged.stage.devices().skip(4).map(|device| device.to_string()));
    std::fs::write(kim.dir.join("list.txt"), devices.join("\n")).unwrap();
    assert_eq!(kim.run("device restrict --list list.txt --reason stolen --yes").code, 4);
    let change = kim.json("bulk-change list")[0]["id"].take();
    ali.json(&format!("device revoke {} --reason stolen --yes", devices[0]));

    let approved = ali.run(&format!("approval approve change-{change} --reason ok --yes --json"));
    let done: serde_json::Value = serde_json::from_str(&approved.stdout).unwrap();
    assert_eq!((approved.code, &done["rejection_reason"]), (4, &"not_applicable".into()), "{done}");
    assert_eq!(kim.json(&format!("device show {}", devices[1]))["summary"]["legitimacy"], "restricted");
}
