//! Opens a connection to a server: directly or through the proxy, and with TLS if the URL requires it.

use super::{Endpoint, HttpClient, HttpError, place_of, within};
use crate::net::{DialError, Dialed, Dialer, Proxy, Reach, Route, Stream};
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;

#[derive(Clone, Copy)]
pub(crate) struct ConnectOptions {
    pub time_limit: Duration,
    /// Asks the proxy for a tunnel even without TLS.
    pub tunnels: bool,
    pub set_options: fn(&TcpStream) -> io::Result<()>,
}

pub(crate) struct Transport {
    pub stream: Box<dyn Stream>,
    /// The proxy that reads the requests, if they do not go straight to the server.
    pub proxy: Option<Proxy>,
    pub route: Route,
}

impl HttpClient {
    /// Connects to the server of `url`, for a caller that sends its own requests.
    pub(crate) async fn connect(&self, url: &str, options: ConnectOptions) -> Result<Transport, HttpError> {
        let place = place_of(url).ok_or_else(|| HttpError::Url(url.to_owned()))?;
        Ok(self.open(&place, None, options).await?.0)
    }

    pub(super) async fn open(
        &self,
        place: &Endpoint,
        reach: Option<Reach>,
        options: ConnectOptions,
    ) -> Result<(Transport, Reach), HttpError> {
        let ConnectOptions { time_limit, tunnels, set_options } = options;
        let dialer = Dialer {
            proxy: self.proxy.as_ref(),
            tunnels: tunnels || place.tls.is_some(),
            reach: reach.unwrap_or(Reach::Link),
            time_limit,
            first_address: 0,
        };
        let Dialed { stream, proxy, reach: reached } =
            dialer.dial(&place.host, place.port).await.map_err(|error| match error {
                DialError::Direct(error) => HttpError::Connect(error),
                DialError::Proxy(error) => HttpError::Proxy(error.to_string()),
                DialError::OutOfReach => HttpError::Redirect(place.uri.to_string()),
            })?;
        if let Err(error) = set_options(&stream) {
            tracing::debug!(%error, "cannot set socket options");
        }
        let route = Route::of(&stream).map_err(HttpError::Connect)?;
        let Some(name) = place.tls.clone() else {
            return Ok((
                Transport { stream: Box::new(stream), proxy: proxy.filter(|_| !tunnels), route },
                reached,
            ));
        };
        let stream = within(self.connector()?.connect(name, stream)).await?.map_err(HttpError::Connect)?;
        Ok((Transport { stream: Box::new(stream), proxy: None, route }, reached))
    }
}
