//! Errors in rule and test case files: each is reported with its line, the value found, and the allowed values.

use events::ids::DeviceId;
use projector::RuleError;
use projector::rule::limits::RELEASED_RULES_MAX;
use projector::rule::{RuleSet, cases, shipped};

const GOOD: &str = "[scenario.a]\non = \"replayed\"\ngroup_by = \"source\"\ncapacity = 3\nleak_every = \"1h\"\nraises = \"replay\"\n";

#[track_caller]
fn is_said(error: &RuleError, line: usize, says: &[&str]) {
    assert_eq!(error.line, line, "{error}");
    assert!(says.iter().all(|part| error.what.contains(part)), "{error}");
}

#[track_caller]
fn refused(text: &str, line: usize, says: &[&str]) {
    is_said(&RuleSet::read(text).unwrap_err(), line, says);
}

/// The valid rule with one line replaced.
fn with(from: &str, to: &str) -> String {
    assert!(GOOD.contains(from), "{from}");
    GOOD.replace(from, to)
}

#[test]
fn an_ambiguous_duration_is_rejected_in_a_new_text_and_keeps_its_meaning_in_a_log() {
    const MONTH_AND_A_DAY: u64 = 2_716_416_000;
    let rule = with("1h", "1M 1d");
    refused(&rule, 5, &["`leak_every`", "1min for minutes, or 1months"]);
    let adopted = RuleSet::read_adopted(&rule).unwrap();
    assert_eq!(adopted.get("a").unwrap().leak_every_millis, MONTH_AND_A_DAY);
    let policy = "[policy.p]\nwhen = { flag = \"clone\" }\nladder = [{ restrict = \"1M 1d\" }]";
    is_said(&projector::policy::read(policy).unwrap_err(), 3, &["`restrict`", "is ambiguous"]);
    assert_eq!(projector::policy::read_adopted(policy).unwrap()[0].ladder[0].lasts_ms, MONTH_AND_A_DAY);
}

#[test]
fn a_field_that_is_missing_is_named_with_an_example() {
    for (field, example) in [
        ("on", "on = \"code_refused\""),
        ("group_by", "group_by = \"source\""),
        ("capacity", "capacity = 5"),
        ("leak_every", "leak_every = \"2h\""),
    ] {
        let without: String =
            GOOD.lines().filter(|line| !line.starts_with(field)).map(|l| format!("{l}\n")).collect();
        refused(&without, 1, &["[rule.a] lacks", example]);
    }
}

#[test]
fn a_misspelled_word_is_rejected_with_a_suggestion() {
    for (from, to, line, meant) in [
        ("capacity", "capactiy", 4, "did you mean `capacity`"),
        ("leak_every", "leakEvery", 5, "did you mean `leak_every`"),
        ("\"replayed\"", "\"replay\"", 2, "did you mean `replayed`"),
        ("\"source\"", "\"sorce\"", 3, "did you mean `source`"),
        ("\"replay\"", "\"Replay\"", 6, "did you mean `replay`"),
        ("\"replay\"", "\"replay\"\nstatus = \"stabel\"", 7, "did you mean `stable`"),
        ("\"replay\"", "\"replay\"\nwhere = { regoin = \"eu\" }", 7, "did you mean `region`"),
    ] {
        refused(&with(from, to), line, &[meant]);
    }
    refused(&with("scenario.a", "scenario.Shop_7"), 1, &["a-z", "got `Shop_7`", "[rule.shop-7]"]);
}

#[test]
fn a_type_error_shows_the_actual_value() {
    for (from, to, line, says) in [
        ("\"replayed\"", "7", 2, ["`on` must be one of activated", "got 7"]),
        ("\"source\"", "[\"source\"]", 3, ["`group_by` must be one of source, region", "got [\"source\"]"]),
        ("capacity = 3", "capacity = \"3\"", 4, ["a whole number from 0 to 1000000", "got \"3\""]),
        ("capacity = 3", "capacity = 3.5", 4, ["a whole number", "got 3.5"]),
        (
            "\"1h\"",
            "60",
            5,
            ["such as \"90s\", \"15m\", \"2h\"", "got 60; add a unit, as in \"60s\", \"60m\""],
        ),
        ("\"1h\"", "\"60\"", 5, ["a time in quotes", "\"60m\""]),
        ("\"1h\"", "true", 5, ["a time in quotes", "got true"]),
        ("\"replay\"", "true", 6, ["`raises` must be one of replay", "got true"]),
        ("\"replay\"", "\"replay\"\nsays = 5", 7, ["in quotes", "got 5"]),
        ("\"replay\"", "\"replay\"\nversion = \"two\"", 7, ["a whole number", "got \"two\""]),
        (
            "\"replay\"",
            "\"replay\"\nhonest = \"a test\"",
            7,
            ["a list of texts, such as [", "got \"a test\""],
        ),
        ("\"replay\"", "\"replay\"\nwhere = \"eu\"", 7, ["a table, such as { source", "got \"eu\""]),
        ("\"replay\"", "\"replay\"\nwhere = { source = 1.5 }", 7, ["a value or a list of values", "got 1.5"]),
    ] {
        refused(&with(from, to), line, &says);
    }
}

