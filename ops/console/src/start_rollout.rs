//! Starts a rollout from two uploaded files: a signed offer, and the public key that verifies it.

use super::form::Form;
use super::time_zone::zone;
use super::{Console, Shared};
use anyhow::{Context as _, Result, anyhow, ensure};
use axum::body::Bytes;
use axum::extract::{Multipart, State};
use axum::response::Redirect;
use events::ids::RolloutId;
use nodes_api::{CreateUpdate, PlanUpdate};
use ops_present::rollouts::windows::read_windows;
use ops_present::rollouts::{FIRST_SECONDS, SignedFiles, complete_plan, parse_time_in, start, usual_rules};
use provisioning::armor::{self, Kind};
use std::collections::BTreeMap;
use std::path::Path;

/// The fields of the form, by name.
struct Fields(BTreeMap<String, Bytes>);

pub(super) async fn submit(State(console): Shared, parts: Multipart) -> Redirect {
    let (started, typed) = match Fields::read(parts).await {
        Ok(fields) => (start_as_asked(&console, &fields).await, Some(fields.typed())),
        Err(error) => (Err(error), None),
    };
    let page = match &started {
        Ok((rollout, _)) => format!("/rollouts/{rollout}"),
        Err(_) => "/rollouts".to_owned(),
    };
    console.answer(started.map(|(_, said)| said.into()), typed);
    Redirect::to(&page)
}

async fn start_as_asked(console: &Console, fields: &Fields) -> Result<(RolloutId, String)> {
    let (offer, key) = (fields.file("offer")?, fields.file("key")?);
    let key = armor::public_key(Kind::UpdatePublicKey, Path::new("the public update key"), key)?;
    let files = SignedFiles::read(Path::new("the signed offer"), offer, key)?;
    let rollout = files.rollout;
    let rules = usual_rules(fields.text("phases")?).map_err(|why| anyhow!("invalid phases: {why}"))?;
    let body = files.with_rules(rules, console.by.clone(), fields.text("reason")?.to_owned());
    let done = start(&console.api, rollout, &CreateUpdate { plan: plan(fields)?, ..body }).await?;
    let said = match &done.update {
        _ if done.duplicate => "This rollout was already started.",
        Some(view) if view.scheduled => "The rollout is scheduled.",
        _ => "The rollout has started.",
    };
    let warning = done.warning.map_or_else(String::new, |warning| format!(" Warning: {warning}."));
    Ok((rollout, format!("{said}{warning}")))
}

fn plan(fields: &Fields) -> Result<Option<PlanUpdate>> {
    let filled = |name| fields.text(name).map(|text| Some(text).filter(|text| !text.is_empty()));
    let window = filled("window")?.map(read_windows).transpose();
    let not_before = filled("start")?.map(|text| parse_time_in(text, zone())).transpose();
    let first_group = filled("group")?.map(ToOwned::to_owned);
    let requires = filled("requires")?.map(str::parse).transpose();
    let plan = PlanUpdate {
        requires: requires.context("the required version must be a whole number")?,
        first_group,
        not_before: not_before.map_err(|why| anyhow!("invalid start time: {why}"))?,
        windows: window.map_err(|why| anyhow!("invalid installation window: {why}"))?.unwrap_or_default(),
        ..PlanUpdate::default()
    };
    Ok(complete_plan(plan, FIRST_SECONDS))
}

impl Fields {
    async fn read(mut parts: Multipart) -> Result<Self> {
        let mut fields = BTreeMap::new();
        while let Some(part) = parts.next_field().await.context("reading the form")? {
            let name = part.name().unwrap_or_default().to_owned();
            fields.insert(name, part.bytes().await.context("reading the form")?);
        }
        Ok(Fields(fields))
    }

    /// All fields except the files, which a page cannot prefill.
    fn typed(&self) -> Form {
        let names = self.0.keys().filter(|name| !["offer", "key"].contains(&name.as_str()));
        names.filter_map(|name| Some((name.clone(), self.text(name).ok()?.to_owned()))).collect()
    }

    /// The contents of an uploaded file.
    fn file(&self, name: &str) -> Result<&[u8]> {
        let bytes = self.0.get(name).map_or(&[][..], |bytes| &bytes[..]);
        ensure!(!bytes.is_empty(), "select both files: the signed offer and the public update key");
        Ok(bytes)
    }

    /// The trimmed text of a field; empty if it is missing.
    fn text(&self, name: &str) -> Result<&str> {
        let text = std::str::from_utf8(self.0.get(name).map_or(&[][..], |bytes| &bytes[..]));
        Ok(text.context("the form is not UTF-8")?.trim())
    }
}
