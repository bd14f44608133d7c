//! Connects the requests to the renewal loop, which runs while the proxy is in use.

use super::problem::Problem;
use super::tokens::Tokens;
use crate::access::{AccessError, Current, Demand, TokenConsumer, TokenFile};
use crate::license::client::ClientError;
use futures::future::OptionFuture;
use hyper::StatusCode;
use serde_json::json;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::timeout;

pub struct Requests<'a> {
    pub tokens: &'a Tokens,
    pub file: &'a TokenFile,
}

impl TokenConsumer for Requests<'_> {
    type Error = Infallible;

    async fn wait(&mut self, pause: Duration) -> Demand {
        let _ = timeout(pause, self.tokens.wanted.notified()).await;
        while !self.tokens.keep_renewing() {
            self.tokens.wanted.notified().await;
        }
        // The file may have a token from before a restart, or from another process that shares the session.
        if let Some(grant) = self.file.stored() {
            self.tokens.adopt(grant.into());
        }
        self.tokens.demand()
    }

    async fn receive(&mut self, result: Result<Current, AccessError>) -> Result<(), Infallible> {
        let (token, error) = match result {
            Ok(current) => (Some(current.grant.into()), current.renewal_error),
            Err(error) => (None, Some(error)),
        };
        let problem = OptionFuture::from(error.as_ref().map(|error| self.explain(error))).await;
        self.tokens.publish(token, problem);
        Ok(())
    }
}

impl Requests<'_> {
    /// The response for a request that needs a token.
    async fn explain(&self, error: &AccessError) -> Problem {
        let renewing = || Problem::unavailable("connecting", "the terminal is renewing its lease; try again");
        match error {
            // The agent has renewed the lease during the exchange, or is about to.
            AccessError::Refused(refusal) if refusal.reason == "license_token_expired" => renewing(),
            AccessError::Refused(refusal) => match StatusCode::from_u16(refusal.status) {
                Ok(status) if status.is_client_error() && !error.is_about_nonce() => {
                    Problem::new(status, &refusal.reason, &refusal.message)
                }
                _ => Problem::unavailable(&refusal.reason, &refusal.message),
            },
            AccessError::Agent(ClientError::Refused { refused, explained }) if !error.is_transient() => {
                // The state has the more specific reason, under the name that the authorizer uses.
                let state = json!(self.file.exchange().terminal_state().await);
                let reason = state["reason"].as_str().or(state["why_not"].as_str());
                match reason.unwrap_or(&refused.to_string()).to_ascii_lowercase().as_str() {
                    // The cluster has not said that the license has ended, so the agent may be about to renew the lease.
                    "expired" if state["reason"].is_null() => renewing(),
                    // The license has arrived since the refusal.
                    "no_license" if state["play"] == true => renewing(),
                    reason @ "connecting" => Problem::unavailable(reason, explained),
                    reason => Problem::new(StatusCode::FORBIDDEN, reason, explained),
                }
            }
            AccessError::Agent(_) => Problem::unavailable("agent_unavailable", error),
            _ if error.is_about_certificate() => Problem::bad_gateway("invalid_certificate", error),
            AccessError::Http { .. } | AccessError::Timeout(_) => Problem::unavailable("unavailable", error),
            AccessError::BadResponse { .. } | AccessError::File { .. } => {
                Problem::bad_gateway("session_failed", error)
            }
        }
    }
}
