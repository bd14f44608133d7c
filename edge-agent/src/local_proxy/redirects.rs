//! Rewrites redirects. A player drops `Authorization` when it is redirected to another origin, but here it sees only one.

use super::origins::origin_of;
use super::routes::{Links, url_text};
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderValue, LOCATION};
use parking_lot::Mutex;
use std::collections::VecDeque;
use url::{Position, Url};

const REMEMBERED_MAX: usize = 256;

/// The latest URLs, without their queries, that must not receive `Authorization`.
#[derive(Default)]
pub struct Redirects(Mutex<VecDeque<String>>);

impl Redirects {
    pub fn prepare_request(&self, headers: &mut HeaderMap, url: &Url) {
        if headers.contains_key(AUTHORIZATION) && self.is_foreign(url) {
            headers.remove(AUTHORIZATION);
        }
    }

    fn is_foreign(&self, url: &Url) -> bool {
        self.0.lock().iter().any(|it| it == url.as_str())
    }

    /// Returns the local form of the response's `Location`. `query` is that of the request.
    pub fn location(&self, response: &HeaderMap, links: &Links, query: Option<&str>) -> Option<HeaderValue> {
        let reference = url_text(response.get(LOCATION)?.as_bytes());
        let link = links.base.join(&reference).ok()?;
        let target = links.routes.target(link.clone())?;
        let resource = &target[..Position::AfterPath];
        // The site insists on plain HTTP, where the token must not go.
        if link.scheme() != target.scheme() && (resource, target.query()) == (links.base.as_str(), query) {
            return None;
        }
        let leaves = origin_of(&target) != origin_of(&links.base) || self.is_foreign(&links.base);
        let mut foreign = self.0.lock();
        foreign.retain(|it| it != resource);
        if leaves && !links.routes.is_site(&target) && link.username().is_empty() {
            foreign.truncate(REMEMBERED_MAX - 1);
            foreign.push_front(resource.to_owned());
        }
        links.rewrite(&reference)?.try_into().ok()
    }
}
