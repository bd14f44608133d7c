//! `muster source websocket`: a second port of the NATS server, for terminals in networks that allow only HTTPS.

use super::FolderArgument;
use crate::cli::Global;
use anyhow::Result;
use clap::Args;
use control::nats::Registry;

/// Let terminals connect by WebSocket too, for networks that allow only port 443
///
/// The port has the server's certificate, and the same logins and rights as its usual port. Restart the server: a reload
/// opens no port. Terminals name it in `[nats] url` as `wss://HOST`.
#[derive(Args)]
pub(crate) struct WebsocketArguments {
    #[command(flatten)]
    place: FolderArgument,
    /// Where the server listens for WebSockets
    #[arg(long, value_name = "HOST:PORT", default_value = "0.0.0.0:443")]
    listen: String,
    /// Close the port again
    #[arg(long, conflicts_with = "listen")]
    off: bool,
}

pub(super) fn set(global: &Global, arguments: WebsocketArguments) -> Result<()> {
    let (_lock, mut registry) = Registry::load_to_change(&arguments.place.dir)?;
    let listen = (!arguments.off).then_some(arguments.listen);
    registry.set_websocket(listen.clone())?;
    let said = serde_json::json!({ "config": registry.config_file(), "websocket": listen });
    global.print(&said, |_| match listen.as_deref().and_then(|listen| listen.rsplit_once(':')) {
        Some((_, port)) => format!(
            "Restart the server: a reload opens no port. Below 1024 it needs CAP_NET_BIND_SERVICE. Terminals connect with\n  \
             [nats]\n  url = \"wss://HOST:{port}\"  # a name in the server's certificate"
        ),
        None => "Restart the server: a reload closes no port".to_owned(),
    })
}
