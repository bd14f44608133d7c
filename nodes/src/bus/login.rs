//! This node's login to NATS. Its file is read again for each connection, so that a renewal needs no restart.

use crate::config::NatsLogin;
use async_nats::{Auth, AuthError, ConnectOptions, ServerAddr};
use data_encoding::BASE32_NOPAD;
use events::identity::nkey::{NatsKey, NkeyKind, seed_text};
use zeroize::Zeroizing;

/// Credentials in the URL are used only if the configuration has no other login.
pub(super) fn options(login: &NatsLogin, of_url: Option<&ServerAddr>) -> ConnectOptions {
    let (login, of_url) = (login.clone(), of_url.cloned());
    ConnectOptions::with_auth_callback(move |nonce| std::future::ready(auth(&login, of_url.as_ref(), &nonce)))
}

fn auth(login: &NatsLogin, of_url: Option<&ServerAddr>, nonce: &[u8]) -> Result<Auth, AuthError> {
    let mut auth = Auth::new();
    match login {
        NatsLogin::Anonymous => {
            let named = of_url.and_then(|url| Some((url.username()?.to_owned(), url.password()?.to_owned())));
            (auth.username, auth.password) = named.unzip();
        }
        NatsLogin::Password { user, password } => {
            auth.username = Some(user.clone());
            auth.password = Some(password.read_again().expose().to_owned());
        }
        NatsLogin::Nkey { seed } => {
            let key = key_of(seed.read_again().expose());
            let key = key.ok_or_else(|| AuthError::new("`nats.nkey_file` does not contain a user seed"))?;
            auth.nkey = Some(key.public_text());
            auth.signature = Some(key.sign(nonce).to_vec());
        }
    }
    Ok(auth)
}

fn key_of(text: &str) -> Option<NatsKey> {
    let raw = Zeroizing::new(BASE32_NOPAD.decode(text.as_bytes()).ok()?);
    let seed = raw.get(2..)?.first_chunk()?;
    (*seed_text(NkeyKind::User, seed) == text).then(|| NatsKey::from_seed(seed))
}
