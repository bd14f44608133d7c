//! `settings PROGRAM PREFIX…`: the fields of a configuration file, from its serde structs.
//!
//! A setting goes to the table with the longest prefix of its name, or else to the table without a prefix. Its doc
//! comment is the description, and may end with notes for what cannot be read from the code:
//!
//! ```text
//! [type: URL]  [unit: entries]  [range: 0 to 1]
//! [default: `A + B`]     an expression for a default that is computed at run time
//! [unset: system CAs]    words in place of a default value
//! ```

mod code;

use super::{Table, source};
use code::{Code, serde_option, type_name, unwrapped};
use syn::{Field, ItemStruct, Type};

struct Program {
    name: &'static str,
    root_struct: &'static str,
    sources: &'static [&'static str],
    columns: &'static [&'static str],
    /// Whether the page has a heading for each TOML table, below which names are unqualified.
    has_table_headings: bool,
}

const PROGRAMS: [Program; 3] = [
    Program {
        name: "node",
        root_struct: "NodeFile",
        sources: &["nodes/src/config", "events/src/limits.rs"],
        columns: &["Field", "Type", "Unit", "Default", "Range", "Description"],
        has_table_headings: false,
    },
    Program {
        name: "agent",
        root_struct: "Config",
        sources: &[
            "edge-agent/src/hardware_key/mod.rs",
            "edge-agent/src/hooks/config.rs",
            "edge-agent/src/license/config.rs",
            "edge-agent/src/machine/settings.rs",
            "edge-agent/src/shell/config",
            "edge-agent/src/shell/config.rs",
            "edge-agent/src/shell/hardware.rs",
            "edge-agent/src/update/config.rs",
        ],
        columns: &["Field", "Type", "Default", "Description"],
        has_table_headings: true,
    },
    Program {
        name: "authorizer",
        root_struct: "Config",
        sources: &["authorizer/src/config"],
        columns: &["Setting", "Default", "Description"],
        has_table_headings: false,
    },
];

pub fn tables(arguments: &[&str]) -> Vec<Table> {
    let mut tables = vec![Table::new(); arguments.len()];
    for program in &PROGRAMS {
        let code = Code::read(program.sources);
        let settings = program.settings(&code, &code.structs[program.root_struct], "");
        let all = Vec::from_iter(arguments.iter().filter_map(|it| program.prefixes(it)).flatten());
        let prefix_of = |name: &str| {
            let longest = all.iter().filter(|it| name.starts_with(**it)).max_by_key(|it| it.len());
            *longest.unwrap_or_else(|| panic!("no table shows the {} setting {name}", program.name))
        };
        assert!(!all.is_empty(), "no page shows the {} settings", program.name);
        for (table, marker) in tables.iter_mut().zip(arguments) {
            let Some(prefixes) = program.prefixes(marker) else { continue };
            let mut rows = Vec::new();
            for prefix in prefixes {
                rows.extend(settings.iter().filter(|it| prefix_of(&it.name) == prefix));
            }
            *table = program.table(&rows);
        }
    }
    tables
}

impl Program {
    /// `None` if the marker is for another program.
    fn prefixes<'a>(&self, marker: &'a str) -> Option<Vec<&'a str>> {
        Some(marker.strip_prefix(self.name)?.trim().split(' ').collect())
    }

    /// The settings of a struct, followed by those of the structs in it.
    fn settings<'a>(&self, code: &'a Code, owner: &'a ItemStruct, prefix: &str) -> Vec<Setting<'a>> {
        let is_strict = serde_option(&owner.attrs, "deny_unknown_fields").is_some();
        assert!(is_strict, "{} accepts unknown fields", owner.ident);
        let mut settings = Vec::new();
        let mut nested = Vec::new();
        for field in owner.fields.iter().filter(|it| serde_option(&it.attrs, "skip").is_none()) {
            let key = serde_option(&field.attrs, "rename");
            let key = key.unwrap_or_else(|| field.ident.as_ref().unwrap().to_string());
            let name = format!("{prefix}{key}");
            let label = if self.has_table_headings { key } else { name.clone() };
            let setting = |comment| Setting { code, owner, field, name: name.clone(), label, comment };
            if let Some(inner) = code.structs.get(&type_name(unwrapped(&field.ty))) {
                nested.extend(self.has_table_headings.then(|| setting(format!("See [{name}](#{name})"))));
                nested.extend(self.settings(code, inner, &format!("{name}.")));
            } else {
                settings.push(setting(source::summary(&field.attrs)));
            }
        }
        settings.extend(nested);
        settings
    }

    /// Omits empty columns.
    fn table(&self, settings: &[&Setting]) -> Table {
        let mut columns = self.columns.to_vec();
        columns.retain(|column| settings.iter().any(|it| !it.cell(column).is_empty()));
        let mut table = vec![columns.iter().map(ToString::to_string).collect()];
        table.extend(settings.iter().map(|it| columns.iter().map(|column| it.cell(column)).collect()));
        table
    }
}

