//! A mock authorizer that checks proofs. A token is `sSESSION.nNONCE.` and padding up to the size limit.

use edge_agent::license::wire::{Answer, Nonce};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard};
pub use testkit::http::response;

/// As a scripted response: the server never answers.
pub const HANG: &str = "hang";

#[derive(Default)]
pub struct State {
    pub requests: usize,
    pub sessions: usize,
    /// The bearer token of the last nonce request.
    pub bearer: Option<String>,
    pub renew_in: u32,
    pub expires_in: u32,
    /// Scripted responses: each has a route, and the raw response to the next request to that route.
    pub script: VecDeque<(&'static str, String)>,
    nonces_issued: u8,
    /// The session of each unused nonce.
    nonces: BTreeMap<u8, String>,
}

pub struct Authorizer {
    pub url: String,
    state: Arc<Mutex<State>>,
}

pub fn refusal(status: u16, headers: &str, reason: &str) -> String {
    response(status, headers, &json!({"error": reason, "message": "as scripted"}).to_string())
}

impl Authorizer {
    pub fn start(tls: Option<Arc<ServerConfig>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url =
            format!("http{}://{}", if tls.is_some() { "s" } else { "" }, listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(State { renew_in: 200, expires_in: 300, ..State::default() }));
        let shared = state.clone();
        std::thread::spawn(move || {
            for tcp in listener.incoming() {
                let (tcp, tls, state) = (tcp.unwrap(), tls.clone(), shared.clone());
                std::thread::spawn(move || match tls {
                    Some(tls) => serve(StreamOwned::new(ServerConnection::new(tls).unwrap(), tcp), &state),
                    None => serve(tcp, &state),
                });
            }
        });
        Authorizer { url, state }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub fn script(&self, route: &'static str, response: impl Into<String>) {
        self.state().script.push_back((route, response.into()));
    }
}

fn serve(stream: impl Read + Write, state: &Mutex<State>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let head: Vec<_> =
        (&mut stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let header = |wanted: &str| {
        let mut headers = head.iter().filter_map(|line| line.split_once(": "));
        headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value)
    };
    let mut body = vec![0; header("content-length").unwrap_or("0").parse().unwrap()];
    stream.read_exact(&mut body)?;
    let route = head
        .first()
        .ok_or(io::ErrorKind::UnexpectedEof)?
        .trim_start_matches("POST /muster/")
        .trim_start_matches("GET /muster/")
        .trim_end_matches(" HTTP/1.1");
    let bearer = header("authorization").and_then(|value| value.strip_prefix("Bearer "));
    let response = state.lock().unwrap().respond(route, bearer, &body);
    if response == HANG {
        return stream.read_to_end(&mut body).map(drop);
    }
    stream.get_mut().write_all(response.as_bytes())?;
    stream.get_mut().flush()
}

impl State {
    fn respond(&mut self, route: &str, bearer: Option<&str>, body: &[u8]) -> String {
        self.requests += 1;
        if let Some((_, response)) = self.script.pop_front_if(|(scripted, _)| *scripted == route) {
            return response;
        }
        match route {
            "nonce" => {
                self.bearer = bearer.map(str::to_owned);
                self.sessions += usize::from(bearer.is_none());
                let renewed = bearer.map(|token| token.split('.').next().unwrap().to_owned());
                self.nonces_issued += 1;
                self.nonces.insert(self.nonces_issued, renewed.unwrap_or(format!("s{}", self.sessions)));
                response(
                    200,
                    "",
                    &json!({"nonce": Nonce([self.nonces_issued; 32]), "expires_in": 60}).to_string(),
                )
            }
            "session" => self.grant(&serde_json::from_slice(body).unwrap()),
            _ => refusal(404, "", "not_found"),
        }
    }

    fn grant(&mut self, request: &Value) -> String {
        let nonce: Nonce = request["nonce"].as_str().unwrap().parse().unwrap();
        let Some(session) = self.nonces.remove(&nonce.0[0]) else { return refusal(401, "", "invalid_nonce") };
        let answer = json!({
            "token": request["token"], "device_key": request["device_key"], "at": request["at"],
            "proof": request["proof"], "expires": 0,
        });
        let answer: Answer = serde_json::from_value(answer).unwrap();
        if !answer.proves(&request["app"].as_str().unwrap().parse().unwrap(), nonce) {
            return refusal(401, "", "invalid_proof");
        }
        let grant = json!({
            "access_token": format!("{:x<4096}", format!("{session}.n{}.", nonce.0[0])), "token_type": "Bearer",
            "expires_in": self.expires_in, "renew_in": self.renew_in, "device": "dev_1", "plan": "basic",
            "entitlements": ["live"],
        });
        response(200, "", &format!("{grant:#}\n"))
    }
}
