use super::*;

const CLONE: &str = "[policy.clone]\nwhen = { flag = \"clone\" }\n";

fn refused(text: &str) -> (usize, String) {
    let error = read(text).expect_err(text);
    (error.line, error.what)
}

#[test]
fn the_shipped_policies_are_valid_and_never_revoke_automatically() {
    let policies = read(SHIPPED).unwrap();
    let clone = policies.iter().find(|policy| policy.name == "clone").unwrap();
    let kinds: Vec<_> = clone.ladder.iter().map(|rung| rung.kind).collect();
    assert_eq!(kinds, [OperationKind::Challenge, OperationKind::Restrict, OperationKind::Revoke]);
    for rung in policies.iter().flat_map(|policy| &policy.ladder) {
        assert!(rung.kind != OperationKind::Revoke || rung.approvals == 2);
        assert!(!rung.takes() || rung.lasts_ms > 0, "each ends");
    }
}

#[test]
fn a_repeated_step_doubles_up_to_its_maximum() {
    let text = format!("{CLONE}ladder = [{{ restrict = \"24h\", again = \"double\", most = \"3d\" }}]");
    let rung = read(&text).unwrap().remove(0).ladder.remove(0);
    let days = [0, 1, 2, 3, 200].map(|repeats| rung.lasts_at(repeats) / 86_400_000);
    assert_eq!(days, [1, 2, 3, 3, 3]);
    assert_eq!((rung.longest(), rung.grows_after(1), rung.grows_after(2)), (2, true, false));
}

#[test]
fn an_error_names_its_line_and_the_allowed_values() {
    let (line, what) = refused(&format!("\n{CLONE}ladder = [\n  {{ restrct = \"24h\" }},\n]"));
    assert_eq!(line, 5);
    assert!(
        what.contains("notify, challenge, throttle, restrict, suspend_license, ban_source, revoke"),
        "{what}"
    );
    for (step, says) in [
        ("{ restrict = 24 }", "a time from 1 minute to a year"),
        ("{ restrict = 24 }", "got 24; add a unit, as in \"24m\", \"24h\" or \"24d\""),
        ("{ restrict = \"1M\" }", "a month is \"30d\""),
        ("{ restrict = \"soon\" }", "such as \"15m\""),
        ("{ restrict = \"3years\" }", "to a year"),
        (
            "{ restrict = \"24h\", within = \"1h\" }",
            "allowed fields: restrict, on_repeat, max_duration, approvals",
        ),
        ("{ restrict = \"24h\", throttle = \"1h\" }", "got `throttle` and `restrict`: make two steps"),
        ("{ restrict = \"24h\", aproval = 1 }", "did you mean `approvals`"),
        ("{ restrict = \"24h\", most = \"2d\" }", "on_repeat = \"double\""),
        ("{ restrict = \"24h\", approvals = 3 }", "1 or 2"),
        ("{ restrict = \"24h\", again = \"triple\" }", "\"double\""),
        ("{ restrict = \"24h\", again = true }", "`on_repeat` must be \"double\""),
        ("{ restrict = \"24h\", again = \"double\", most = \"1h\" }", "shorter than the step itself: \"1h\""),
        ("{ restrict = \"24h\", approvals = \"two\" }", "1 or 2"),
        ("{ revoke = \"now\" }", "revoke = \"ask\""),
        ("{ revoke = true }", "write revoke = \"ask\"; got true"),
        ("{ challenge = [\"password\"] }", "otp, hardware, signature, code"),
        ("{ challenge = [\"hardwear\"] }", "did you mean `hardware`"),
        ("{ notify = false }", "To skip the step"),
        ("{ challenge = [] }", "selects nothing"),
        ("{ throttle = \"1d\", interval = \"1h\" }", "from 1 minute to 15 minutes, because"),
        ("{ throttle = \"5m\", interval = \"10m\" }", "from 1 minute to 5 minutes"),
        ("{ notify = \"ops\" }", "true or false"),
        ("7", "a table"),
    ] {
        let (line, what) = refused(&format!("{CLONE}ladder = [{step}]"));
        assert!(line == 3 && what.contains(says), "{step}: line {line}: {what}");
    }
    assert_eq!(refused("[policy.clone]\nwhen = 3\nladder = []").0, 2);
    let (line, what) = refused("\n[policy.clone]\nladder = []");
    assert!(line == 2 && what.starts_with("[policy.clone] lacks `when`, such as when = {"), "{what}");
    let (line, what) = refused("[policy.clone]\nwhen = { flag = [\"clone\", \"clon\"] }\nladder = []");
    assert!(line == 2 && what.contains("did you mean `clone`"), "{what}");
    assert!(refused("[policies.clone]").1.contains("begins with [policy.NAME]"));
    assert!(refused(CLONE).1.contains("lacks `steps`, such as steps = ["));
    assert!(refused("a = ").1.contains("invalid TOML"));
    assert!(refused("[scenario.x]").1.contains("[policy.NAME]"));
    assert!(refused(&format!("{CLONE}step = []\nladder = []")).1.contains("when, steps, quiet, simulate"));
}

#[test]
fn a_text_that_was_adopted_stays_readable_beyond_later_limits() {
    let text = format!("{CLONE}ladder = [{{ throttle = \"1d\", interval = \"366d\" }}]");
    assert!(read(&text).is_err());
    assert_eq!(read_adopted(&text).unwrap()[0].ladder[0].interval_ms, u32::MAX);
    assert!(read_adopted(&text.replace("throttle", "throtle")).is_err());
}

