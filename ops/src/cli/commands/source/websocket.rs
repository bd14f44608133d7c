//! `muster source websocket`: a second port of the NATS server, for terminals in networks that allow only HTTPS.

use super::FolderArgument;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use ops_install::nats::Registry;

/// Accept WebSocket connections, for networks that allow only port 443
///
/// The WebSocket port uses the same certificate, logins and permissions as the regular port. Restart the server
/// afterward, because a reload does not open ports. On terminals, set `[nats] url` to `wss://HOST`.
#[derive(Args)]
pub(crate) struct WebsocketArguments {
    #[command(flatten)]
    pub(super) place: FolderArgument,
    /// Address that the server listens on for WebSocket connections
    #[arg(long, value_name = "HOST:PORT", default_value = "0.0.0.0:443")]
    pub(super) listen: String,
    /// Disable the WebSocket port
    #[arg(long, conflicts_with = "listen")]
    pub(super) off: bool,
}

pub(super) fn set(global: &Global, arguments: WebsocketArguments) -> Result<()> {
    let (_lock, mut registry) = Registry::load_to_change(&arguments.place.dir)?;
    let listen = (!arguments.off).then_some(arguments.listen);
    registry.set_websocket(listen.clone())?;
    let said = serde_json::json!({ "config": registry.config_file(), "websocket": listen });
    global.print(&said, |_| match listen.as_deref().and_then(|listen| listen.rsplit_once(':')) {
        Some((_, port)) => format!(
            "Restart the server: a reload does not open the port. A port below 1024 requires CAP_NET_BIND_SERVICE. Terminals connect with\n  \
             [nats]\n  url = \"wss://HOST:{port}\"  # a name in the server's certificate"
        ),
        None => "Restart the server: a reload does not close the port".to_owned(),
    })
}
