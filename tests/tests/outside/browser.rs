//! Headless Chromium, controlled with the DevTools protocol over a pipe. Messages are NUL-terminated JSON documents.

use data_encoding::BASE64;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use tempfile::TempDir;

/// A browser with one page; it ends when this is dropped.
pub(crate) struct Browser {
    process: Child,
    to: ChildStdin,
    from: BufReader<ChildStdout>,
    session: Option<String>,
    last: u64,
    _profile: TempDir,
}

impl Browser {
    pub(crate) fn open() -> Self {
        let profile = tempfile::tempdir().unwrap();
        // The protocol uses file descriptors 3 and 4, so the shell redirects this program's pipes to them.
        let command = "exec \"$0\" \"$@\" 3<&0 4>&1 1>&2";
        let program = std::env::var("MUSTER_CHROMIUM").unwrap_or_else(|_| "chromium".to_owned());
        let mut process = Command::new("sh")
            .args(["-c", command, &program, "--headless=new", "--remote-debugging-pipe", "--no-first-run"])
            // These flags are acceptable because the browser opens only pages that this test serves.
            .args(["--no-sandbox", "--disable-gpu", "--disable-background-networking", "--hide-scrollbars"])
            .args(["--ignore-certificate-errors", "--lang=en-US"])
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let to = process.stdin.take().unwrap();
        let from = BufReader::new(process.stdout.take().unwrap());
        let mut browser = Browser { process, to, from, session: None, last: 0, _profile: profile };
        browser.another_page();
        browser
    }

    /// Opens an empty page and switches to it. Earlier pages stay open.
    pub(crate) fn another_page(&mut self) {
        self.session = None;
        let target = self.call("Target.createTarget", json!({ "url": "about:blank" }))["targetId"].clone();
        let attached = self.call("Target.attachToTarget", json!({ "targetId": target, "flatten": true }));
        self.session = Some(attached["sessionId"].as_str().unwrap().to_owned());
        self.call("Page.enable", json!({}));
        self.size(1_200, 900);
    }

    /// Calls a method and waits for its response, skipping any events that arrive first.
    #[track_caller]
    pub(crate) fn call(&mut self, method: &str, parameters: Value) -> Value {
        let id = self.send(method, parameters);
        loop {
            let mut said = self.next();
            if said["id"] == id {
                assert!(said["error"].is_null(), "{method}: {}", said["error"]);
                return said["result"].take();
            }
        }
    }

    fn send(&mut self, method: &str, parameters: Value) -> u64 {
        self.last += 1;
        let mut message = json!({ "id": self.last, "method": method, "params": parameters });
        if let Some(session) = &self.session {
            message["sessionId"] = session.as_str().into();
        }
        let mut bytes = serde_json::to_vec(&message).unwrap();
        bytes.push(0);
        self.to.write_all(&bytes).unwrap();
        self.last
    }

    fn next(&mut self) -> Value {
        let mut bytes = Vec::new();
        // The console that the browser waits for may run on the same threads.
        tokio::task::block_in_place(|| self.from.read_until(0, &mut bytes)).unwrap();
        assert_eq!(bytes.pop(), Some(0), "the browser ended");
        serde_json::from_slice(&bytes).unwrap()
    }

    /// Calls a method that navigates, and waits until the new page has loaded.
    pub(crate) fn until_loaded(&mut self, method: &str, parameters: Value) {
        self.send(method, parameters);
        loop {
            let said = self.next();
            assert_ne!(said["method"], "Page.downloadWillBegin", "a download instead of a page: {said}");
            if said["method"] == "Page.loadEventFired" {
                return;
            }
        }
    }

    pub(crate) fn go(&mut self, address: &str) {
        self.until_loaded("Page.navigate", json!({ "url": address }));
    }

    /// Clicks the first element that matches `selector`, and waits for the resulting page.
    #[track_caller]
    pub(crate) fn click(&mut self, selector: &str) {
        assert_eq!(
            self.ask(&format!("document.querySelector({selector:?}) !== null")),
            true,
            "no {selector}"
        );
        let expression = format!("document.querySelector({selector:?}).click()");
        self.until_loaded("Runtime.evaluate", json!({ "expression": expression }));
    }

    #[track_caller]
    pub(crate) fn ask(&mut self, expression: &str) -> Value {
        let asked = json!({ "expression": expression, "returnByValue": true, "awaitPromise": true });
        let mut answer = self.call("Runtime.evaluate", asked);
        assert!(answer["exceptionDetails"].is_null(), "{expression}: {}", answer["exceptionDetails"]);
        answer["result"]["value"].take()
    }

    pub(crate) fn text(&mut self) -> String {
        self.ask("document.querySelector('main').innerText").as_str().unwrap().to_owned()
    }

    pub(crate) fn tab(&mut self) {
        self.press("Tab", "", 9);
    }

