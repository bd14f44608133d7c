//! Opens a connection to a server: directly or through the proxy, and with TLS if the URL requires it.

use super::{
    Endpoint, HttpClient, HttpError, Proxy, Reach, connect_through, connect_within, of_proxy, place_of,
    within,
};
use std::io;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

type SetOptions = fn(&TcpStream) -> io::Result<()>;

pub(crate) struct Transport {
    pub stream: Box<dyn Stream>,
    /// The proxy that reads the requests, if they do not go straight to the server.
    pub proxy: Option<Proxy>,
}

impl HttpClient {
    /// Connects to the server of `url`, for a caller that sends its own requests.
    pub(crate) async fn connect(&self, url: &str, set_options: SetOptions) -> Result<Transport, HttpError> {
        let place = place_of(url).ok_or_else(|| HttpError::Url(url.to_owned()))?;
        Ok(self.open(&place, None, set_options).await?.0)
    }

    pub(super) async fn open(
        &self,
        place: &Endpoint,
        reach: Option<Reach>,
        set_options: SetOptions,
    ) -> Result<(Transport, Reach), HttpError> {
        let named = Reach::of_name(&place.host);
        // A proxy cannot reach a server on this terminal.
        let proxy = if named == Reach::Link { None } else { self.proxy()? };
        let (stream, reached) = match &proxy {
            None => connect_within(place, reach).await?,
            Some(_) if reach.is_some_and(|reach| named > reach) => {
                return Err(HttpError::Redirect(place.uri.to_string()));
            }
            Some(proxy) => (connect_through(proxy, place).await.map_err(|why| of_proxy(proxy, why))?, named),
        };
        if let Err(error) = set_options(&stream) {
            tracing::debug!(%error, "cannot set socket options");
        }
        let Some(name) = place.tls.clone() else {
            return Ok((Transport { stream: Box::new(stream), proxy }, reached));
        };
        let stream = within(self.connector()?.connect(name, stream)).await?.map_err(HttpError::Connect)?;
        Ok((Transport { stream: Box::new(stream), proxy: None }, reached))
    }
}
