//! Runs `muster console --serve` as a process, with HTTP clients that simulate its users' browsers.

use crate::wait::until_true;
use anyhow::{Context as _, Result, ensure};
use nodes::config::TokenDigest;
use nodes_client::context::Context;
use nodes_client::files::{read_text, write_secret};
use ops_demo::children::{Child, spawn};
use ops_demo::cluster::members::DevCluster;
use ops_demo::cluster::{LocalCluster, LocalPlan, nats};
use reqwest::header::{COOKIE, HeaderMap, LOCATION, ORIGIN, SET_COOKIE};
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(90);
/// The name of the console's own token.
pub const SERVICE: &str = "the-console";

/// The token that [`add_tokens`] gives to this name.
#[must_use]
pub fn token_of(name: &str) -> String {
    format!("{name:-<32}")
}

/// Restarts the nodes with a token for the console, and one for each name with its line: `jobs = ["support"]`.
pub async fn add_tokens(cluster: &mut DevCluster, callers: &[(&str, &str)]) -> Result<()> {
    for (node, file) in (1..).zip(cluster.files.node_configs.clone()) {
        let mut text = read_text(&file)?;
        for (name, role) in callers.iter().chain(&[(SERVICE, "role = \"console\"")]) {
            let digest = TokenDigest::of(&token_of(name));
            text += &format!("\n[[api.tokens]]\nname = \"{name}\"\n{role}\nsha256 = \"{digest}\"\n");
        }
        write_secret(&file, text.as_bytes())?;
        cluster.kill(node)?;
    }
    cluster.launch().await?;
    // Revoking logins and listing the audit log work only after the leader has raised the feature level.
    let probe = serde_json::json!({ "name": "nobody", "reason": "a probe" });
    until_true("the level", async || {
        cluster.api.post::<_, serde_json::Value>("/v1/logins/restore", &probe).await.is_ok()
    })
    .await;
    Ok(())
}

/// One node with these tokens.
pub async fn small_cluster(dir: &Path, callers: &[(&str, &str)]) -> Result<LocalCluster> {
    let programs = crate::programs();
    let mut cluster =
        LocalCluster::start(LocalPlan::new(&programs.muster, &programs.nats_server, dir, 1)).await?;
    add_tokens(&mut cluster.nodes, callers).await?;
    Ok(cluster)
}

/// A team console. Its folder has `ca.pem`, and `tls.pem` and `tls.key` for 127.0.0.1, which an identity provider may
/// also use.
pub struct TeamConsole {
    pub url: String,
    /// Its socket. Behind a proxy it differs from `url`.
    pub listen: std::net::SocketAddr,
    pub dir: PathBuf,
    process: Option<Child>,
}

impl TeamConsole {
    /// Writes its certificate and its context, and starts nothing.
    pub fn lay_out(cluster: &DevCluster, dir: &Path) -> Result<Self> {
        Self::lay_out_for(&cluster.context, dir)
    }

    /// As [`TeamConsole::lay_out`], for a cluster that another process has started.
    pub fn lay_out_for(context: &Context, dir: &Path) -> Result<Self> {
        let (address, dir) = (ops_demo::ports::free(1)?[0], dir.join("console"));
        nats::certify(&dir, address, 1)?;
        write_secret(&dir.join("token"), token_of(SERVICE).as_bytes())?;
        Context { token: Some(dir.join("token")), ..context.clone() }.save(&dir.join("context.json"))?;
        Ok(TeamConsole { url: format!("https://{address}"), listen: address, dir, process: None })
    }

