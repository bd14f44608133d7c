//! `muster webhook`: creates secrets, and tests receivers.

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Subcommand;
use nodes::config::WebhookConfig;
use nodes::webhooks::event::CloudEvent;
use nodes::webhooks::{AttemptResult, Receiver, SigningSecret};
use nodes_client::exit::{CHECK_FAILED, answered, usage};
use ops_install::config::read_node_config;
use ops_present::output::Table;
use platform::clock::{Clock, SystemClock};
use platform::entropy::{Entropy, OsEntropy};
use serde::Serialize;
use std::path::PathBuf;

#[derive(Subcommand)]
pub(crate) enum WebhookCommand {
    /// Create a secret for signing deliveries; the receiver verifies them with the same secret
    Secret {
        /// Write the secret to this file, readable only by its owner, instead of printing it
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Send a signed `webhook.test` event to the receivers in a node's configuration, and print the responses
    ///
    /// The command makes one attempt per receiver. It exits with status 5 if any receiver does not accept the
    /// event.
    Test {
        /// Node configuration file (TOML)
        #[arg(long, value_name = "FILE", env = "MUSTER_NODE_CONFIG")]
        config: PathBuf,
        /// Test only the webhook with this name
        #[arg(long)]
        name: Option<String>,
    },
}

pub(crate) async fn run(global: &Global, command: WebhookCommand) -> Result<()> {
    match command {
        WebhookCommand::Secret { out } => secret(global, out),
        WebhookCommand::Test { config, name } => test(global, &config, name.as_deref()).await,
    }
}

fn secret(global: &Global, out: Option<PathBuf>) -> Result<()> {
    let mut bytes = zeroize::Zeroizing::new([0_u8; 32]);
    OsEntropy.fill(&mut bytes[..]);
    let text = SigningSecret::text(&bytes);
    let Some(file) = out else { return global.answer(fields! { secret: text.as_str() }, &text) };
    if file.exists() {
        return Err(usage(format!("{} already exists, and a receiver may be using it", file.display())));
    }
    nodes_client::files::write_secret(&file, text.as_bytes())?;
    let next = "Give the same secret to the receiver. On the nodes, set this file as `secret_file` in a [[webhooks]] table.";
    global.answer(fields! { file }, &format!("wrote {}\n{next}", file.display()))
}

#[derive(Serialize)]
struct DeliveryResult {
    webhook: String,
    taken: bool,
    answer: String,
}

async fn test(global: &Global, config: &std::path::Path, name: Option<&str>) -> Result<()> {
    let config = read_node_config(config)?;
    let named = |hook: &&WebhookConfig| name.is_none_or(|name| hook.name == name);
    let hooks: Vec<_> = config.webhooks.iter().filter(named).collect();
    if hooks.is_empty() {
        let known: Vec<&str> = config.webhooks.iter().map(|hook| hook.name.as_str()).collect();
        let why = match known[..] {
            [] => "the configuration has no [[webhooks]]".to_owned(),
            _ => format!("no webhook has this name; the configured webhooks are: {}", known.join(", ")),
        };
        return Err(usage(why));
    }
    let tested = futures::future::join_all(hooks.into_iter().map(|hook| attempt(config.cluster, hook))).await;
    let held = tested.iter().all(|tested| tested.taken);
    global.print(&tested, |tested| {
        let mut table = Table::with_head(&["webhook", "taken", "answer"]);
        for one in tested {
            let taken = if one.taken { "yes" } else { "no" };
            table.row([one.webhook.clone(), taken.to_owned(), one.answer.clone()]);
        }
        table.to_string()
    })?;
    if held { Ok(()) } else { Err(answered(CHECK_FAILED, "not every receiver accepted the test event")) }
}

async fn attempt(cluster: events::ids::ClusterId, hook: &WebhookConfig) -> DeliveryResult {
    let said = |taken, answer: String| DeliveryResult { webhook: hook.name.clone(), taken, answer };
    let receiver = match Receiver::open(hook) {
        Ok(receiver) => receiver,
        Err(error) => return said(false, error.to_string()),
    };
    let now = SystemClock::new().now();
    let event = CloudEvent::test(cluster, now);
    match receiver.post(&event.id, now.as_millis() / 1000, &event.body()).await {
        AttemptResult::Taken => said(true, "taken".to_owned()),
        AttemptResult::Refused(status) => {
            said(false, format!("refused with {status}; check the receiver's log"))
        }
        AttemptResult::Doubted => said(
            false,
            "refused with 400; the receiver uses a different secret, or does not recognize the type \
             `webhook.test`"
                .to_owned(),
        ),
        AttemptResult::Gone => said(false, "410 Gone: nodes retry such a receiver once a day".to_owned()),
        AttemptResult::Failed { why, .. } => said(false, why),
    }
}