#[test]
fn an_empty_selection_selects_nothing_and_all_is_an_explicit_keyword() {
    let ladder = "ladder = [{ notify = true }]";
    for when in ["{}", "{ flag = [] }", "{ flag = \"clone\", lot = [] }"] {
        let (line, what) = refused(&format!("[policy.p]\nwhen = {when}\n{ladder}"));
        assert!(line == 2 && what.contains("selects nothing"), "{when}: {what}");
    }
    let all = read(&format!("[policy.p]\nwhen = {{ flag = \"all\" }}\n{ladder}")).unwrap();
    assert_eq!(all[0].flags.len(), FlagKind::ALL.len());
    let (_, what) = refused("[policy.p]\nwhen = { flag = \"all\" }\nladder = [{ restrict = \"1h\" }]");
    assert!(what.contains("matches everything"), "{what}");
}

#[test]
fn conflicting_policies_are_rejected_unless_one_is_simulated() {
    let one = format!("{CLONE}ladder = [{{ restrict = \"24h\" }}]\n");
    let other = "[policy.other]\nwhen = { flag = [\"tamper\", \"clone\"] }\nladder = [{ notify = true }]\n";
    let (line, what) = refused(&format!("{one}{other}"));
    assert!(line == 4 && what.contains("[policy.clone] and [policy.other] contradict"), "{line}: {what}");
    assert_eq!(read(&format!("{one}{other}simulate = true\n")).unwrap().len(), 2);
    let of_lot = |name: &str, lot: &LotId| {
        format!(
            "[policy.{name}]\nwhen = {{ flag = \"clone\", lot = \"{lot}\" }}\nladder = [{{ notify = true }}]\n"
        )
    };
    let (a, b) = (LotId::from_bytes([1; 4]), LotId::from_bytes([2; 4]));
    assert_eq!(read(&[of_lot("a", &a), of_lot("b", &b)].concat()).unwrap().len(), 2);
    assert!(refused(&[of_lot("a", &a), of_lot("b", &a)].concat()).1.contains("contradict"));
    for ladder in [
        "[{ restrict = \"24h\" }, { restrict = \"1h\" }]",
        "[{ revoke = \"ask\" }, { notify = true }]",
        "[{ notify = true }, { restrict = \"1h\" }, { notify = true }]",
    ] {
        assert_eq!(refused(&format!("{CLONE}ladder = {ladder}")).0, 3, "{ladder}");
    }
    let steps = "[\n  { restrict = \"24h\" },\n  { restrict = \"1h\" },\n]";
    assert_eq!(refused(&format!("{CLONE}ladder = {steps}")).0, 5, "the step that contradicts");
}

#[test]
fn a_policy_for_one_rule_coexists_with_the_policy_for_its_flag_kind() {
    let general = "[policy.factory]\nwhen = { flag = \"simulator\" }\nladder = [{ notify = true }]\n";
    let own = |name: &str| {
        format!(
            "[policy.{name}]\nwhen = {{ scenario = \"card-farm\" }}\nladder = [{{ restrict = \"1h\" }}]\n"
        )
    };
    let policies = read(&[general, &own("own")].concat()).unwrap();
    let answer = |rule: Option<&str>| {
        let rule = rule.map(str::to_owned);
        let finding =
            Finding { kind: FlagKind::Simulator, lot: None, rule, reports_only: false, has_own_flags: false };
        answering(&policies, &finding).map(|policy| policy.name.clone()).collect::<Vec<_>>()
    };
    assert_eq!(answer(Some("card-farm")), ["own"]);
    assert_eq!(
        (answer(Some("simulator-forks")), answer(None)),
        (vec!["factory".to_owned()], vec!["factory".to_owned()])
    );
    assert!(refused(&[own("own"), own("other")].concat()).1.contains("contradict each other"));
    let (line, what) = refused(&own("own").replace("card-farm", "Card farm"));
    assert!(line == 2 && what.contains("a rule's name"), "{what}");
}

#[test]
fn an_oversized_file_is_rejected_at_the_line_that_exceeds_the_limit() {
    let of = |count: usize| {
        let one = |at| {
            format!("[policy.p{at}]\nwhen = {{ scenario = \"s{at}\" }}\nladder = [{{ notify = true }}]\n")
        };
        (0..count).map(one).collect::<String>()
    };
    assert_eq!(read(&of(POLICIES_MAX)).unwrap().len(), POLICIES_MAX);
    let (line, what) = refused(&of(POLICIES_MAX + 3));
    assert!(line == 3 * POLICIES_MAX + 1 && what.contains("[policy.p64]"), "{line}: {what}");
    let (line, what) = refused(&of(10_000));
    assert!(line > 1 && what.contains("more than the 65536"), "{line}: {what}");
}

#[test]
fn a_notification_mentions_a_next_step_only_if_there_is_one() {
    let steps = |ladder: &str| {
        let policies = read(&format!("{CLONE}ladder = [{ladder}]\n")).unwrap();
        policies[0].describe_steps().collect::<Vec<_>>()
    };
    assert_eq!(steps("{ notify = true }"), ["notify"]);
    assert_eq!(
        steps("{ notify = true, wait = \"10m\" }, { restrict = \"1h\" }"),
        ["notify; the next step follows after 10 minutes if the flag is still open", "restrict for 1 hour"]
    );
}