    /// Starts it anew, with these lines at the end of `console.toml`.
    pub async fn start(&mut self, settings: &str) -> Result<()> {
        self.process.take().map(|mut earlier| earlier.kill()).transpose()?;
        let (url, listen) = (&self.url, self.listen);
        let text = format!(
            "url = \"{url}\"\nlisten = \"{listen}\"\ncertificate = \"tls.pem\"\nkey = \"tls.key\"\n{settings}"
        );
        write_secret(&self.dir.join("console.toml"), text.as_bytes())?;
        let mut command = Command::new(crate::muster());
        command.args(["console", "--serve", "--context", "context.json"]).current_dir(&self.dir);
        command.env("NO_PROXY", "127.0.0.1");
        let mut process = spawn("console", command, &self.dir.join("console.log"))?;
        let mut visitor = self.visitor()?;
        until_true("the console", async || {
            process.still_running().is_err() || visitor.get("/login").await.is_ok()
        })
        .await;
        process.still_running()?;
        self.process = Some(process);
        Ok(())
    }

    pub fn process(&self) -> Result<&Child> {
        self.process.as_ref().context("the console does not run")
    }

    /// A browser without cookies.
    pub fn visitor(&self) -> Result<Visitor> {
        nodes_client::tls::install_provider();
        let authority = reqwest::Certificate::from_pem(read_text(&self.dir.join("ca.pem"))?.as_bytes())?;
        let http = reqwest::Client::builder().tls_backend_rustls().tls_certs_only([authority]).no_proxy();
        let http = http.redirect(reqwest::redirect::Policy::none()).timeout(PATIENCE).build()?;
        Ok(Visitor { http, url: self.url.clone(), cookies: BTreeMap::new() })
    }

    /// A browser that logged in with the token of this name.
    pub async fn logged_in(&self, name: &str) -> Result<Visitor> {
        let mut visitor = self.visitor()?;
        let answer = visitor.post("/login", &[("token", &token_of(name))]).await?;
        ensure!(answer.status == StatusCode::SEE_OTHER, "{name} is not logged in: {}", answer.text);
        Ok(visitor)
    }
}

/// An HTTP client that keeps cookies and follows no redirects. Clone it to simulate stolen cookies.
#[derive(Clone)]
pub struct Visitor {
    http: reqwest::Client,
    url: String,
    cookies: BTreeMap<String, String>,
}

#[derive(Debug)]
pub struct HttpResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub text: String,
}

impl HttpResponse {
    /// Empty unless it redirects.
    #[must_use]
    pub fn location(&self) -> &str {
        self.headers.get(LOCATION).and_then(|to| to.to_str().ok()).unwrap_or_default()
    }
}

impl Visitor {
    /// `to` is a path of the console, or a whole address.
    pub fn request(&self, method: Method, to: &str) -> RequestBuilder {
        let cookies: Vec<_> = self.cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let url = if to.starts_with('/') { format!("{}{to}", self.url) } else { to.to_owned() };
        self.http.request(method, url).header(COOKIE, cookies.join("; "))
    }

    pub async fn send(&mut self, request: RequestBuilder) -> Result<HttpResponse> {
        let response = request.send().await?;
        for cookie in response.headers().get_all(SET_COOKIE) {
            let pair = cookie.to_str()?.split(';').next().and_then(|pair| pair.split_once('='));
            let (name, value) = pair.context("a cookie without a name")?;
            self.cookies.insert(name.to_owned(), value.to_owned());
        }
        Ok(HttpResponse {
            status: response.status(),
            headers: response.headers().clone(),
            text: response.text().await?,
        })
    }

    pub async fn get(&mut self, to: &str) -> Result<HttpResponse> {
        self.send(self.request(Method::GET, to)).await
    }

    pub async fn post(&mut self, path: &str, fields: &[(&str, &str)]) -> Result<HttpResponse> {
        let body = Url::parse_with_params(&self.url, fields)?.query().unwrap_or_default().to_owned();
        let request = self.request(Method::POST, path).header(ORIGIN, &self.url);
        self.send(request.header("content-type", "application/x-www-form-urlencoded").body(body)).await
    }

    pub async fn is_logged_in(&mut self) -> Result<bool> {
        Ok(self.get("/changes").await?.status == StatusCode::OK)
    }
}
