//! A POST request with a small JSON body and a small response. Redirects are not followed, because the request
//! carries credentials.

use super::{HttpClient, HttpError, Response, Sent, of_proxy, place_of, refusal};
use hyper::Request;
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE};
use std::time::Duration;

/// A complete response, with any status.
pub struct PostResponse {
    pub status: u16,
    pub retry_after: Option<Duration>,
    /// `None` if the body exceeds the caller's limit.
    pub body: Option<Vec<u8>>,
}

impl HttpClient {
    /// Sends `json`, which may be empty, and reads at most `body_limit` bytes of the response.
    pub async fn post(
        &self,
        url: &str,
        bearer: Option<&str>,
        json: Vec<u8>,
        body_limit: usize,
    ) -> Result<PostResponse, HttpError> {
        let place = place_of(url).ok_or_else(|| HttpError::Url(url.to_owned()))?;
        let mut request = Request::builder()
            .method("POST")
            .header(CONTENT_TYPE, "application/json")
            .header(CONTENT_LENGTH, json.len());
        if let Some(token) = bearer {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        let (Sent { response, connection, proxy }, _) = self.send(&place, None, request, json.into()).await?;
        let status = response.status().as_u16();
        if let (Some(proxy), 407) = (&proxy, status) {
            return Err(of_proxy(proxy, refusal(status)));
        }
        let retry_after = self.retry_after(response.headers());
        let mut stream =
            Response { from: 0, total: None, body: response.into_body(), _connection: connection };
        let mut body = Vec::new();
        while let Some(piece) = stream.piece().await? {
            if body.len() + piece.len() > body_limit {
                return Ok(PostResponse { status, retry_after, body: None });
            }
            body.extend_from_slice(&piece);
        }
        Ok(PostResponse { status, retry_after, body: Some(body) })
    }
}
