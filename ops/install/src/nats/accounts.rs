//! The accounts and users in the server's configuration, and the auth callout through which the server asks the nodes
//! about all other logins.

use super::config::{INBOXES, Permissions, User};
use super::config_string::ConfigString;
use nodes::auth_callout::{ACCOUNT, CALLOUT, CalloutPublicKeys, NETWORKS, WHO_IS_CONNECTED};
use nodes::bus::{HISTORY_SUBJECT, NOWHERE};

/// The system account, which accepts commands for servers.
const SYSTEM: &str = "SYS";
/// How long servers wait for a node's auth callout response. If a server stays silent for longer, client libraries
/// assume that the login succeeded.
const CALLOUT_SECONDS: u32 = 2;
const LOGIN_SECONDS: u32 = 5;

/// Generates the `accounts` and `authorization` blocks. With `gate`, the server uses auth callout for every login that
/// is not in `users`. Those in `users` can log in even if no node responds.
#[must_use]
pub fn accounts_text(region: &str, users: &[User], gate: Option<&CalloutPublicKeys>) -> String {
    let Some(gate) = gate else {
        let lines: String = users.iter().map(|user| line(region, user, false)).collect();
        return format!("authorization {{\n  timeout: {LOGIN_SECONDS}\n  users = [\n{lines}  ]\n}}\n");
    };
    let nodes = permissions(region, &Permissions::Nodes, true);
    let mut lines = format!("      {{ nkey: \"{}\", permissions: {{ {nodes} }} }}\n", gate.nodes);
    lines.extend(users.iter().map(|user| line(region, user, true)));
    let names = std::iter::once(&gate.nodes).chain(users.iter().map(|user| &user.name));
    let names = names.map(|name| ConfigString(name).to_string()).collect::<Vec<_>>().join(", ");
    let CalloutPublicKeys { issuer, xkey, .. } = gate;
    let kick = "$SYS.REQ.SERVER.*.KICK";
    // The server exports this by itself, but after a reload it would pass on only the first server's response.
    let connz = format!("$SYS.REQ.ACCOUNT.{ACCOUNT}.CONNZ");
    format!(
        "accounts {{
  {ACCOUNT} {{
    users: [
{lines}    ]
    imports: [ {{ service: {{ account: {SYSTEM}, subject: \"{kick}\" }}, to: \"kick.*\" }} ]
  }}
  {SYSTEM} {{ exports: [ {{ service: \"{kick}\", accounts: [{ACCOUNT}] }}, {{ service: \"{connz}\", response_type: stream, accounts: [{ACCOUNT}] }} ] }}
}}
system_account: {SYSTEM}
authorization {{
  timeout: {CALLOUT_SECONDS}
  # The Muster nodes authenticate all users that are not listed here.
  auth_callout {{
    issuer: \"{issuer}\"
    xkey: \"{xkey}\"
    account: {ACCOUNT}
    allowed_accounts: [{ACCOUNT}]
    auth_users: [{names}]
  }}
}}
"
    )
}

fn line(region: &str, user: &User, gate: bool) -> String {
    let permissions = permissions(region, &user.may, gate);
    // The port for WebSockets is open to everybody, and only terminals need it.
    let websocket = if matches!(user.may, Permissions::Source { .. }) { ", \"WEBSOCKET\"" } else { "" };
    format!(
        "    {{ user: {}, password: {}, allowed_connection_types: [\"STANDARD\"{websocket}], permissions: {{ {permissions} }} }}\n",
        ConfigString(&user.name),
        ConfigString(&user.password)
    )
}

fn permissions(region: &str, may: &Permissions, gate: bool) -> String {
    match may {
        Permissions::Nodes if gate => format!(
            "publish: {{ allow: [{INBOXES}, \"{WHO_IS_CONNECTED}\"] }}, \
             subscribe: {{ allow: [\"muster.v1.*.up.>\", \"{CALLOUT}\", \"{NETWORKS}\", \"_INBOX_gate.>\"] }}"
        ),
        Permissions::Nodes => {
            format!(
                "publish: {{ allow: [{INBOXES}] }}, subscribe: {{ allow: [\"muster.v1.*.up.>\", \"{HISTORY_SUBJECT}\"] }}"
            )
        }
        Permissions::Source { source, inbox } => format!(
            "publish: {{ allow: [\"muster.v1.{region}.up.{source}.>\"] }}, subscribe: {{ allow: [{}] }}",
            ConfigString(inbox)
        ),
        // An empty allow list would allow everything.
        Permissions::Tap => format!(
            "publish: {{ allow: [\"{NOWHERE}\"] }}, subscribe: {{ allow: [\"muster.v1.{region}.up.>\"] }}"
        ),
    }
}