struct Setting<'a> {
    code: &'a Code,
    owner: &'a ItemStruct,
    field: &'a Field,
    /// The full dotted name.
    name: String,
    label: String,
    comment: String,
}

impl Setting<'_> {
    fn cell(&self, column: &str) -> String {
        match column {
            "Field" | "Setting" => format!("`{}`", self.label),
            "Type" => self.note("type").unwrap_or_else(|| self.describe_type(&self.field.ty)),
            "Unit" => self.note("unit").or_else(|| self.time_unit()).unwrap_or_default(),
            "Default" => self.note("unset").unwrap_or_else(|| self.default_value()),
            "Range" => self.note("range").or_else(|| self.code.range(&self.name)).unwrap_or_default(),
            _ => self.description(),
        }
    }

    fn note(&self, key: &str) -> Option<String> {
        Some(self.comment.split_once(&format!("[{key}: "))?.1.split_once(']')?.0.to_owned())
    }

    fn description(&self) -> String {
        assert!(!self.comment.is_empty(), "the setting {} needs a doc comment", self.name);
        let before_notes = self.comment.strip_suffix(']').and_then(|it| it.rsplit_once(". ["));
        before_notes.map_or(self.comment.as_str(), |it| it.0).to_owned()
    }

    fn time_unit(&self) -> Option<String> {
        let parser = serde_option(&self.field.attrs, "deserialize_with")?;
        Some(parser.split_once("span::")?.1.replace("millis", "milliseconds"))
    }

    fn default_value(&self) -> String {
        let value = match self.note("default") {
            Some(expression) => self.code.evaluate(&syn::parse_str(expression.trim_matches('`')).unwrap()),
            None => self.code.field_default(self.owner, self.field),
        };
        let value = value.unwrap_or_else(|| panic!("cannot evaluate the default of {}", self.name));
        let needs_unit =
            self.time_unit().is_some_and(|unit| unit == "seconds" && !self.name.ends_with(&unit));
        match value.parse::<u64>() {
            Ok(seconds) if needs_unit => {
                let units = [(3_600, 'h'), (60, 'm'), (1, 's')];
                let (length, unit) = units.into_iter().find(|it| seconds.is_multiple_of(it.0)).unwrap();
                format!("`\"{}{unit}\"`", seconds / length)
            }
            _ if ["required", "none", "empty"].contains(&value.as_str()) => value,
            _ => format!("`{value}`"),
        }
    }

    fn describe_type(&self, ty: &Type) -> String {
        let name = type_name(ty);
        if let Some(choices) = self.code.choices.get(&name) {
            return format!("`{}`", choices.join("` or `"));
        }
        let words = match name.as_str() {
            "Option" => return self.describe_type(unwrapped(ty)),
            "Vec" => return format!("list of {}s", self.describe_type(unwrapped(ty))),
            "bool" => "boolean",
            "u32" | "u64" | "usize" | "Millis" | "NodeId" => "integer",
            "f64" => "number",
            "String" | "Zeroizing" | "Proxy" | "NoProxy" | "OfferUrl" => "string",
            "RegionName" | "SourceName" | "Suite" => "name",
            "AccessRole" | "Job" => "role",
            "ClusterId" => "cluster ID",
            "HookCommand" => "list",
            "NatsServers" => "string or list",
            "PathBuf" => "path",
            "PublicKey" => "key",
            "SocketAddr" => "address",
            _ if name == "BTreeMap" || self.code.structs.contains_key(&name) => "table",
            _ => panic!("no description for {name}, the type of {}", self.name),
        };
        words.to_owned()
    }
}
