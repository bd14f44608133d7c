//! The calls of a support desk without a browser: the forms are read from the pages, filled in and sent.

#[path = "../outside/desk/calls.rs"]
mod calls;

use calls::{Calls, Desk};
use tests::team::{TeamConsole, Visitor, add_tokens};

struct OverHttp {
    visitor: Visitor,
    page: String,
}

/// What stands between each `begin` and the next `end`.
fn parts<'a>(html: &'a str, begin: &'a str, end: &'a str) -> impl Iterator<Item = &'a str> {
    html.split(begin).skip(1).filter_map(move |rest| rest.split(end).next())
}

fn unescaped(html: &str) -> String {
    html.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&amp;", "&")
}

fn attribute(tag: &str, name: &str) -> String {
    unescaped(parts(tag, &format!(" {name}=\""), "\"").next().unwrap_or_default())
}

impl OverHttp {
    fn send(&mut self, path: &str, fields: &[(&str, &str)]) -> String {
        let follow = async {
            let answer = self.visitor.post(path, fields).await.unwrap();
            if answer.location().is_empty() {
                answer
            } else {
                self.visitor.get(answer.location()).await.unwrap()
            }
        };
        self.page = tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(follow)).text;
        // A block ends a word, as on the screen.
        unescaped(&parts(&self.page.replace("</p>", "</p> "), ">", "<").collect::<String>())
    }

    /// The action and the fields of the form with this button.
    fn form(&self, button: &str) -> (String, Vec<(String, String)>) {
        let form =
            parts(&self.page, "<form", "</form>").find(|form| form.ends_with(&format!(">{button}</button>")));
        let form = form.unwrap_or_else(|| panic!("no button “{button}” in {}", self.page));
        let fields =
            parts(form, "<input", ">").map(|input| (attribute(input, "name"), attribute(input, "value")));
        (attribute(form, "action"), fields.collect())
    }
}

impl Desk for OverHttp {
    fn find(&mut self, words: &str) -> String {
        self.send("/find", &[("words", words)])
    }

    fn press(&mut self, button: &str, typed: &[(&str, &str)]) -> String {
        let (action, fields) = self.form(button);
        let mut fields: Vec<_> = fields.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        for (name, text) in typed {
            fields.iter_mut().find(|(field, _)| field == name).unwrap().1 = text;
        }
        self.send(&action, &fields)
    }

    fn next_buttons(&mut self) -> Vec<String> {
        let next = parts(&self.page, "id=\"next\"", "</section>").next().unwrap();
        parts(next, "<form", ">").map(|form| attribute(form, "aria-label")).collect()
    }

    fn typed(&mut self, button: &str, field: &str) -> String {
        self.form(button).1.into_iter().find(|(name, _)| name == field).unwrap().1
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_forms_of_the_console_end_the_calls_about_licenses_and_bans() {
    let mut staged = tests::staged_on(1, &tests::programs(), 8).await;
    add_tokens(&mut staged.stage.cluster, &[calls::KIM]).await.unwrap();
    let mut console = TeamConsole::lay_out(&staged.stage.cluster, staged.dir.path()).unwrap();
    console.start("").await.unwrap();
    let mut desk = OverHttp { visitor: console.logged_in("kim").await.unwrap(), page: String::new() };
    Calls::of(&staged.stage).await.about_licenses_and_bans(&mut desk).await;
}
