//! Tests that user input is either parsed as intended or rejected, and that the CLI echoes the parsed value.

use crate::support::{CommandOutput, muster, muster_json};
use serde_json::Value;
use std::path::Path;
use tests::wait::until;

/// A person at the command line of one cluster.
struct Person<'a>(&'a Path);

impl Person<'_> {
    /// `~` stands for a blank within an argument.
    fn types(&self, line: &str) -> CommandOutput {
        let words: Vec<_> = line.split(' ').map(|word| word.replace('~', " ")).collect();
        let words: Vec<_> = words.iter().map(String::as_str).chain(["--context", "context.json"]).collect();
        muster(self.0, &words)
    }

    /// Asserts that the command exits with this status, and prints these texts.
    #[track_caller]
    fn sees(&self, line: &str, code: i32, texts: &[&str]) {
        let ran = self.types(line);
        let printed = ran.stdout + &ran.stderr;
        assert!(
            ran.code == code && texts.iter().all(|text| printed.contains(text)),
            "{line}: {}\n{printed}",
            ran.code
        );
    }

    /// The answer of a command that works without a warning.
    #[track_caller]
    fn gets(&self, line: &str) -> Value {
        let ran = self.types(&format!("{line} --json"));
        assert!(ran.code == 0 && !ran.stderr.contains("warning"), "{line}: {}{}", ran.stdout, ran.stderr);
        serde_json::from_str(&ran.stdout).unwrap()
    }
}

