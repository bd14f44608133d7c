//! Finds the defaults and ranges of settings in the source, and evaluates them to TOML text.

use super::source;
use std::collections::BTreeMap;
use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{Attribute, BinOp, Expr, Field, ItemStruct, Lit, Member, Meta, Pat, Stmt, Token, Type};

#[derive(Default)]
pub struct Code {
    /// The structs that serde reads from TOML tables.
    pub structs: BTreeMap<String, ItemStruct>,
    /// The variants of each enum.
    pub choices: BTreeMap<String, Vec<String>>,
    /// Constants, variables, the results of functions, and each type's default as `Type::default`.
    definitions: BTreeMap<String, Vec<Expr>>,
    /// By field name: the `value` in `x.field.unwrap_or(value)`, `x.field.map_or(value, …)` and `or(x.field, value)`.
    fallbacks: BTreeMap<String, Vec<Expr>>,
    /// By setting: the bounds in `within("setting", value, min, max)`.
    bounds: BTreeMap<String, (Expr, Expr)>,
}

impl Code {
    pub fn read(paths: &[&str]) -> Code {
        let mut code = Code::default();
        paths.iter().flat_map(|path| source::items(path)).for_each(|item| code.visit_item(&item));
        code
    }

    pub fn range(&self, setting: &str) -> Option<String> {
        let (min, max) = self.bounds.get(setting)?;
        let max = self.evaluate(max).unwrap_or_else(|| panic!("cannot evaluate the maximum of {setting}"));
        // A minimum may depend on other settings.
        Some(self.evaluate(min).map_or(format!("Up to {max}"), |min| format!("{min} to {max}")))
    }

    /// A value, or one of `required`, `none` and `empty`.
    pub fn field_default(&self, owner: &ItemStruct, field: &Field) -> Option<String> {
        let name = field.ident.as_ref()?.to_string();
        let ty = type_name(&field.ty);
        let value = match serde_option(&field.attrs, "default").as_deref() {
            Some("") => self.type_default(&ty)?,
            Some(function) => self.evaluate(self.definition(function)?)?,
            None if serde_option(&owner.attrs, "default").is_some() => {
                match self.definition(&format!("{}::default", owner.ident)) {
                    Some(literal) => self.member(literal, &name)?,
                    None => self.type_default(&ty)?,
                }
            }
            None if ty == "Option" => "none".to_owned(),
            None => "required".to_owned(),
        };
        match self.fallbacks.get(&name) {
            Some(fallbacks) if value == "none" => {
                fallbacks.iter().map(|it| self.evaluate(it)).reduce(|a, b| if a == b { a } else { None })?
            }
            _ => Some(value),
        }
    }

    fn type_default(&self, name: &str) -> Option<String> {
        match name {
            "Option" => Some("none".to_owned()),
            "bool" => Some("false".to_owned()),
            "u32" | "u64" | "usize" => Some("0".to_owned()),
            _ if matches!(name, "Vec" | "BTreeMap") || self.structs.contains_key(name) => {
                Some("empty".to_owned())
            }
            _ => self.evaluate(self.definition(&format!("{name}::default"))?),
        }
    }

