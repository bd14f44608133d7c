//! Takes screenshots of a console page on a desktop and a phone, in both color schemes, and finds faults in it.

use crate::browser::Browser;
use crate::console::LOW_CONTRAST;
use serde_json::json;
use std::path::Path;

pub(crate) const DESKTOP: (u32, u32) = (1_280, 900);
const PHONE: (u32, u32) = (390, 844);
const TABS_AT_ONCE: u64 = 10;

/// Writes `NAME-WIDTH-SCHEME.png` into `folder`, and returns the faults of the current page.
pub(crate) fn inspect(browser: &mut Browser, folder: &Path, name: &str) -> Vec<String> {
    // A refresh would replace the elements that are being checked.
    browser.ask("document.querySelector('[data-live]')?.removeAttribute('data-live')");
    browser.ask(include_str!("page_checks.js"));
    let mut faults = Vec::new();
    for (width, height) in [DESKTOP, PHONE] {
        browser.size(width, height);
        faults.extend(overflow(browser, width));
        for scheme in ["dark", "light"] {
            browser.scheme(scheme);
            browser.photograph_whole_page(
                &folder.join(format!("{name}-{width}-{scheme}.png")),
                width,
                height,
            );
            faults.extend(found(browser, &format!("low contrast in {scheme}"), LOW_CONTRAST));
        }
    }
    for (width, height) in [PHONE, DESKTOP] {
        browser.size(width, height);
        faults
            .extend(keyboard_faults(browser).into_iter().map(|fault| format!("at {width} pixels, {fault}")));
        faults.extend(overflow(browser, width).map(|fault| format!("with open menus, {fault}")));
    }
    faults.extend(found(browser, "raw backticks", "checks.backticks()"));
    faults.extend(found(browser, "Enter chooses between buttons", "checks.ambiguousForms()"));
    faults.into_iter().map(|fault| format!("{name}: {fault}")).collect()
}

fn overflow(browser: &mut Browser, width: u32) -> Option<String> {
    let needed = browser.ask("document.documentElement.scrollWidth").as_u64().unwrap();
    (needed > u64::from(width)).then(|| format!("overflow to {needed} pixels in a window of {width}"))
}

/// A fault if the expression returns a list that is not empty.
fn found(browser: &mut Browser, fault: &str, expression: &str) -> Option<String> {
    let list: Vec<String> = serde_json::from_value(browser.ask(expression)).unwrap();
    list.first().map(|first| format!("{fault} ({} in all): {first}", list.len()))
}

/// Presses Tab until every control has had the focus, with all menus open.
fn keyboard_faults(browser: &mut Browser) -> Vec<String> {
    let controls = browser.ask("checks.watchFocus()").as_u64().unwrap();
    // Date fields and scrollable tables take further presses.
    for _ in 0..(2 * controls).div_ceil(TABS_AT_ONCE) + 3 {
        for _ in 0..TABS_AT_ONCE {
            let tab = json!({ "type": "keyDown", "key": "Tab", "code": "Tab", "windowsVirtualKeyCode": 9 });
            browser.call("Input.dispatchKeyEvent", tab);
        }
        if browser.ask("checks.unreached.size") == 0 {
            break;
        }
    }
    let unreached = found(browser, "Tab does not reach", "[...checks.unreached].map(checks.describe)");
    let invisible = found(browser, "no visible focus", "[...checks.invisible].map(checks.describe)");
    unreached.into_iter().chain(invisible).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: ./ops/test outside"]
async fn each_kind_of_fault_is_found() {
    let folder = tempfile::tempdir().unwrap();
    let mut browser = Browser::open();
    for (body, expected) in [
        ("<button>Save</button>", None),
        ("<p style='width: 500px'>Wide</p>", Some("overflow")),
        ("<p>Run `muster status`</p>", Some("raw backticks")),
        ("<form><input name=reason><button>Yes</button><button>No</button></form>", Some("Enter chooses")),
        ("<button tabindex='-1'>Save</button>", Some("Tab does not reach")),
        ("<button style='outline: none'>Save</button>", Some("no visible focus")),
        (
            "<button>Save</button><p style='position: fixed; inset: 0; margin: 0'></p>",
            Some("no visible focus"),
        ),
    ] {
        browser.go(&format!(
            "data:text/html,<!doctype html><meta name='viewport' content='width=device-width'>{body}"
        ));
        let faults = inspect(&mut browser, folder.path(), "page");
        assert_eq!(faults.is_empty(), expected.is_none(), "{body}: {faults:?}");
        assert!(faults.iter().all(|fault| fault.contains(expected.unwrap())), "{body}: {faults:?}");
    }
}