#[test]
fn a_usage_error_shows_a_complete_command() {
    let folder = tempfile::tempdir().unwrap();
    for line in ["license extend --days 30", "license pay --days 30", "license pay"] {
        Person(folder.path()).sees(line, 2, &["muster license pay $license --reference"]);
    }
    for (line, example) in [
        ("license create --months 1", "muster license pay $license"),
        ("code issue --license x", "muster license reissue $license"),
        ("plan create family --days 30 --devices 3", "muster license create --reference"),
        ("audit --license x", "muster license statement $license"),
        ("node list", "muster member list"),
        ("rollout start 2.0 --percent 10", "muster rollout sign --key"),
        ("license cancellation --reason x", "muster license cancellation $license"),
    ] {
        Person(folder.path()).sees(line, 2, &[example]);
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn typed_input_is_parsed_as_intended_or_refused() {
    let staged = tests::staged_on(1, &tests::programs(), 4).await;
    let person = Person(staged.dir.path());
    let are_heard = |devices: &Value| devices.as_array().unwrap().iter().all(|one| one["source"].is_string());
    let devices = until("a heartbeat of each", || Some(person.gets("device list")).filter(are_heard)).await;
    let (device, other) = (text(&devices[0]["device"]), text(&devices[1]["device"]));
    let license = person.gets(&format!("license statement --device {device}"));
    let lot = staged.stage.burned.lot.to_string();
    terms(&person, text(&license["license"]));
    names(&person, device, &license);
    short_ids(&person, (device, other), &license, &lot);
    windows(&person, &lot);
    let mut sources =
        devices.as_array().unwrap().iter().map(|device| (text(&device["device"]), text(&device["source"])));
    let (in_shop, shop) = sources.find(|(_, source)| !source.contains("gate")).unwrap();
    bans(&person, in_shop, shop);

    let api = nodes_client::Api::of(
        &nodes_client::context::Context::load(Some(&staged.stage.context_file)).unwrap(),
    )
    .unwrap();
    let path = format!("/v1/devices?legitimacy=Legitimate&source={}", shop.to_uppercase());
    let page: Value = api.get(&path).await.unwrap();
    assert!(page["devices"][0].is_object() && page["warning"].is_null(), "{page}");
    let _: Value = api.get(&format!("/v1/devices/{}", device.to_uppercase())).await.unwrap();
    let ban = serde_json::json!({ "by": "kim", "reason": "test", "for_seconds": "30M" });
    let refused = api.post::<_, Value>(&format!("/v1/sources/{shop}/ban"), &ban).await.unwrap_err();
    assert!(refused.to_string().contains("`30M` is ambiguous"), "{refused}");
    filters(&person, shop);
}

fn terms(person: &Person<'_>, license: &str) {
    let issue = "code issue --count 1 --out";
    person.sees(&format!("{issue} a.csv --for 12m"), 2, &["12min for minutes, or 12months"]);
    person.sees(&format!("{issue} a.csv --for 12w --reseller Büro~Süd"), 0, &["84 days", "3 days"]);
    person.sees(&format!("{issue} b.csv --for 99999d --allow-distant-date"), 0, &["99999 days"]);
    person.sees(
        &format!("license pay {license} --reference a --reason paid --until 12m"),
        2,
        &["is ambiguous"],
    );
    let for_ever = format!("license pay {license} --reference a --reason paid --until 9999-12-31");
    person.sees(&for_ever, 2, &["--allow-distant-date"]);
}

fn names(person: &Person<'_>, device: &str, license: &Value) {
    let _ = person.gets(&format!("device label {device} Büro~Süd"));
    assert_eq!(person.gets("find bu\u{308}ro~SU\u{308}D")["found"][0]["device"]["device"], device);
    person.sees("find Buro~Sud", 5, &["similar", device]);
    let _ = person.gets(&format!("license reference {} Mu\u{308}ller~7", text(&license["license"])));
    assert_eq!(person.gets("license list --reference MÜLLER~7")[0]["license"], license["license"]);
    person.sees("license list --reference Muller~7", 0, &["knows no reference Muller 7 (did you mean"]);
    let reseller = text(&license["reseller"]).to_uppercase();
    assert!(person.gets(&format!("license list --state Active --reseller {reseller}"))[0].is_object());
    let _ = person.gets("rule allow Reseller~bu\u{308}ro~su\u{308}d --for 1h --reason test");
    assert_eq!(person.gets("rule list")["allowed"][0]["about"]["id"], "Büro Süd");
    let _ = person.gets(&format!("rollout group Lab --add {device}"));
    assert_eq!(person.gets("rollout group LAB")["groups"][0]["group"], "lab");
}

fn short_ids(person: &Person<'_>, (device, other): (&str, &str), license: &Value, lot: &str) {
    let (few, many) = (&device[4..9], &device[4..14]);
    person.sees(&format!("device explain {few}"), 0, &[&format!("{device} is legitimate")]);
    person.sees("device show büro~süd", 0, &[device]);
    let (id, batch) = (text(&license["license"]), text(&license["batch"]));
    assert_eq!(person.gets(&format!("license statement {}", &id[4..10]))["license"], id);
    assert!(person.gets(&format!("license list --batch={}", &batch[..9]))[0].is_object());
    assert!(person.gets(&format!("device list --lot {}", &lot[4..9]))[0].is_object());

    for unclear in [few, "Büro~Süd"] {
        person.sees(
            &format!("device revoke {unclear} --reason test"),
            2,
            &["requires an exact match", device],
        );
    }
    // Label one device with a prefix of another device's ID.
    let _ = person.gets(&format!("device label {other} {many}"));
    person.sees(&format!("device revoke {many} --reason test"), 2, &[device, other]);
    assert!(person.gets("device list --legitimacy Revoked")[0].is_null());
    for clear in [&device[..9], &device[4..15]] {
        person.sees(
            &format!("device notify {clear} --for 90m --reason test"),
            0,
            &[device, "1 hour 30 minutes"],
        );
    }
}

fn windows(person: &Person<'_>, lot: &str) {
    muster_json(person.0, &["keys", "create", "--update-key", "--dir", "updates"]);
    let sign =
        "rollout sign --key updates/update.key --artifact context.json --firmware 9 --kind raw --out offer";
    let signed = person.gets(&format!("{sign} --lot {lot} --url https://updates.example/9"));
    let nights = "Monday to Friday from 22:00 to 06:00 of the next day";
    let create = "rollout create offer --public-key updates/update.pub --reason test";
    person.sees(
        &format!("{create} --window mon-fri~22:00-06:00"),
        0,
        &[nights, "1% of the terminals for 1 day"],
    );
    let status = format!("rollout status {}", &text(&signed["rollout"])[4..9]);
    person.sees(&status, 0, &[nights]);
    let window = serde_json::json!([{ "from_minute": 1_320, "until_minute": 360, "days": 31 }]);
    assert_eq!(person.gets(&status)["plan"]["windows"], window);
}

fn filters(person: &Person<'_>, shop: &str) {
    assert!(
        person.gets(&format!("device list --source {} --license ACTIVE", shop.to_uppercase()))[0].is_object()
    );
    assert!(person.gets(&format!("flag list --source {shop} --rule Clone"))[0].is_null(), "good news");
    let meant = format!("did you mean `{shop}`");
    let nobody = events::ids::DeviceId::from_bytes([7; 16]);
    for (line, warning) in [
        (format!("device list --source {shop}x"), meant.as_str()),
        ("device list --region mars".to_owned(), "knows no region mars"),
        ("license list --reseller Büro~Sued".to_owned(), "did you mean `Büro Süd`"),
        ("flag list --rule Zombi".to_owned(), "did you mean `zombie`"),
        ("case list --policy nobody".to_owned(), "knows no policy nobody"),
        (format!("case list --device {nobody}"), "knows no device"),
        (format!("operation list --json --device {nobody}"), "knows no device"),
    ] {
        person.sees(&line, 0, &["warning", warning]);
    }
}

fn bans(person: &Person<'_>, in_shop: &str, shop: &str) {
    let meant = format!("did you mean `{shop}`");
    let (_, name) = shop.split_once('.').unwrap();
    person.sees(
        &format!("source ban {shop} --for 30M --reason test"),
        2,
        &["30min for minutes, or 30months"],
    );
    person.sees(&format!("source ban {shop}x --for 30m --reason test"), 0, &[&meant, "for 30 minutes"]);
    person.sees(
        &format!("source ban mars.{name} --reason test"),
        0,
        &["can have no effect", &meant, "indefinitely"],
    );
    person.sees(&format!("source ban {name} --reason test"), 4, &[&meant]);
    person.sees(&format!("source unban {shop}y --reason test"), 0, &[&format!("did you mean `{shop}x`")]);
    let before = person.gets("source bans");
    person.sees(&format!("source ban {in_shop} --reason test"), 4, &["muster device restrict", shop]);
    assert_eq!(person.gets("source bans"), before);
    let _ = person.gets(&format!("source ban {} --reason test", shop.to_uppercase()));
    let _ = person.gets(&format!("source unban {shop} --reason test"));
}
