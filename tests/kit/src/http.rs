//! A scripted HTTP/1.1 server. Responses are raw bytes, so that a test can send broken ones, which no library does.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

pub struct Request {
    pub head: String,
    /// The number of earlier connections to the server.
    pub number: usize,
}

impl Request {
    /// Reads no further than the end of the head.
    pub fn read(stream: &mut impl Read, number: usize) -> io::Result<Self> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte)?;
            head.push(byte[0].into());
        }
        Ok(Request { head, number })
    }

    #[must_use]
    pub fn target(&self) -> &str {
        self.head.split(' ').nth(1).unwrap()
    }

    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// The start of the requested range.
    #[must_use]
    pub fn offset(&self) -> usize {
        self.header("Range")
            .map_or(0, |range| range.trim_start_matches("bytes=").trim_end_matches('-').parse().unwrap())
    }
}

/// Answers one request per connection, each on its own thread. A client may disconnect at any time.
pub fn serve(
    answer: impl Fn(&Request, &mut TcpStream) -> io::Result<()> + Send + Sync + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let answer = Arc::new(answer);
    std::thread::spawn(move || {
        for (number, mut stream) in listener.incoming().map(Result::unwrap).enumerate() {
            let answer = answer.clone();
            std::thread::spawn(move || answer(&Request::read(&mut stream, number)?, &mut stream));
        }
    });
    address
}

/// Serves a file with range requests, and returns its URL.
#[must_use]
pub fn serve_file(bytes: Vec<u8>) -> String {
    let address = serve(move |request, stream| stream.write_all(&file(&bytes, request.offset(), usize::MAX)));
    format!("http://{address}/artifact")
}

/// Each of the `headers` ends with CRLF.
#[must_use]
pub fn head(status: u16, headers: &str) -> String {
    format!("HTTP/1.1 {status} X\r\n{headers}\r\n")
}

#[must_use]
pub fn response(status: u16, headers: &str, body: &str) -> String {
    head(status, &format!("{headers}Connection: close\r\nContent-Length: {}\r\n", body.len())) + body
}

/// Announces a file from `offset` on, and breaks off after `sent_max` bytes of it.
#[must_use]
pub fn file(bytes: &[u8], offset: usize, sent_max: usize) -> Vec<u8> {
    let rest = &bytes[offset..];
    let length = format!("Content-Length: {}\r\n", rest.len());
    let head = match offset {
        0 => head(200, &length),
        _ => head(
            206,
            &format!("{length}Content-Range: bytes {offset}-{}/{}\r\n", bytes.len() - 1, bytes.len()),
        ),
    };
    [head.as_bytes(), &rest[..sent_max.min(rest.len())]].concat()
}
