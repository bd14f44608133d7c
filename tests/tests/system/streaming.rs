//! A service with endless responses and WebSockets, and a client that sees exactly what is on the wire.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};
use testkit::http;

const PATIENCE: Duration = Duration::from_mins(1);
pub const WEBSOCKET: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                             Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
const SWITCHED: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\n\
                        Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n";

/// A path that ends in `socket` switches protocols and echoes, `endless` sends as fast as it can, `cut` ends early, and any
/// other path returns the request's head.
pub fn start_service() -> SocketAddr {
    http::serve(|request, socket| {
        match request.target().split('?').next().and_then(|path| path.rsplit('/').next()) {
            Some("socket") => {
                socket.write_all(http::head(101, SWITCHED).as_bytes())?;
                io::copy(&mut &*socket, &mut &*socket).map(drop)
            }
            Some("endless") => {
                io::copy(&mut b"HTTP/1.0 200 OK\r\n\r\n".chain(io::repeat(0x47)), socket).map(drop)
            }
            Some("cut") => {
                write!(socket, "{}4\r\npart\r\n", http::head(200, "Transfer-Encoding: chunked\r\n"))
            }
            _ => socket.write_all(&http::file(request.head.to_lowercase().as_bytes(), 0, usize::MAX)),
        }
    })
}

fn read_head(input: &mut BufReader<impl io::Read>) -> io::Result<String> {
    let mut head = String::new();
    while input.read_line(&mut head)? > 2 {}
    Ok(head.to_lowercase())
}

pub struct Connection {
    /// The response's head, in lower case.
    head: String,
    input: BufReader<TcpStream>,
}

impl Connection {
    pub fn get(address: impl std::fmt::Display, path: &str, headers: &str) -> Self {
        Connection::get_on(TcpStream::connect(address.to_string()).unwrap(), address, path, headers)
    }

    /// Reuses the connection after a response without a body.
    pub fn get_next(self, path: &str, headers: &str) -> Self {
        let socket = self.input.into_inner();
        let address = socket.peer_addr().unwrap();
        Connection::get_on(socket, address, path, headers)
    }

    fn get_on(mut socket: TcpStream, host: impl std::fmt::Display, path: &str, headers: &str) -> Self {
        socket.write_all(format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n").as_bytes()).unwrap();
        Connection::response_on(socket)
    }

    pub fn response_on(socket: TcpStream) -> Self {
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut input = BufReader::new(socket);
        Connection { head: read_head(&mut input).unwrap_or_default(), input }
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
    }

    /// Such as `200` or `403 revoked`.
    pub fn outcome(&self) -> String {
        Vec::from_iter(self.head.get(9..12).into_iter().chain(self.header("muster-reason"))).join(" ")
    }

    /// Everything up to the end of the connection, with any chunk framing.
    pub fn rest(mut self) -> String {
        let mut bytes = Vec::new();
        let _ = self.input.read_to_end(&mut bytes);
        String::from_utf8(bytes).unwrap()
    }

    pub fn echoes(&mut self) -> bool {
        const FRAME: &[u8; 8] = b"\x81\x82\0\0\0\0hi";
        let mut echo = [0; 8];
        self.input.get_mut().write_all(FRAME).is_ok()
            && self.input.read_exact(&mut echo).is_ok()
            && echo == *FRAME
    }

    #[track_caller]
    pub fn wait_until_closed(&mut self) {
        let started = Instant::now();
        loop {
            match self.input.read(&mut [0; 65_536]) {
                Ok(0) => return,
                Ok(_) => assert!(started.elapsed() < PATIENCE, "the stream is still open"),
                Err(error) => return assert_eq!(error.kind(), ErrorKind::ConnectionReset),
            }
        }
    }
}