#[test]
fn an_out_of_range_error_shows_the_range() {
    refused(&with("capacity = 3", "capacity = -1"), 4, &["0 to 1000000", "got -1"]);
    refused(&with("capacity = 3", "capacity = 9_999_999"), 4, &["0 to 1000000"]);
    refused(&with("capacity = 3", "capacity = 257\ndistinct = \"region\""), 5, &["has only one region"]);
    let of_region = with("\"source\"", "\"region\"");
    refused(
        &of_region.replace("capacity = 3", "distinct = \"source\"\ncapacity = 257"),
        5,
        &["0 to 256 (with `distinct`)"],
    );
    refused(&with("1h", "soon"), 5, &["\"2h\"", "soon"]);
    refused(&with("1h", "1ms"), 5, &["1s", "366d"]);
    refused(&with("1h", "2years"), 5, &["366d"]);
    refused(&with("1h", "1M"), 5, &["minutes are \"1m\", a month is \"30d\""]);
}

#[test]
fn a_contradictory_or_empty_selection_is_rejected() {
    refused(&with("\"replay\"", "\"clone\""), 6, &["only protocol checks", "simulator"]);
    refused(&with("capacity = 3", "capacity = 3\ndistinct = \"source\""), 5, &["only one source"]);
    refused(&with("= \"source\"", "= \"device\""), 3, &["no field `device`", "source, region"]);
    refused(&format!("{GOOD}where = {{}}"), 7, &["selects nothing"]);
    refused(&format!("{GOOD}except = {{}}"), 7, &["`except` selects nothing"]);
    refused(&format!("{GOOD}where = {{ source = [] }}"), 7, &["selects nothing"]);
    refused(&format!("{GOOD}where = {{ source = \"\" }}"), 7, &["a value"]);
    refused(&format!("{GOOD}where = {{ source = \"Shop 7\" }}"), 7, &["a-z", "got \"Shop 7\""]);
    refused(&format!("{GOOD}says = \"{{device}} did it\""), 7, &["{source}", "{count}", "got `{device}"]);
    let reused = with("\"replayed\"", "\"code_reused\"") + "where = { reason = \"wrong_board\" }\n";
    refused(&reused, 7, &["one of used, void, not_now"]);
    let all = with("\"replayed\"", "\"resumed\"").replace("capacity = 3", "capacity = 0");
    refused(&all, 4, &["matches everything"]);
}

#[test]
fn a_duplicate_or_misplaced_entry_is_rejected_with_its_line() {
    refused(&with("capacity = 3", "capacity = 3\ncapacity = 4"), 5, &["`capacity` is defined twice"]);
    refused(&format!("{GOOD}{GOOD}"), 7, &["`a` is defined twice"]);
    refused(&format!("{GOOD}descripton = 1"), 7, &["field of a rule", "did you mean `description`"]);
    refused(&format!("{GOOD}[rules.b]\n"), 7, &["`rules` is unknown here", "[rule.NAME]"]);
    refused(&with("[scenario.a]\n", ""), 1, &["`on` is outside of a rule", "[rule.NAME]"]);
    refused(&with("[scenario.a]", "[scenario]"), 2, &["`on` is in a rule without a name"]);
    refused(&with("[scenario.a]", "[[scenario]]"), 1, &["with a name and single brackets"]);
    refused(&with("capacity = 3", "capacity 3"), 4, &["invalid TOML", "`capacity 3`"]);
    refused(&with("capacity = 3", "capacity =\u{a0}3"), 4, &["U+00A0"]);
    refused(&with("\"replay\"", "replay"), 6, &["needs quotes", "\"replay\""]);
}

