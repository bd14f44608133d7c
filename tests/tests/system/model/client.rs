//! The callers of the API, and their requests.

use nodes::config::TokenDigest;
use nodes_client::context::Context;
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Whoever normally takes the action.
    Usual,
    Shop,
    Reader,
    Support,
    Billing,
    Analyst,
    Operator,
    Admin,
    /// A second admin, who only approves.
    Approver,
}

/// The roles that have a permission, from docs/reference/roles.md. The first one is the usual caller. Admins have all of them.
pub type Permission = &'static [Role];
pub const LICENSE: Permission = &[Role::Shop, Role::Support, Role::Billing, Role::Operator];
pub const LICENSE_BY_STAFF: Permission = &[Role::Operator, Role::Shop, Role::Support, Role::Billing];
pub const SELL: Permission = &[Role::Shop, Role::Billing];
pub const ASSIST: Permission = &[Role::Support, Role::Analyst, Role::Operator];
pub const DETECT: Permission = &[Role::Analyst, Role::Operator];
pub const OPERATE: Permission = &[Role::Operator];
pub const ADMINISTER: Permission = &[Role::Admin];

impl Role {
    pub const ALL: [Role; 7] =
        [Role::Shop, Role::Reader, Role::Support, Role::Billing, Role::Analyst, Role::Operator, Role::Admin];

    pub fn token(self) -> String {
        format!("{:-<32}", format!("{self:?}"))
    }
}

/// The callers' entries in `node.toml`.
pub fn logins() -> String {
    let entry = |role: Role| {
        let name = format!("{role:?}").to_lowercase();
        let access = match role {
            Role::Shop => "role = 'shop'".to_owned(),
            Role::Approver => "jobs = ['admin']".to_owned(),
            _ => format!("jobs = ['{name}']"),
        };
        format!(
            "\n[[api.tokens]]\nname = 'model-{name}'\n{access}\nsha256 = '{}'\n",
            TokenDigest::of(&role.token())
        )
    };
    Role::ALL.into_iter().chain([Role::Approver]).map(entry).collect()
}

#[derive(Clone, Default)]
pub struct Request {
    pub token: String,
    pub path: String,
    /// Null for a GET request.
    pub body: Value,
    pub headers: Vec<(&'static str, String)>,
}

#[derive(Clone)]
pub struct Client {
    pub http: reqwest::Client,
    url: String,
}

impl Client {
    pub fn of(context: &Context) -> Self {
        nodes_client::tls::install_provider();
        let root = reqwest::Certificate::from_pem(&std::fs::read(&context.ca).unwrap()).unwrap();
        let http = reqwest::Client::builder().tls_certs_only([root]).no_proxy().http1_only();
        Client {
            http: http.redirect(reqwest::redirect::Policy::none()).build().unwrap(),
            url: context.apis[0].clone(),
        }
    }

    pub async fn send(&self, request: &Request) -> (u16, Value) {
        let url = format!("{}{}", self.url, request.path);
        let mut built =
            if request.body.is_null() { self.http.get(url) } else { self.http.post(url).json(&request.body) };
        for (name, value) in &request.headers {
            built = built.header(*name, value);
        }
        let response = built.bearer_auth(&request.token).send().await.unwrap();
        (response.status().as_u16(), response.json().await.unwrap_or_default())
    }
}