    /// `None` for an expression of a form that is not listed here, or with a name that is unknown or ambiguous.
    pub fn evaluate(&self, expression: &Expr) -> Option<String> {
        let number = |it: &Expr| self.evaluate(it)?.parse::<u64>().ok();
        Some(match expression {
            Expr::Lit(it) => match &it.lit {
                Lit::Int(it) => it.base10_digits().to_owned(),
                Lit::Float(it) => it.base10_digits().to_owned(),
                Lit::Bool(it) => it.value.to_string(),
                _ => format!("{:?}", source::string(expression)?),
            },
            Expr::Binary(it) => match it.op {
                BinOp::Add(_) => (number(&it.left)? + number(&it.right)?).to_string(),
                BinOp::Mul(_) => (number(&it.left)? * number(&it.right)?).to_string(),
                BinOp::Shl(_) => (number(&it.left)? << number(&it.right)?).to_string(),
                _ => return None,
            },
            Expr::Cast(it) => self.evaluate(&it.expr)?,
            Expr::Unary(it) if matches!(it.op, syn::UnOp::Deref(_)) => self.evaluate(&it.expr)?,
            Expr::Field(it) => self.member(&it.base, &member_name(&it.member)?)?,
            Expr::Path(_) => match path(expression)?.as_str() {
                "None" => "none".to_owned(),
                "Ipv4Addr::LOCALHOST" => "\"127.0.0.1\"".to_owned(),
                "Ipv6Addr::LOCALHOST" => "\"::1\"".to_owned(),
                name => match name.split_once("::") {
                    Some((ty, variant)) if self.choices.contains_key(ty) => {
                        format!("{:?}", variant.to_lowercase())
                    }
                    _ => self.evaluate(self.definition(name)?)?,
                },
            },
            Expr::Call(call) => match path(&call.func)?.split_once("::")? {
                ("Duration", "from_secs") => (number(&call.args[0])? * 1_000).to_string(),
                ("Duration", "from_mins") => (number(&call.args[0])? * 60_000).to_string(),
                ("Duration", "from_hours") => (number(&call.args[0])? * 3_600_000).to_string(),
                ("Millis", "new") | (_, "from") => self.evaluate(&call.args[0])?,
                ("Vec" | "BTreeMap", "new") => "empty".to_owned(),
                (ty, "default") => self.type_default(ty)?,
                _ => return None,
            },
            Expr::MethodCall(call) => match (call.method.to_string().as_str(), &*call.receiver) {
                ("into", Expr::Tuple(address)) => {
                    let host = self.evaluate(&address.elems[0])?;
                    format!("\"{}:{}\"", host.trim_matches('"'), number(&address.elems[1])?)
                }
                ("into" | "into_iter" | "parse" | "to_owned", value) => self.evaluate(value)?,
                ("collect", element) => format!("[{}]", self.evaluate(element)?),
                (bound @ ("start" | "end"), range) => self.member(range, bound)?,
                _ => return None,
            },
            Expr::Macro(it) if it.mac.path.is_ident("vec") => {
                let elements =
                    it.mac.parse_body_with(Punctuated::<Expr, Token![,]>::parse_terminated).ok()?;
                let elements: Option<Vec<_>> = elements.iter().map(|it| self.evaluate(it)).collect();
                format!("[{}]", elements?.join(", "))
            }
            _ => return None,
        })
    }

    /// A field of a struct, or a bound of a range.
    fn member(&self, base: &Expr, name: &str) -> Option<String> {
        match base {
            Expr::Struct(it) => {
                let field = it.fields.iter().find(|it| member_name(&it.member).as_deref() == Some(name))?;
                self.evaluate(&field.expr)
            }
            Expr::Range(it) => self.evaluate(if name == "start" { &it.start } else { &it.end }.as_ref()?),
            Expr::Call(call) if call.args.is_empty() => self.member(&call.func, name),
            _ => self.member(self.definition(&path(base)?)?, name),
        }
    }

    fn definition(&self, name: &str) -> Option<&Expr> {
        self.definitions.get(name).filter(|all| all.len() == 1)?.first()
    }

    fn define(&mut self, name: &impl ToString, value: &Expr) {
        self.definitions.entry(name.to_string()).or_default().push(value.clone());
    }

    fn define_result(&mut self, name: &impl ToString, body: &syn::Block) {
        if let Some(Stmt::Expr(result, None)) = body.stmts.last() {
            self.define(name, result);
        }
    }

    fn add_fallback(&mut self, option: &Expr, value: &Expr) {
        if let Expr::Field(field) = option
            && let Some(name) = member_name(&field.member)
        {
            self.fallbacks.entry(name).or_default().push(value.clone());
        }
    }
}

