//! The caller's identity: the owner of the context, or a user who is logged in to the console.

use super::Api;
use super::freshness::Freshness;
use super::transport::Transport;
use crate::context::Context;
use anyhow::Result;
use nodes_api::{Identity, PERSON_HEADER, Person, endpoints};
use reqwest::{Method, RequestBuilder};
use zeroize::Zeroizing;

impl Api {
    /// Leaves out the context's token and certificate.
    pub fn without_credentials(context: &Context) -> Result<Self> {
        let anonymous = Context { token: None, client: None, ..context.clone() };
        Ok(Api::over(Transport::load(anonymous)?, context.apis.clone()))
    }

    /// Returns a client that shares these connections, but uses another token.
    #[must_use]
    pub fn with_token(&self, token: Zeroizing<String>) -> Api {
        Api { token: Some(token), freshness: Freshness::default(), ..self.clone() }
    }

    /// Returns a client that shares these connections, and acts on behalf of a user. Nodes allow this only for the role
    /// `console`.
    #[must_use]
    pub fn for_person(&self, person: Person) -> Api {
        Api { person: Some(person), freshness: Freshness::default(), ..self.clone() }
    }

    /// The caller's name and permissions, from a node that has applied every acknowledged change.
    pub async fn identity(&self) -> Result<Identity> {
        self.freshness.forget_proof();
        self.get(endpoints::ME).await
    }

    /// Starts a request with the caller's current credentials.
    pub(crate) fn request(&self, method: Method, url: &str, path: &str) -> RequestBuilder {
        let Transport { http, token } = self.transport.current();
        let mut request = http.request(method, format!("{url}{path}"));
        if let Some(token) = self.token.as_ref().or(token.as_ref()) {
            request = request.bearer_auth(token.as_str());
        }
        if let Some(person) = &self.person {
            request = request.header(PERSON_HEADER, person.to_string());
        }
        request
    }
}