#[test]
fn all_invalid_rules_are_reported_together_in_line_order() {
    let text =
        with("capacity = 3", "capacity = -3") + &with("scenario.a", "scenario.b").replace("1h", "soon");
    let error = RuleSet::read(&text).unwrap_err();
    assert_eq!(error.lines().map(|(line, _)| line).collect::<Vec<_>>(), [4, 11], "{error}");
    assert!(error.to_string().starts_with("line 4: `capacity`") && error.to_string().contains("; line 11: "));
}

#[test]
fn all_errors_of_one_rule_are_reported_together() {
    let text = "[scenario.a]\non = \"replayed\"\ngroup_by = \"sorce\"\ncapacity = \"3\"\nleak_every = 60\n\
                raises = \"clone\"\ncolour = \"red\"\nstatus = \"ready\"\n";
    let error = RuleSet::read(text).unwrap_err();
    assert_eq!(error.lines().map(|(line, _)| line).collect::<Vec<_>>(), [3, 4, 5, 6, 7, 8], "{error}");
    let misspelled = RuleSet::read(&with("capacity", "capactiy")).unwrap_err();
    assert_eq!(misspelled.lines().count(), 1, "it is not told as missing, too: {misspelled}");
    let empty = RuleSet::read("[scenario.a]\n").unwrap_err();
    assert_eq!(empty.lines().count(), 4, "all that it needs: {empty}");
    refused(&format!("{GOOD}where = {{ source = \"eu.shop-*\" }}"), 7, &["wildcards are not supported"]);
    let of_reseller = with("\"replayed\"", "\"activated\"") + "where = { reseller = [\"a\", \"corner*\"] }\n";
    refused(&of_reseller, 7, &["wildcards are not supported", "got \"corner*\""]);
}

#[test]
fn a_rule_in_the_format_of_another_program_is_rejected_with_the_expected_header() {
    for text in ["title: Odd activation\nlevel: high\n", "- rule: odd\n", "<rule id=\"7\">\n"] {
        refused(text, 1, &["invalid TOML", "a rule begins with [rule.NAME]"]);
    }
    refused(&with("scenario.a", "scenario.Shop 7"), 1, &["a name may contain only a-z, 0-9 and `-`"]);
}

#[test]
fn a_rule_can_name_each_terminal_of_a_stolen_pallet() {
    let pallet = |terminals: u32| {
        let id = |number: u32| DeviceId::from_bytes(std::array::from_fn(|at| number.to_be_bytes()[at % 4]));
        let ids: Vec<_> = (0..terminals).map(|number| format!("\"{}\"", id(number))).collect();
        with("\"replayed\"", "\"activated\"").replace("\"source\"", "\"device\"").replace("= 3", "= 0")
            + &format!("where = {{ device = [{}] }}\n", ids.join(", "))
    };
    assert_eq!(RuleSet::read(&pallet(1_000)).unwrap().len(), 1);
    refused(&pallet(1_001), 7, &["`device` has at most 1000 values; got 1001"]);
}

#[test]
fn too_many_rules_are_refused_at_the_first_one_too_many() {
    let of = |count: usize| {
        (0..count).map(|at| with("scenario.a", &format!("scenario.s{at}"))).collect::<String>()
    };
    assert_eq!(RuleSet::read(&of(RELEASED_RULES_MAX)).unwrap().len(), RELEASED_RULES_MAX);
    let line = RELEASED_RULES_MAX * GOOD.lines().count() + 1;
    refused(&of(10_000), line, &["at most 64 rules", "[rule.s64]", "there are 10000"]);
    refused(&of(129).replace("raises", "#"), 128 * GOOD.lines().count() + 1, &["[rule.s128]"]);
    let honest = format!("honest = [{}]\n", vec![format!("\"{}\"", "x".repeat(199)); 4].join(", "));
    let wordy: String =
        (0..RELEASED_RULES_MAX).map(|at| with("scenario.a", &format!("scenario.s{at}")) + &honest).collect();
    let error = RuleSet::read(&wordy).unwrap_err();
    assert!(error.line > 1 && error.what.contains("at most 49152 are allowed"), "{error}");
}