impl Visit<'_> for Code {
    fn visit_item(&mut self, item: &syn::Item) {
        match item {
            // Inline modules hold unit tests.
            syn::Item::Mod(_) => return,
            syn::Item::Const(it) => self.define(&it.ident, &it.expr),
            syn::Item::Fn(it) if it.sig.inputs.is_empty() => self.define_result(&it.sig.ident, &it.block),
            syn::Item::Struct(it)
                if matches!(it.fields, syn::Fields::Named(_))
                    && derives_deserialize(it)
                    && serde_option(&it.attrs, "try_from").is_none() =>
            {
                self.structs.insert(it.ident.to_string(), it.clone());
            }
            syn::Item::Enum(it) => {
                for variant in &it.variants {
                    let name = variant.ident.to_string().to_lowercase();
                    if variant.attrs.iter().any(|it| it.path().is_ident("default")) {
                        self.define(
                            &format!("{}::default", it.ident),
                            &syn::parse_str(&format!("{name:?}")).unwrap(),
                        );
                    }
                    self.choices.entry(it.ident.to_string()).or_default().push(name);
                }
            }
            syn::Item::Impl(it) => {
                if let [syn::ImplItem::Fn(function)] = &it.items[..]
                    && function.sig.ident == "default"
                {
                    self.define_result(&format!("{}::default", type_name(&it.self_ty)), &function.block);
                }
            }
            _ => {}
        }
        visit::visit_item(self, item);
    }

    fn visit_local(&mut self, local: &syn::Local) {
        if let (Pat::Ident(name), Some(value)) = (&local.pat, &local.init) {
            self.define(&name.ident, &value.expr);
        }
        visit::visit_local(self, local);
    }

    fn visit_expr(&mut self, expression: &Expr) {
        match expression {
            Expr::MethodCall(call) if call.method == "unwrap_or" || call.method == "map_or" => {
                self.add_fallback(&call.receiver, &call.args[0]);
            }
            Expr::Call(call) if path(&call.func).as_deref() == Some("or") => {
                self.add_fallback(&call.args[0], &call.args[1]);
            }
            Expr::MethodCall(call) if call.method == "within" => {
                let setting = source::string(&call.args[0]).expect("the name of a setting");
                self.bounds.insert(setting, (call.args[2].clone(), call.args[3].clone()));
            }
            _ => {}
        }
        visit::visit_expr(self, expression);
    }
}

/// The entries of all attributes of the form `#[name(…)]`.
fn entries(attributes: &[Attribute], name: &str) -> impl Iterator<Item = Meta> {
    let lists = attributes.iter().filter(move |it| it.path().is_ident(name));
    lists.flat_map(|it| it.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).unwrap())
}

fn derives_deserialize(item: &ItemStruct) -> bool {
    entries(&item.attrs, "derive").any(|it| it.path().segments.iter().any(|it| it.ident == "Deserialize"))
}

/// The value in `#[serde(name = "value")]`, or an empty string for `#[serde(name)]`.
pub fn serde_option(attributes: &[Attribute], name: &str) -> Option<String> {
    match entries(attributes, "serde").find(|it| it.path().is_ident(name))? {
        Meta::NameValue(option) => source::string(&option.value),
        _ => Some(String::new()),
    }
}

pub fn type_name(ty: &Type) -> String {
    let Type::Path(ty) = ty else { return String::new() };
    ty.path.segments.last().unwrap().ident.to_string()
}

/// The `T` of `Option<T>` or `Vec<T>`, or else the type itself.
pub fn unwrapped(ty: &Type) -> &Type {
    if let ("Option" | "Vec", Type::Path(outer)) = (type_name(ty).as_str(), ty)
        && let syn::PathArguments::AngleBracketed(list) = &outer.path.segments[0].arguments
        && let syn::GenericArgument::Type(inner) = &list.args[0]
    {
        return inner;
    }
    ty
}

fn path(expression: &Expr) -> Option<String> {
    let Expr::Path(it) = expression else { return None };
    Some(Vec::from_iter(it.path.segments.iter().map(|it| it.ident.to_string())).join("::"))
}

fn member_name(member: &Member) -> Option<String> {
    let Member::Named(name) = member else { return None };
    Some(name.to_string())
}
