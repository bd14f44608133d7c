//! A mock webhook receiver that accepts, rejects, fails or hangs, and records accepted deliveries.

use super::{PATIENCE, in_time};
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use data_encoding::BASE64;
use hmac::{Hmac, KeyInit, Mac};
use nodes::config::{Secret, WebhookConfig};
use nodes::webhooks::SigningSecret;
use serde_json::Value;
use std::sync::Arc;
use tokio::sync::watch;

pub const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mood {
    Takes,
    /// Answers with this.
    Answers(u16),
    /// As a library for Standard Webhooks: 400 unless one of the signatures is of this secret.
    Verifies(&'static str),
    /// Reads the request and never answers.
    Hangs,
}

#[derive(Clone, Debug)]
pub struct Delivery {
    pub headers: HeaderMap,
    pub body: Bytes,
    pub event: Value,
}

impl Delivery {
    pub fn field(&self, name: &str) -> &str {
        self.event[name].as_str().unwrap()
    }
}

pub struct Listener {
    pub url: String,
    pub mood: watch::Sender<Mood>,
    /// All requests, whatever was answered.
    asked: watch::Sender<usize>,
    taken: watch::Sender<Vec<Delivery>>,
}

impl Listener {
    pub async fn start(mood: Mood) -> Arc<Self> {
        let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/muster", socket.local_addr().unwrap());
        let (mood, asked, taken) =
            (watch::Sender::new(mood), watch::Sender::new(0), watch::Sender::new(vec![]));
        let listener = Arc::new(Listener { url, mood, asked, taken });
        let app = Router::new().route("/muster", post(hear)).with_state(listener.clone());
        tokio::spawn(async move { axum::serve(socket, app).await });
        listener
    }

    pub fn webhook(&self, name: &str, events: &[&str]) -> WebhookConfig {
        WebhookConfig {
            name: name.to_owned(),
            url: Secret::new(self.url.clone()),
            secret: SigningSecret::parse(SECRET).unwrap(),
            events: events.iter().map(|&name| name.to_owned()).collect(),
            ca_file: None,
            proxy: None,
            timeout_ms: 60_000,
        }
    }

    pub fn taken(&self) -> Vec<Delivery> {
        self.taken.borrow().clone()
    }

    /// The types of what was taken, in the order in which it came.
    pub fn types(&self) -> Vec<String> {
        self.taken().iter().map(|delivery| delivery.field("type").to_owned()).collect()
    }

    /// Waits until the accepted deliveries satisfy `enough`.
    pub async fn until(&self, what: &str, enough: impl Fn(&[Delivery]) -> bool) -> Vec<Delivery> {
        let mut taken = self.taken.subscribe();
        let found = tokio::time::timeout(PATIENCE, taken.wait_for(|taken| enough(taken))).await;
        found.unwrap_or_else(|_| panic!("in vain: {what}; taken: {:?}", self.types())).unwrap().clone()
    }

    pub async fn asked(&self, times: usize) {
        let mut asked = self.asked.subscribe();
        in_time("an attempt", asked.wait_for(|asked| *asked >= times)).await.unwrap();
    }
}

/// Whether one of the delivery's signatures is of this secret: HMAC over id, time and body.
pub fn is_signed(secret: &str, headers: &HeaderMap, body: &[u8]) -> bool {
    let key = BASE64.decode(secret.trim_start_matches("whsec_").as_bytes()).unwrap();
    let mut mac = Hmac::<sha2::Sha256>::new_from_slice(&key).unwrap();
    let head = |name: &str| headers[name].to_str().unwrap();
    mac.update(format!("{}.{}.", head("webhook-id"), head("webhook-timestamp")).as_bytes());
    mac.update(body);
    let expected = format!("v1,{}", BASE64.encode(&mac.finalize().into_bytes()));
    head("webhook-signature").split(' ').any(|signature| signature == expected)
}

async fn hear(State(listener): State<Arc<Listener>>, headers: HeaderMap, body: Bytes) -> StatusCode {
    // Read before the request counts: a test changes the mood once it saw the request.
    let mut mood = *listener.mood.borrow();
    listener.asked.send_modify(|asked| *asked += 1);
    if mood == Mood::Hangs {
        mood = *listener.mood.subscribe().wait_for(|mood| *mood != Mood::Hangs).await.unwrap();
    }
    if let Mood::Answers(status) = mood {
        return StatusCode::from_u16(status).unwrap();
    }
    if let Mood::Verifies(secret) = mood
        && !is_signed(secret, &headers, &body)
    {
        return StatusCode::BAD_REQUEST;
    }
    let event = serde_json::from_slice(&body).unwrap();
    listener.taken.send_modify(|taken| taken.push(Delivery { headers, body, event }));
    StatusCode::NO_CONTENT
}
