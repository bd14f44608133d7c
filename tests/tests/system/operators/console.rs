//! The console, as a browser reaches it through `ssh -L` with another port.

use super::link::Link;
use super::{Operator, text};
use ops_demo::children::{Child, spawn_with_output};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use tests::wait::block_until;

pub(super) struct Browser {
    tunnel: Link,
    cookie: String,
    _console: Child,
}

pub(super) fn between<'a>(text: &'a str, before: &str, after: char) -> &'a str {
    let (_, rest) = text.split_once(before).unwrap_or_else(|| panic!("no {before} in {text}"));
    rest.split(after).next().unwrap()
}

impl Browser {
    pub(super) async fn behind_a_forwarded_port(who: &Operator) -> Browser {
        let (mut command, output) =
            (Command::new(tests::muster()), PathBuf::from(format!("{}.console", who.context)));
        command.args(["console", "--json", "--context", &who.context]);
        let console = spawn_with_output("console", command, &output, &output.with_extension("log")).unwrap();
        let said = || serde_json::from_slice::<serde_json::Value>(&std::fs::read(&output).unwrap());
        block_until("the console", || said().is_ok());
        let address = text(&said().unwrap()["address"]);
        let tunnel = Link::to(between(&address, "http://", '/').to_owned()).await;
        let mut browser = Browser { tunnel, cookie: String::new(), _console: console };
        assert!(browser.get("/").starts_with("HTTP/1.1 401"));
        assert!(browser.get("/console.css").starts_with("HTTP/1.1 200"), "the error page needs it");
        let entered = browser.get(&format!("/enter?{}", between(&address, "?", ' ')));
        browser.cookie = between(&entered, "set-cookie: ", ';').to_owned();
        browser
    }

    /// The whole answer, with its head.
    pub(super) fn send(&self, method: &str, path: &str, form: &str) -> String {
        let (host, cookie, length) = (self.tunnel.address, &self.cookie, form.len());
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {host}\r\nOrigin: http://{host}\r\nCookie: {cookie}\r\nConnection: close\r\n\
             Content-Length: {length}\r\n\r\n{form}"
        );
        let (mut stream, mut answer) = (TcpStream::connect(host).unwrap(), String::new());
        stream.write_all(request.as_bytes()).unwrap();
        stream.read_to_string(&mut answer).unwrap();
        answer
    }

    pub(super) fn get(&self, path: &str) -> String {
        self.send("GET", path, "")
    }

    pub(super) fn an_edit_does_not_undo_the_rules_of_another(&self, other: &Operator) {
        let edited = other.run("rule show").stdout.replace("rule.his", "rule.edited");
        let form = |page: &str| {
            let since = between(page, "name=\"since\" value=\"", '"');
            let fields = [("text", edited.as_str()), ("since", since), ("reason", "tried")];
            form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish()
        };
        let old = form(&self.get("/scenarios"));
        other.json(&format!("rule add {} --skip-tests", other.rule_file("meanwhile")));
        let answer = self.send("POST", "/act/scenarios", &old);
        assert!(answer.starts_with("HTTP/1.1 307") && answer.contains("location: /scenarios"), "{answer}");
        assert!(other.run("rule show").stdout.contains("[rule.meanwhile]"));

        let page = self.send("POST", "/scenarios", &old);
        assert!(page.contains("you overwrite that change") && page.contains("[rule.edited]"), "{page}");
        assert!(page.contains("simulated legitimate terminals"), "{page}");
        self.send("POST", "/act/scenarios", &form(&page));
        assert!(other.run("rule show").stdout.contains("[rule.edited]"), "now the person wants it");
    }
}
