//! Reads an activation code from standard input, which keeps it out of the shell history.

use super::options::Signature;
use anyhow::Result;
use events::ids::LicenseId;
use events::license::code::{ActivationCode, CodeError};
use events::text::trim;
use nodes_api::{PlainCode, UseCode};
use nodes_client::exit::usage;
use nodes_client::stderr::say;
use std::io::{BufRead, IsTerminal, Read};
use zeroize::Zeroizing;

/// The maximum number of bytes to read for a code.
const CODE_BYTES_MAX: u64 = 1_024;

/// A request for the code with this id, or else for the one on standard input.
pub(crate) fn code_or_id(code_id: Option<LicenseId>, Signature { reason, by }: Signature) -> Result<UseCode> {
    Ok(UseCode { code: code_id.is_none().then(read_code).transpose()?, code_id, by: Some(by), reason })
}

pub(crate) fn read_code() -> Result<PlainCode> {
    if std::io::stdin().is_terminal() {
        say("Type the code:");
    }
    let mut text = Zeroizing::new(Vec::with_capacity(CODE_BYTES_MAX as usize));
    let mut input = std::io::stdin().lock().take(CODE_BYTES_MAX);
    // Interactive input ends at the first newline, but a file may begin with an empty line.
    match std::io::stdin().is_terminal() {
        true => input.read_until(b'\n', &mut text)?,
        false => input.read_to_end(&mut text)?,
    };
    let text = events::text::decode(&text).map_err(usage)?;
    let line = text.lines().find(|line| !trim(line).is_empty()).unwrap_or_default();
    let code: ActivationCode = line.parse().map_err(|why: CodeError| usage(why))?;
    Ok(PlainCode(Zeroizing::new(code.to_string())))
}
