//! Reads declarations and doc comments from Rust source files.

use std::collections::BTreeMap;
use syn::parse::ParseStream;
use syn::{Arm, Attribute, Expr, ExprLit, Ident, Item, Lit};

/// The top-level items of a file, or of all files below a directory. The path is relative to the repository.
pub fn items(path: &str) -> Vec<Item> {
    let full = tests::root().join(path);
    if full.is_dir() {
        let mut names: Vec<_> = full.read_dir().unwrap().map(|it| it.unwrap().file_name()).collect();
        names.sort();
        names.iter().flat_map(|name| items(&format!("{path}/{}", name.display()))).collect()
    } else if path.ends_with(".rs") {
        let text = std::fs::read_to_string(full).unwrap_or_else(|error| panic!("{path}: {error}"));
        syn::parse_file(&text).unwrap().items
    } else {
        Vec::new()
    }
}

pub fn string(expression: &Expr) -> Option<String> {
    match expression {
        Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) => Some(text.value()),
        _ => None,
    }
}

/// The first paragraph of a doc comment, on one line and without the final period.
pub fn summary(attributes: &[Attribute]) -> String {
    let comments = attributes.iter().filter(|it| it.path().is_ident("doc"));
    let lines = comments.filter_map(|it| string(&it.meta.require_name_value().ok()?.value));
    let text: String = lines.take_while(|line| !line.is_empty()).collect();
    text.trim().trim_end_matches('.').to_owned()
}

/// The doc comments, by name, of the variants that a macro declares as `Enum { Variant => "name", … }`.
pub fn descriptions(file: &str, enum_name: &str) -> BTreeMap<String, String> {
    let parse = |input: ParseStream| {
        input.call(Attribute::parse_outer)?;
        let name: Ident = input.parse()?;
        let body;
        syn::braced!(body in input);
        let mut variants = BTreeMap::new();
        while !body.is_empty() {
            let variant: Arm = body.parse()?;
            variants.insert(string(&variant.body).unwrap(), summary(&variant.attrs));
        }
        Ok((name == enum_name).then_some(variants))
    };
    let variants = items(file).iter().find_map(|item| match item {
        Item::Macro(item) => item.mac.parse_body_with(parse).ok()?,
        _ => None,
    });
    variants.unwrap_or_else(|| panic!("{file} does not declare {enum_name}"))
}
