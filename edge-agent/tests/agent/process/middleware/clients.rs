//! The Rust client and the C library behind one interface, so that both pass the same cases.

use edge_agent::license::client::{Client, ClientError};
use edge_agent::license::wire::Nonce;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_mins(1);
const LIBRARY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/c");

/// The fields of an answer, or `error`. Those that are false, zero or empty are left out.
pub type Fields = BTreeMap<String, String>;

#[derive(Clone, Copy, Debug)]
pub enum Language {
    Rust,
    C,
}

pub struct Middleware {
    pub socket: PathBuf,
    pub time_limit: Duration,
    pub checks_proofs: bool,
    /// None for the Rust client.
    driver: Option<PathBuf>,
}

/// Compiles `main`, a path in this crate, with the C library.
pub fn compile(main: &str, program: &Path, flags: &[&str]) -> Result<(), String> {
    let mut cc = Command::new("cc");
    cc.args(["-std=c99", "-pedantic", "-Wall", "-Wextra", "-Werror", "-I", LIBRARY, "-o"]).arg(program);
    cc.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join(main)).arg(format!("{LIBRARY}/muster.c"));
    let output = cc.args(flags).output().expect("a C compiler, which the build needs too");
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}

impl Middleware {
    pub fn new(language: Language, socket: PathBuf) -> Self {
        let mut middleware = Middleware { socket, time_limit: PATIENCE, checks_proofs: true, driver: None };
        if let Language::C = language {
            let (main, driver) =
                ("tests/agent/process/middleware/driver.c", middleware.socket.with_file_name("driver"));
            if let Err(why) =
                compile(main, &driver, &["-Wl,--wrap=send", "-DMUSTER_WITH_OPENSSL", "-lcrypto"])
            {
                assert!(why.contains("openssl/ecdsa.h"), "{why}");
                compile(main, &driver, &["-Wl,--wrap=send"]).unwrap();
                middleware.checks_proofs = false;
            }
            middleware.driver = Some(driver);
        }
        middleware
    }

    pub fn state(&self) -> Fields {
        self.call(&["state"], |client| client.state())
    }

    /// The C library sends its question only after the other side has closed the connection.
    pub fn late_state(&self) -> Fields {
        self.call(&["late"], |client| client.state())
    }

    pub fn activate(&self, code: &str) -> Fields {
        self.call(&["activate", code], |client| client.activate(code))
    }

    pub fn token(&self, app: &str, nonce: u8) -> Fields {
        let ask = |client: Client<'_>| client.token(&app.parse().unwrap(), Nonce([nonce; 32]));
        self.call(&["token", app, &nonce.to_string()], ask)
    }

    /// Waits until the state has these values, and returns it. An empty value means that the field is not set.
    pub fn until(&self, wanted: &[(&str, &str)]) -> Fields {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let state = self.state();
            if wanted.iter().all(|(name, value)| state.get(*name).map_or("", String::as_str) == *value) {
                return state;
            }
            assert!(Instant::now() < deadline, "waited for {wanted:?}, got {state:?}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn call<T: serde::Serialize>(
        &self,
        arguments: &[&str],
        in_rust: impl FnOnce(Client<'_>) -> Result<T, ClientError>,
    ) -> Fields {
        let mut fields = Fields::new();
        if let Some(driver) = &self.driver {
            let mut command = Command::new(driver);
            command.arg(&self.socket).arg(self.time_limit.as_millis().to_string());
            let output = command.args(arguments).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            let text = String::from_utf8(output.stdout).unwrap();
            let pairs = text.lines().map(|line| line.split_once('=').unwrap());
            fields.extend(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
            assert_eq!(fields.remove("explained").unwrap().is_empty(), fields["error"].is_empty(), "{text}");
        } else {
            match in_rust(Client { socket: &self.socket, time_limit: self.time_limit }) {
                Ok(answer) => flatten("", &serde_json::to_value(answer).unwrap(), &mut fields),
                Err(error) => drop(fields.insert("error".to_owned(), name_of(&error).to_owned())),
            }
        }
        fields.retain(|_, value| !matches!(value.as_str(), "" | "0"));
        assert!(!fields.contains_key("error") || fields.len() == 1, "a failure leaves no values: {fields:?}");
        fields
    }
}

fn flatten(prefix: &str, object: &Value, fields: &mut Fields) {
    for (name, value) in object.as_object().unwrap() {
        let text = match value {
            Value::Object(_) => {
                flatten(&format!("{name}_"), value, fields);
                continue;
            }
            Value::Null => continue,
            Value::Bool(is_set) => u8::from(*is_set).to_string(),
            Value::String(text) => text.clone(),
            Value::Array(items) => items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(","),
            other => other.to_string(),
        };
        fields.insert(format!("{prefix}{name}"), text);
    }
}

fn name_of(error: &ClientError) -> &'static str {
    match error {
        ClientError::Socket { source, .. } if source.kind() == ErrorKind::TimedOut => "TIMEOUT",
        ClientError::Socket { .. } => "NO_AGENT",
        ClientError::Answer(_) => "BAD_ANSWER",
        ClientError::Proof(_) => "BAD_PROOF",
        ClientError::Refused { refused, .. } => refused.as_str(),
        ClientError::Mistyped(_) => "CODE_MISTYPED",
    }
}
