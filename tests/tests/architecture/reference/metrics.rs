//! Metrics, from the calls that register them. A marker lists the first words of the names in its table.

use super::{Table, row, source};
use std::collections::BTreeMap;
use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{Expr, ExprCall, ExprMethodCall, Ident, Item, Local, Macro, Pat, Token, Variant};

pub fn tables(arguments: &[&str]) -> Vec<Table> {
    let mut metrics = registered_in("nodes/src");
    for metric in registered_in("authorizer/src") {
        let suffix = if metric.kind == "counter" { "_total" } else { "" };
        metrics.push(Metric { name: format!("authorizer_{}{suffix}", metric.name), ..metric });
    }
    let mut tables = Vec::new();
    for words in arguments {
        let mut table = vec![row(["Name", "Type", "Labels", "Description"])];
        for word in words.split(' ') {
            let listed = metrics.extract_if(.., |it| it.name.split('_').next() == Some(word));
            table.extend(listed.map(|it| it.row()));
        }
        tables.push(table);
    }
    assert!(metrics.is_empty(), "no table lists {metrics:?}");
    tables
}

#[derive(Debug)]
struct Metric {
    name: String,
    kind: String,
    labels: Vec<String>,
    help: String,
}

impl Metric {
    fn counter(name: String, help: String) -> Self {
        Metric { name, kind: "counter".to_owned(), labels: Vec::new(), help }
    }

    fn row(&self) -> Vec<String> {
        let labels: Vec<_> = self.labels.iter().map(|label| format!("`{label}`")).collect();
        let description = match self.help.split_once("; see docs/") {
            Some((text, page)) => format!("{text} ([details](../{page}))"),
            None => self.help.clone(),
        };
        row([&format!("`muster_{}`", self.name), &self.kind, &labels.join(", "), &description])
    }
}

fn registered_in(path: &str) -> Vec<Metric> {
    let items = source::items(path);
    let mut found = Registrations::default();
    for item in &items {
        let Item::Struct(item) = item else { continue };
        for field in &item.fields {
            let Some(name) = &field.ident else { continue };
            found.fields.entry(item.ident.to_string()).or_default().push(name.to_string());
            if item.ident == "Measures" {
                found.types.insert(name.to_string(), identifiers(|it| it.visit_type(&field.ty)));
            }
        }
    }
    items.iter().for_each(|item| found.visit_item(item));
    found.metrics
}

#[derive(Default)]
struct Registrations {
    metrics: Vec<Metric>,
    /// The field names of each struct, for label sets.
    fields: BTreeMap<String, Vec<String>>,
    /// The identifiers in the type of each field of `Measures`, and of each variable with a `Family` annotation.
    types: BTreeMap<String, Vec<String>>,
    /// The value of the last `let help`, until a metric uses it.
    help: Option<String>,
}

impl Registrations {
    fn kind_and_labels(&self, value: &Expr) -> (String, Vec<String>) {
        let names = identifiers(|it| it.visit_expr(value));
        match names.iter().find_map(|name| self.types.get(name)).map(Vec::as_slice) {
            Some([kind]) => (kind.to_lowercase(), Vec::new()),
            Some([_family, labels, kind]) => (kind.to_lowercase(), self.fields[labels].clone()),
            _ => panic!("cannot find the metric type of {names:?}"),
        }
    }
}

impl Visit<'_> for Registrations {
    fn visit_local(&mut self, local: &Local) {
        match (&local.pat, &identifiers(|it| it.visit_pat(&local.pat))[..]) {
            (Pat::Ident(_), [name]) if name == "help" => {
                self.help = local.init.as_ref().and_then(|it| source::string(&it.expr));
            }
            (Pat::Type(_), [name, kind @ ..]) if kind.first().is_some_and(|it| it == "Family") => {
                self.types.insert(name.clone(), kind.to_vec());
            }
            _ => visit::visit_local(self, local),
        }
    }

    /// `page.gauge(NAME, HELP, ..)`, `registry.register(NAME, HELP, ..)` and their variants.
    fn visit_expr_method_call(&mut self, call: &ExprMethodCall) {
        visit::visit_expr_method_call(self, call);
        // The methods of `Page` only forward their arguments.
        if call.args.len() < 3
            || source::string(&call.args[0]).is_none() && starts_with(&call.receiver, "self")
        {
            return;
        }
        let method = call.method.to_string();
        let (kind, labels) = match method.as_str() {
            "gauge" | "counter" => (method, Vec::new()),
            "gauges" | "counters" => (method.trim_end_matches('s').to_owned(), vec![literal(&call.args[2])]),
            "register" | "register_with_unit" => self.kind_and_labels(call.args.last().unwrap()),
            _ => return,
        };
        let mut name = literal(&call.args[0]);
        if call.method == "register_with_unit" {
            let unit = identifiers(|it| it.visit_expr(&call.args[2])).pop().unwrap();
            name = format!("{name}_{}", unit.to_lowercase());
        }
        let help = source::string(&call.args[1]).or_else(|| self.help.take());
        let help = help.unwrap_or_else(|| panic!("{name} needs its own help text"));
        self.metrics.push(Metric { name, kind, labels, help });
    }

    /// `named_counters([(NAME, HELP, ..), ..])`
    fn visit_expr_call(&mut self, call: &ExprCall) {
        visit::visit_expr_call(self, call);
        if starts_with(&call.func, "named_counters") {
            let Expr::Array(counters) = &call.args[0] else {
                panic!("named_counters needs an array literal")
            };
            for counter in &counters.elems {
                let Expr::Tuple(tuple) = counter else { panic!("named_counters needs tuple literals") };
                self.metrics.push(Metric::counter(literal(&tuple.elems[0]), literal(&tuple.elems[1])));
            }
        }
    }

    /// The `counters!` of ingress, whose entries have the syntax of enum variants.
    fn visit_macro(&mut self, call: &Macro) {
        if call.path.is_ident("counters") {
            for it in call.parse_body_with(Punctuated::<Variant, Token![,]>::parse_terminated).unwrap() {
                self.metrics
                    .push(Metric::counter(format!("ingress_{}", it.ident), source::summary(&it.attrs)));
            }
        }
    }
}

fn literal(expression: &Expr) -> String {
    source::string(expression).expect("the name, label and help text of a metric must be string literals")
}

fn starts_with(expression: &Expr, identifier: &str) -> bool {
    identifiers(|it| it.visit_expr(expression)).first().is_some_and(|it| it == identifier)
}

struct Identifiers(Vec<String>);

impl Visit<'_> for Identifiers {
    fn visit_ident(&mut self, identifier: &Ident) {
        self.0.push(identifier.to_string());
    }
}

fn identifiers(visit: impl FnOnce(&mut Identifiers)) -> Vec<String> {
    let mut found = Identifiers(Vec::new());
    visit(&mut found);
    found.0
}
