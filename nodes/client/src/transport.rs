//! The HTTPS client and the token, which are rebuilt when the files that a context names change.

use crate::context::{ClientCertificate, Context};
use crate::exit::{UNREACHABLE, coded, usage};
use crate::files::{read_one_secret, read_pem};
use anyhow::{Context as _, Result};
use platform::reloadable::Reloadable;
use reqwest::{Certificate, Identity};
use std::time::Duration;
use zeroize::Zeroizing;

const CONNECT_WITHIN: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub(crate) struct Transport {
    /// Owns the connection pool, so no request after a reload uses a connection with the previous certificates.
    pub(crate) http: reqwest::Client,
    pub(crate) token: Option<Zeroizing<String>>,
}

impl Transport {
    pub(crate) fn load(context: Context) -> Result<Reloadable<Self>> {
        let pair = context.client.iter().flat_map(|client| [&client.certificate, &client.key]);
        let mut files: Vec<_> = pair.chain(&context.token).chain([&context.ca]).cloned().collect();
        // A pipe can be read only once.
        if !files.iter().all(|file| file.is_file()) {
            files.clear();
        }
        Reloadable::load(files, move || Transport::read(&context))
    }

    fn read(context: &Context) -> Result<Self> {
        crate::tls::install_provider();
        let token = context.token.as_deref().map(read_one_secret).transpose()?;
        let invalid = || format!("{} is not a CA certificate in PEM format", context.ca.display());
        let authorities =
            Certificate::from_pem_bundle(read_pem(&context.ca)?.as_bytes()).with_context(invalid)?;
        if authorities.is_empty() {
            // No node can be verified, so the exit status is that for a wrong CA.
            return Err(coded(UNREACHABLE, invalid()));
        }
        let builder = reqwest::Client::builder()
            .tls_backend_rustls()
            .tls_certs_only(authorities)
            .https_only(true)
            .user_agent(platform::USER_AGENT)
            .no_proxy()
            .connect_timeout(CONNECT_WITHIN);
        let Some(ClientCertificate { certificate, key }) = &context.client else {
            return Ok(Transport { http: builder.build().context("preparing the HTTPS client")?, token });
        };
        let both = Zeroizing::new([read_pem(certificate)?.as_str(), read_pem(key)?.as_str()].concat());
        let (certificate, key) = (certificate.display(), key.display());
        let wrong = || format!("{certificate} and {key} are not a matching certificate and key");
        let identity = Identity::from_pem(both.as_bytes()).with_context(wrong).map_err(usage)?;
        let preparing = || format!("preparing the HTTPS client with {certificate} and {key}");
        Ok(Transport { http: builder.identity(identity).build().with_context(preparing)?, token })
    }
}