#[test]
fn a_name_defined_in_two_files_is_reported_with_the_other_file() {
    let files = [("one.toml", GOOD), ("two.toml", &format!("\n{GOOD}"))];
    let (file, error) = RuleSet::read_all(&files).unwrap_err();
    assert_eq!(file, 1);
    is_said(&error, 2, &["[rule.a] is also in one.toml"]);
}

#[test]
fn a_rule_that_counts_its_own_flags_is_rejected_with_its_line_and_the_cycle() {
    let on_flag = |name: &str, kind: &str, raises: &str| {
        format!(
            "[scenario.{name}]\non = \"flag\"\nwhere = {{ kind = \"{kind}\" }}\ngroup_by = \"lot\"\ncapacity = 1\n\
             leak_every = \"1d\"\nraises = \"{raises}\"\n"
        )
    };
    assert!(RuleSet::read(&on_flag("a", "tamper", "lot_leak")).is_ok());
    refused(
        &format!("{GOOD}{}", on_flag("b", "tamper", "tamper")),
        7,
        &["[rule.b] raises itself", "`where`"],
    );
    let both = on_flag("a", "tamper", "lot_leak") + &on_flag("b", "lot_leak", "tamper");
    refused(&both, 1, &["[rule.a] raises itself", "counted by [rule.b], whose `tamper` flags"]);
    let all = on_flag("a", "tamper", "lot_leak").replace("where", "except");
    refused(&all, 1, &["[rule.a] raises itself"]);
    assert!(RuleSet::read(&all.replace("\"tamper\"", "\"lot_leak\"")).is_ok(), "its own kind is left out");
}

#[test]
fn invalid_test_cases_are_reported_with_cause_and_location() {
    let case =
        |signal: &str| format!("[[case]]\nname = \"a\"\nraises = \"replay\"\nsignals = [{{ {signal} }}]\n");
    let wrong = |text: &str, line: usize, says: &str| is_said(&cases::read(text).unwrap_err(), line, &[says]);
    wrong(&case("signal = \"replay\""), 4, "did you mean `replayed`");
    wrong(&case("signal = \"replayed\", device = \"a\""), 4, "it has source, region");
    wrong(&case("signal = \"replayed\", every = \"soon\""), 4, "\"90s\"");
    wrong(&case("signal = \"silent\", directed = \"yes\""), 4, "true or false");
    wrong(&case("signal = \"replayed\"").replace("\"replay\"", "\"nothin\""), 3, "did you mean `nothing`");
    wrong("[[case]]\nnme = \"a\"", 2, "did you mean `name`");
    wrong("[[case]]\nname = \"a\"\nraises = \"replay\"\n", 1, "lacks `signals`, such as signals = [{");
    wrong("[case.a]\nname = \"a\"", 1, "each case begins with [[case]]");
    wrong(
        &case("signal = \"replayed\", times = \"12\""),
        4,
        "a whole number from 0 to 1000000, without quotes",
    );
    wrong(&case("signal = \"replayed\", source = [\"eu.a\"]"), 4, "a single value");
    let both = case("signal = \"replay\"").replace("\"replay\"\ns", "\"nothin\"\ns");
    assert_eq!(cases::read(&both).unwrap_err().lines().count(), 2, "all at once");
    let run = |text: &str| cases::read(text).unwrap()[0].run(&shipped()).unwrap();
    let one = run(&case("signal = \"replayed\", source = \"eu.a\""));
    assert!(
        !one.passed && one.why.contains("counted 1 of 1 signals; its highest bucket level was 1,"),
        "{}",
        one.why
    );
    let nobody = run(&case("signal = \"replayed\", times = 9_999"));
    assert!(
        nobody.why.contains("counted none of 9999 signals: it counts `replayed` with `source`"),
        "{}",
        nobody.why
    );
    let many = case("signal = \"replayed\", source = \"eu.a\", times = 999");
    assert!(run(&many).passed);
    assert!(run(&many.replace("raises", "scenario = \"replay\"\nraises")).passed);
    assert!(
        !run(&many.replace("raises", "scenario = \"forgery\"\nraises")).passed,
        "another scenario raised it"
    );
}

/// A rule about what terminals do every day.
fn everyday(on: &str, group_by: &str, capacity: u32, leak_every: &str, more: &str) -> String {
    format!(
        "[scenario.a]\non = \"{on}\"\ngroup_by = \"{group_by}\"\ncapacity = {capacity}\nleak_every = \"{leak_every}\"\n\
         raises = \"simulator\"\n{more}\n"
    )
}

