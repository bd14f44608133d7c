//! Reads forms that browsers send.

use super::FORM_BYTES_MAX;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::CONTENT_LENGTH;

/// Rejects a form whose declared size is too large, with an error that states the limit.
pub(super) async fn refuse_too_large(request: Request) -> Result<Request, (StatusCode, String)> {
    let length = request.headers().get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    if length.is_none_or(|length: usize| length <= FORM_BYTES_MAX) {
        return Ok(request);
    }
    let why = format!(
        "A form and its files must not exceed {} KiB. Go back and check the files that you selected.",
        FORM_BYTES_MAX >> 10
    );
    Err((StatusCode::PAYLOAD_TOO_LARGE, why))
}

/// Fields and their values, in page order. A field may be repeated.
#[derive(Clone)]
pub(super) struct Form(Vec<(String, String)>);

impl FromIterator<(String, String)> for Form {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(fields: I) -> Self {
        Form(fields.into_iter().collect())
    }
}

impl Form {
    #[must_use]
    pub(super) fn read(body: &[u8]) -> Self {
        form_urlencoded::parse(body).into_owned().collect()
    }

    /// The trimmed value of a field; empty if it is missing.
    #[must_use]
    pub(super) fn get(&self, name: &str) -> &str {
        self.0.iter().find(|(field, _)| field == name).map_or("", |(_, value)| value.trim())
    }

    pub(super) fn fields(&self) -> &[(String, String)] {
        &self.0
    }

    pub(super) fn all<'a>(&'a self, name: &'static str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(field, _)| field == name).map(|(_, value)| value.trim())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_form_that_is_too_large_is_refused_with_the_limit() {
        let of = |length: usize| Request::post("/").header(CONTENT_LENGTH, length).body(().into()).unwrap();
        assert!(refuse_too_large(of(FORM_BYTES_MAX)).await.is_ok());
        assert!(refuse_too_large(of(FORM_BYTES_MAX + 1)).await.unwrap_err().1.contains("256 KiB"));
    }

    #[test]
    fn a_field_may_come_several_times_and_text_is_kept_as_it_was_typed() {
        let form = Form::read("flag=a&reason=+50%25+off+%26+%3Cb%3E%0D%0A&flag=b".as_bytes());
        assert_eq!(form.all("flag").collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!((form.get("reason"), form.get("by")), ("50% off & <b>", ""));
    }
}
