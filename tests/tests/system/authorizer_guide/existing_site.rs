//! Replaces the guide's site with other nginx configurations, in front of a service that counts its requests.

use super::{Guide, Site, free_addresses};
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::SetOnce;

const FUNCTIONS: &str = r#"
stop() { for pid; do kill "$pid"; wait "$pid"; done; }
start_authorizer() {
    muster authorizer --config edge/existing.toml --state-dir edge/state >>authorizer.log 2>&1 & authorizer=$!
    until curl -fs "$ready"; do kill -0 $authorizer; sleep 0.1; done
}
start_nginx() {
    rm -rf site/cache site/access.log
    nginx -p "$PWD/site" -c nginx.conf -g "daemon off; user $(id -un) $(id -gn);" >>nginx.log 2>&1 & nginx=$!
    until test -s site/nginx.pid; do kill -0 $nginx; sleep 0.02; done
}
nginx=$(jobs -p '%?nginx.conf') authorizer=$(jobs -p '%?edge/authorizer.toml')
mkdir -p site/files/docs
seq 1000 >site/files/docs/index.html
echo "the site's own page" >site/files/error.html
echo 'kim:{PLAIN}secret' >site/users
head -c 3000000 /dev/zero >upload
"#;

#[derive(Default)]
pub struct Service {
    requests: AtomicUsize,
    /// A request for `held` gets no response before this is set.
    pub release: SetOnce<()>,
}

impl Service {
    /// The number of requests since the last call.
    pub fn take_requests(&self) -> usize {
        self.requests.swap(0, Ordering::SeqCst)
    }
}

/// The last segment of the path chooses the response.
async fn respond(
    State(service): State<Arc<Service>>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    service.requests.fetch_add(1, Ordering::SeqCst);
    let header = |name| headers.get(name).map_or("", |value| value.to_str().unwrap());
    let echo = format!("{method} {uri} {} {:?}", body.len(), ["host", "cookie", "x-real-ip"].map(header));
    match uri.path().rsplit('/').next().unwrap() {
        "login" if header("cookie") != "login=yes" => StatusCode::UNAUTHORIZED.into_response(),
        "moved" => {
            (StatusCode::FOUND, [("location", format!("http://{}/new", header("host")))]).into_response()
        }
        "download" => [("x-accel-redirect", "/docs/index.html")].into_response(),
        "receipt" => [("x-accel-redirect", "/live/1.pdf")].into_response(),
        "held" => {
            service.release.wait().await;
            [("x-accel-redirect", "/docs/index.html")].into_response()
        }
        "own-401" | "own-403" => {
            let status: StatusCode = uri.path()[uri.path().len() - 3..].parse().unwrap();
            let headers = [
                ("content-type", "application/problem+json"),
                ("www-authenticate", r#"Bearer realm="shop""#),
                ("set-cookie", "login=; Max-Age=0"),
                ("x-request-id", "7"),
            ];
            (status, headers, r#"{"title":"the cashier is signed out"}"#).into_response()
        }
        "silent" => std::future::pending().await,
        "device" => header("muster-device").to_owned().into_response(),
        last => {
            (last.parse().unwrap_or(StatusCode::OK), [("set-cookie", "a=b; Path=/")], echo).into_response()
        }
    }
}

pub struct ExistingSite {
    pub site: Site,
    pub service: Arc<Service>,
    /// The placeholders in configurations, and their addresses.
    addresses: [(&'static str, String); 5],
    _runtime: tokio::runtime::Runtime,
}

impl ExistingSite {
    /// Returns none if a program is missing.
    pub fn set_up() -> Option<Self> {
        let Guide { mut shell, authorizer, relay, site, .. } = Guide::set_up("")?;
        let (runtime, service) = (tokio::runtime::Runtime::new().unwrap(), Arc::<Service>::default());
        let [origin, private] = free_addresses();
        let listener = runtime.block_on(tokio::net::TcpListener::bind(&origin)).unwrap();
        let routes = axum::Router::new().fallback(respond).layer(DefaultBodyLimit::disable());
        runtime.spawn(axum::serve(listener, routes.with_state(service.clone())).into_future());
        shell.run(&format!(
            "{FUNCTIONS}site=http://{site} ready=http://{authorizer}/health/ready
            token=$(muster-agent --config terminal/agent.toml access-token --url $site --file terminal/token)"
        ));
        let addresses = [
            ("127.0.0.1:8080", site.clone()),
            ("127.0.0.1:8081", private),
            ("ORIGIN", origin),
            ("AUTHORIZER", authorizer),
            ("RELAY", relay),
        ];
        Some(ExistingSite { site: Site { shell, address: site }, service, addresses, _runtime: runtime })
    }

    pub fn run(&mut self, commands: &str) -> String {
        let localize = |text: String, (name, address): &(_, String)| text.replace(name, address);
        self.site.shell.run(&self.addresses.iter().fold(commands.to_owned(), localize))
    }

    pub fn restart_authorizer(&mut self, settings: &str) {
        self.run(&format!(
            "cat >edge/existing.toml <<'END'
            context = 'context.json'
            listen = 'AUTHORIZER'
            relay.listen = 'RELAY'
            relay.drain = '1s'
            {settings}\nEND
            stop $authorizer; start_authorizer"
        ));
    }

    /// Writes the configuration, without applying it.
    pub fn configure(&mut self, http: &str) {
        self.run(&format!(
            "cat >site/nginx.conf <<'END'
            pid nginx.pid;
            events {{}}
            http {{
                client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
                access_log off;
                root files;
                {http}
            }}\nEND"
        ));
    }

    pub fn restart_nginx(&mut self, http: &str) {
        self.configure(http);
        self.run("stop $nginx; start_nginx");
    }
}