#[test]
fn a_rule_that_every_legitimate_terminal_triggers_is_rejected_with_the_field_to_change() {
    for (text, line, says) in [
        (everyday("resumed", "device", 1, "366d", ""), 5, "switched on twice a day is flagged on day 1."),
        (everyday("resumed", "device", 20, "1d", ""), 5, "flagged on day 2"),
        (
            everyday("silent", "device", 5, "13h", "where = { directed = false }"),
            5,
            "every legitimate terminal",
        ),
        (everyday("heard_again", "device", 0, "1h", "where = { minutes = \">60\" }"), 4, "flagged on day 1."),
        (everyday("resumed", "device", 0, "1h", "where = { boot_count = \">0\" }"), 4, "flagged on day 1."),
        (
            everyday("resumed", "lot", 3, "1h", "distinct = \"device\""),
            4,
            "flags every lot: one with 10 legitimate",
        ),
    ] {
        refused(&text, line, &["[rule.a] flags every", says, "`where`"]);
        let in_force = RuleSet::read_adopted(&text).unwrap();
        assert_eq!(RuleSet::read_beside(&text, &in_force), Ok(in_force), "what is in force may stay");
    }
}

#[test]
fn a_rule_limited_to_some_terminals_or_to_rare_signals_is_accepted() {
    for text in [
        everyday("resumed", "device", 20, "1h", ""),
        everyday("resumed", "device", 0, "1d", "where = { firmware = \"<7\" }"),
        everyday("resumed", "device", 1, "366d", "where = { lot = \"lot_g40r40g\" }"),
        everyday("resumed", "device", 0, "1d", "where = { region = \"us\" }"),
        everyday("resumed", "address", 9, "1d", "distinct = \"device\""),
        everyday("resumed", "reseller", 1, "366d", "distinct = \"region\""),
        everyday("heard_again", "device", 0, "1d", "where = { minutes = \">20000\" }"),
        everyday("rekeyed", "device", 2, "10d", ""),
    ] {
        assert!(RuleSet::read(&text).is_ok(), "{:?}", RuleSet::read(&text));
    }
}

#[test]
fn a_rule_that_can_never_match_is_rejected() {
    let source = "where = { source = [\"eu.a\", \"eu.b\"] }\n";
    refused(
        &format!("{GOOD}{source}except = {{ source = [\"eu.b\", \"eu.a\"] }}"),
        8,
        &["counts nothing", "each `source`"],
    );
    refused(&format!("{GOOD}{source}except = {{ region = \"eu\" }}"), 7, &["counts nothing"]);
    refused(&format!("{GOOD}where = {{ source = \"eu.a\", region = \"us\" }}"), 7, &["counts nothing"]);
    assert!(RuleSet::read(&format!("{GOOD}{source}except = {{ source = \"eu.a\" }}")).is_ok());
    let silent = |more: &str| everyday("heard_again", "device", 0, "1d", more);
    refused(&silent("where = { minutes = \"<0\" }"), 7, &["each `minutes`"]);
    refused(&silent("where = { minutes = \">99\" }\nexcept = { minutes = \">50\" }"), 8, &["each `minutes`"]);
    assert!(
        RuleSet::read(&silent("where = { minutes = \">999\" }\nexcept = { minutes = \">5000\" }")).is_ok()
    );
    refused(
        &silent("where = { minutes = [\">60\", \"<120\"] }"),
        7,
        &["matches every value of `minutes`", "except = { minutes = \">119\" }"],
    );
    assert!(RuleSet::read(&silent("where = { minutes = [\">9999\", \"<2\"] }")).is_ok(), "a gap is left out");
    let disobeyed = |capacity| everyday("disobeyed", "device", capacity, "1d", "distinct = \"operation\"");
    refused(&disobeyed(10), 4, &["only 10 different values of `operation`"]);
    assert!(RuleSet::read(&disobeyed(9)).is_ok());
}

#[test]
fn the_hour_24_is_refused_in_a_new_rule_and_still_read_in_an_adopted_one() {
    let text = with("replayed", "code_refused") + "where = { hour = [22, 23, 24, 1] }\n";
    RuleSet::read_adopted(&text).unwrap();
    refused(&text, 7, &["the hour after midnight is 0"]);
}