    /// Presses and releases a key, which types `text`.
    pub(crate) fn press(&mut self, key: &str, text: &str, code: u32) {
        for kind in ["keyDown", "keyUp"] {
            let text = if kind == "keyDown" { text } else { "" };
            let event =
                json!({ "type": kind, "key": key, "code": key, "text": text, "windowsVirtualKeyCode": code });
            self.call("Input.dispatchKeyEvent", event);
        }
    }

    /// Presses Tab until an element that `selector` finds has the focus.
    #[track_caller]
    pub(crate) fn tab_to(&mut self, selector: &str) {
        for _ in 0..200 {
            if self.ask(&format!("document.activeElement.matches({selector:?})")) == true {
                return;
            }
            self.tab();
        }
        panic!("the keyboard does not reach {selector}");
    }

    /// Follows the link or presses the button that `selector` finds, with the keyboard.
    #[track_caller]
    pub(crate) fn follow(&mut self, selector: &str) {
        self.tab_to(selector);
        self.enter();
    }

    /// Focuses a field with the keyboard and replaces its contents. Dates have the form `2027-01-31`.
    #[track_caller]
    pub(crate) fn fill(&mut self, selector: &str, text: &str) {
        self.tab_to(selector);
        let kind = self.ask("document.activeElement.type");
        if kind == "checkbox" {
            self.press(" ", " ", 32);
        } else if kind == "select-one" {
            let options = self.ask("document.activeElement.options.length").as_u64().unwrap();
            for _ in 0..options {
                if self.ask("document.activeElement.value") != text {
                    self.press("ArrowDown", "", 40);
                }
            }
        } else if kind == "date" {
            for digit in [&text[5..7], &text[8..], &text[..4]].concat().chars() {
                self.press(&digit.to_string(), &digit.to_string(), digit.into());
            }
        } else {
            self.ask("document.activeElement.select()");
            self.type_in(text);
        }
        assert_eq!(self.ask("document.activeElement.value"), text);
    }

    /// Sets the browser's size of text, as its settings do.
    pub(crate) fn text_size(&mut self, percent: u32) {
        self.call(
            "Page.setFontSizes",
            json!({ "fontSizes": { "standard": 16 * percent / 100, "fixed": 13 * percent / 100 } }),
        );
    }

    /// Types into the field that has the focus.
    pub(crate) fn type_in(&mut self, text: &str) {
        self.call("Input.insertText", json!({ "text": text }));
    }

    /// Enables or disables JavaScript in pages.
    pub(crate) fn let_scripts_run(&mut self, run: bool) {
        self.call("Emulation.setScriptExecutionDisabled", json!({ "value": !run }));
    }

    /// Chooses a file in a form.
    pub(crate) fn choose_file(&mut self, selector: &str, file: &Path) {
        let document = self.call("DOM.getDocument", json!({}))["root"]["nodeId"].clone();
        let field = self.call("DOM.querySelector", json!({ "nodeId": document, "selector": selector }));
        let chosen = json!({ "files": [file], "nodeId": field["nodeId"] });
        self.call("DOM.setFileInputFiles", chosen);
    }

    /// Types into a field as a user would.
    #[track_caller]
    pub(crate) fn type_into(&mut self, selector: &str, text: &str) {
        assert_eq!(self.ask(&format!("document.querySelector({selector:?})?.focus() === undefined")), true);
        self.call("Input.insertText", json!({ "text": text }));
        assert_eq!(self.ask("document.activeElement.value"), text, "no {selector}");
    }

    /// Sends the form that has the focus.
    pub(crate) fn enter(&mut self) {
        // The browser would not send the form, and no page would load.
        let invalid = self.ask("document.activeElement.form?.querySelector(':invalid')?.outerHTML");
        assert!(invalid.is_null(), "a field is invalid: {invalid}");
        let key = json!({ "type": "keyDown", "key": "Enter", "code": "Enter", "text": "\r", "windowsVirtualKeyCode": 13 });
        self.until_loaded("Input.dispatchKeyEvent", key);
    }

    pub(crate) fn size(&mut self, width: u32, height: u32) {
        let metrics =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600 });
        self.call("Emulation.setDeviceMetricsOverride", metrics);
    }

    pub(crate) fn scheme(&mut self, scheme: &str) {
        let features = json!([{ "name": "prefers-color-scheme", "value": scheme }]);
        self.call("Emulation.setEmulatedMedia", json!({ "features": features }));
    }

    pub(crate) fn photograph(&mut self, file: &Path) {
        let image = self.call("Page.captureScreenshot", json!({ "format": "png" }));
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, BASE64.decode(image["data"].as_str().unwrap().as_bytes()).unwrap()).unwrap();
    }

    /// As [`Browser::photograph`], with the part of the page that is below the window.
    pub(crate) fn photograph_whole_page(&mut self, file: &Path, width: u32, height: u32) {
        // A taller window keeps fixed elements at the edges. Chromium cannot draw much more than this.
        let needed = self.ask("Math.min(document.documentElement.scrollHeight, 16000)").as_u64().unwrap();
        self.size(width, u32::try_from(needed).unwrap());
        self.photograph(file);
        self.size(width, height);
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
