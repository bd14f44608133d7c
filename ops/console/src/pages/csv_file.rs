//! Tables as CSV downloads, which a spreadsheet shows as text.

use super::PageError;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use ops_present::output::Column;
use provisioning::table::{BYTE_ORDER_MARK, shown};

/// `name` is used in an HTTP header, so it must not contain user-supplied text.
pub(super) fn download<T>(name: &str, items: &[T], columns: &[Column<T>]) -> Result<Response, PageError> {
    Ok(attachment(name, encode(items, columns).map_err(anyhow::Error::from)?))
}

/// As [`download`], for a file that is already encoded.
pub(crate) fn attachment(name: &str, bytes: Vec<u8>) -> Response {
    let disposition = format!("attachment; filename=\"{name}.csv\"");
    ([(CONTENT_TYPE, "text/csv; charset=utf-8".to_owned()), (CONTENT_DISPOSITION, disposition)], bytes)
        .into_response()
}

fn encode<T>(items: &[T], columns: &[Column<T>]) -> csv::Result<Vec<u8>> {
    let mut writer = csv::Writer::from_writer(BYTE_ORDER_MARK.to_vec());
    writer.write_record(columns.iter().map(|(name, _)| name))?;
    for item in items {
        writer.write_record(columns.iter().map(|(_, cell)| shown(&cell(item)).into_owned()))?;
    }
    writer.into_inner().map_err(|error| error.into_error().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_text_cannot_become_a_formula_or_escape_its_cell() {
        let columns: &[Column<&str>] = &[("name", |name| (*name).to_owned())];
        let bytes = encode(&["=1+1", "Müller, \"Süd\""], columns).unwrap();
        assert_eq!(String::from_utf8(bytes).unwrap(), "\u{feff}name\n'=1+1\n\"Müller, \"\"Süd\"\"\"\n");
    }
}
