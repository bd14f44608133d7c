//! The caller's identity: the owner of the context, or a user who is logged in to the console.

use super::Api;
use super::freshness::Freshness;
use crate::context::Context;
use anyhow::Result;
use nodes::api::shapes::{Identity, PERSON_HEADER, Person};
use reqwest::RequestBuilder;
use zeroize::Zeroizing;

impl Api {
    /// Leaves out the context's token and certificate.
    pub fn without_credentials(context: &Context) -> Result<Self> {
        Api::with_credentials(context, None, None)
    }

    /// The same connections, with another token.
    #[must_use]
    pub fn with_token(&self, token: Zeroizing<String>) -> Api {
        Api { token: Some(token), freshness: Freshness::default(), ..self.clone() }
    }

    /// The same connections, in a person's name. Nodes allow that only to the role `console`.
    #[must_use]
    pub fn for_person(&self, person: Person) -> Api {
        Api { person: Some(person), freshness: Freshness::default(), ..self.clone() }
    }

    /// The caller's name and rights, from a node that knows every confirmed change.
    pub async fn identity(&self) -> Result<Identity> {
        self.freshness.forget_proof();
        self.get("/v1/me").await
    }

    pub(super) fn as_caller(&self, mut request: RequestBuilder) -> RequestBuilder {
        if let Some(token) = &self.token {
            request = request.bearer_auth(token.as_str());
        }
        if let Some(person) = &self.person {
            request = request.header(PERSON_HEADER, person.to_string());
        }
        request
    }
}
