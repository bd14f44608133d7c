//! Sanitizes the byte stream from a NATS server as it arrives.
//!
//! The server forwards whatever a terminal wrote: subjects and headers that are not valid text, malformed headers, and
//! payloads as large as the server allows. The client library treats such bytes as a broken connection and closes it,
//! so one terminal could cut a node off from all others. Therefore:
//!
//! ```text
//!   subject, reply   bytes that no valid subject contains become `?`  ─▶ rejected as malformed, counted for its source
//!   headers          only a well-formed `traceparent` is kept         ─▶ processed as if it had no other headers
//!   payload          truncated to one byte over the size limit        ─▶ rejected as oversized
//! ```
//!
//! Invariants: each delivery is output once and in order, with its original payload up to that length; memory is
//! bounded by the longest line, for any input; the output does not depend on how the input is split into reads.

use super::unsubscribe::{LEFT, PendingUnsubscribes};
use bytes::{Buf, BytesMut};
use events::limits::MESSAGE_BYTES_MAX;
use std::io;
use std::sync::Arc;

/// The line length limit. The server's own lines, including its server list, are far shorter.
const LINE_BYTES_MAX: usize = 256 * 1024;
/// Longer header blocks are skipped.
const HEADERS_BYTES_MAX: usize = 4 * 1024;
/// One byte over the limit, so that ingress can tell that the message was oversized.
const PAYLOAD_BYTES_MAX: usize = MESSAGE_BYTES_MAX + 1;
/// `00-<32 hex>-<16 hex>-<2 hex>`.
const TRACEPARENT_BYTES: usize = 55;
const TRACEPARENT: &[u8] = b"traceparent";
/// Messages of servers to the auth callout: login requests and lists of connections. Each of a list's 1,024 clients
/// can choose a name of 1 KiB, which JSON escapes make six times as long.
const SERVER_PAYLOAD_BYTES_MAX: usize = 8 * 1024 * 1024;
const SERVER_KEY: &[u8] = b"Nats-Server-Xkey";
/// `X…`, an nkey.
const SERVER_KEY_BYTES: usize = 56;

/// Who wrote the messages that a connection delivers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Writers {
    #[default]
    Terminals,
    /// The servers themselves, on the auth callout's connection, where no client can publish. Their key header is kept too,
    /// and their messages are longer.
    Servers,
}

impl Writers {
    const fn payload_bytes_max(self) -> usize {
        match self {
            Writers::Terminals => PAYLOAD_BYTES_MAX,
            Writers::Servers => SERVER_PAYLOAD_BYTES_MAX,
        }
    }

    /// Returns the header to keep, as a complete header block.
    fn header(self, headers: &[u8]) -> Option<Vec<u8>> {
        let (name, value) = match self {
            Writers::Terminals => (TRACEPARENT, traceparent(headers)?.to_vec()),
            Writers::Servers => (SERVER_KEY, server_key(headers)?),
        };
        Some([b"NATS/1.0\r\n", name, b": ", &value, b"\r\n\r\n"].concat())
    }
}

/// The parser state of one connection.
#[derive(Debug, Default)]
pub struct Sanitizer {
    writers: Writers,
    next: Expectation,
    /// Servers that the server advertised.
    discovered: Vec<String>,
    unsubscribes: Arc<PendingUnsubscribes>,
}

/// What the parser expects next.
#[derive(Debug, Default)]
enum Expectation {
    #[default]
    Line,
    /// Headers of a delivery.
    Headers(Delivery),
    /// The payload of a delivery: bytes to keep, then bytes to drop, then the line end.
    Payload { keep: usize, leave_out: usize },
    /// Header bytes to skip before the payload.
    Skip(usize, Delivery),
}

/// The sanitized control line of a `MSG` or `HMSG`.
#[derive(Debug, Default)]
struct Delivery {
    /// Subject, subscription, and the reply subject if there is one.
    texts: Vec<u8>,
    headers: usize,
    payload: usize,
}

impl Sanitizer {
    /// Creates a sanitizer that also completes the unsubscribes that are pending in `unsubscribes`.
    #[must_use]
    pub fn with(writers: Writers, unsubscribes: Arc<PendingUnsubscribes>) -> Self {
        Sanitizer { writers, unsubscribes, ..Sanitizer::default() }
    }

    /// Moves complete data from `from` to `to`. An error means that the server violated the NATS protocol.
    pub fn sanitize(&mut self, from: &mut BytesMut, to: &mut BytesMut) -> io::Result<()> {
        while self.step(from, to)? {}
        Ok(())
    }

    /// Returns the servers that were advertised since the last call.
    pub fn take_discovered(&mut self) -> Vec<String> {
        std::mem::take(&mut self.discovered)
    }

    /// False if more bytes are needed.
    fn step(&mut self, from: &mut BytesMut, to: &mut BytesMut) -> io::Result<bool> {
        match &mut self.next {
            Expectation::Line => {
                let Some(end) = from.windows(2).position(|two| two == b"\r\n") else {
                    return if from.len() > LINE_BYTES_MAX {
                        Err(broken("unterminated protocol line"))
                    } else {
                        Ok(false)
                    };
                };
                let line = from.split_to(end);
                from.advance(2);
                self.line(&line, to)?;
                Ok(true)
            }
            Expectation::Headers(delivery) => {
                if from.len() < delivery.headers {
                    return Ok(false);
                }
                let headers = from.split_to(delivery.headers);
                self.next = std::mem::take(delivery).begin(self.writers, self.writers.header(&headers), to);
                Ok(true)
            }
            Expectation::Skip(left, delivery) => {
                let skipped = from.len().min(*left);
                from.advance(skipped);
                *left -= skipped;
                if *left > 0 {
                    return Ok(false);
                }
                self.next = std::mem::take(delivery).begin(self.writers, None, to);
                Ok(true)
            }
            Expectation::Payload { keep, leave_out } => {
                let kept = from.len().min(*keep);
                to.extend_from_slice(&from.split_to(kept));
                *keep -= kept;
                let left_out = from.len().min(*leave_out);
                from.advance(left_out);
                *leave_out -= left_out;
                if *keep + *leave_out > 0 || from.len() < 2 {
                    return Ok(false);
                }
                if from.split_to(2) != b"\r\n"[..] {
                    return Err(broken("payload length differs from the announced length"));
                }
                to.extend_from_slice(b"\r\n");
                self.next = Expectation::Line;
                Ok(true)
            }
        }
    }

    fn line(&mut self, line: &[u8], to: &mut BytesMut) -> io::Result<()> {
        if let Some(arguments) = line.strip_prefix(b"MSG ") {
            self.next = Delivery::parse(arguments, 1)?.begin(self.writers, None, to);
        } else if let Some(arguments) = line.strip_prefix(b"HMSG ") {
            let delivery = Delivery::parse(arguments, 2)?;
            self.next = match delivery.headers {
                0..=HEADERS_BYTES_MAX => Expectation::Headers(delivery),
                more => Expectation::Skip(more, delivery),
            };
        } else if let Some(info) = line.strip_prefix(b"INFO ") {
            to.extend_from_slice(b"INFO ");
            to.extend_from_slice(&self.info(info)?);
            to.extend_from_slice(b"\r\n");
        } else if let Some(subscription) = (line == b"PONG").then(|| self.unsubscribes.pong()).flatten() {
            to.extend_from_slice(format!("MSG {LEFT} {subscription} 0\r\n\r\n").as_bytes());
        } else {
            to.extend(line.iter().map(|&byte| if byte == b' ' { byte } else { cleaned(byte) }));
            to.extend_from_slice(b"\r\n");
        }
        Ok(())
    }

    /// The client is connected to the relay on this host, so it needs no TLS, and must not connect to other servers
    /// directly.
    fn info(&mut self, info: &[u8]) -> io::Result<Vec<u8>> {
        let mut info: serde_json::Value =
            serde_json::from_slice(info).map_err(|_| broken("missing INFO message"))?;
        if let Some(info) = info.as_object_mut() {
            for encryption in ["tls_required", "tls_available", "tls_verify"] {
                info.remove(encryption);
            }
            let urls = info.remove("connect_urls");
            let urls = urls.as_ref().and_then(|urls| urls.as_array()).into_iter().flatten();
            self.discovered.extend(urls.filter_map(|url| url.as_str().map(str::to_owned)));
        }
        Ok(info.to_string().into_bytes())
    }
}

impl Delivery {
    /// Parses the subject, the subscription id, an optional reply subject, and `numbers` lengths (header and total).
    fn parse(arguments: &[u8], numbers: usize) -> io::Result<Self> {
        let mut parts: Vec<&[u8]> = arguments.split(|&byte| byte == b' ').filter(|p| !p.is_empty()).collect();
        let mut last = || -> io::Result<usize> {
            let number = parts.pop().and_then(|part| std::str::from_utf8(part).ok()?.parse().ok());
            number.ok_or_else(|| broken("message without a length"))
        };
        let total = last()?;
        let headers = if numbers == 2 { last()? } else { 0 };
        let payload =
            total.checked_sub(headers).ok_or_else(|| broken("header length exceeds the total length"))?;
        if !(2..=3).contains(&parts.len()) {
            return Err(broken("malformed message"));
        }
        let mut texts = Vec::with_capacity(arguments.len());
        for part in parts {
            texts.extend(part.iter().copied().map(cleaned));
            texts.push(b' ');
        }
        Ok(Delivery { texts, headers, payload })
    }

    /// Writes the delivery's control line and the headers that are kept. The payload follows.
    fn begin(self, writers: Writers, headers: Option<Vec<u8>>, to: &mut BytesMut) -> Expectation {
        let keep = self.payload.min(writers.payload_bytes_max());
        to.extend_from_slice(if headers.is_some() { b"HMSG " } else { b"MSG " });
        to.extend_from_slice(&self.texts);
        match headers {
            Some(headers) => {
                to.extend_from_slice(format!("{} {}\r\n", headers.len(), headers.len() + keep).as_bytes());
                to.extend_from_slice(&headers);
            }
            None => to.extend_from_slice(format!("{keep}\r\n").as_bytes()),
        }
        Expectation::Payload { keep, leave_out: self.payload - keep }
    }
}

const fn cleaned(byte: u8) -> u8 {
    if byte.is_ascii_graphic() { byte } else { b'?' }
}

/// Extracts the public key with which a server encrypted its request.
fn server_key(headers: &[u8]) -> Option<Vec<u8>> {
    let value = value_of(SERVER_KEY, headers)?;
    (value.len() == SERVER_KEY_BYTES && value.iter().all(u8::is_ascii_alphanumeric)).then_some(value)
}

fn value_of(wanted: &[u8], headers: &[u8]) -> Option<Vec<u8>> {
    let named = |line: &[u8]| {
        let colon = line.iter().position(|&byte| byte == b':')?;
        let (name, value) = line.split_at(colon);
        name.eq_ignore_ascii_case(wanted).then(|| value[1..].trim_ascii().to_vec())
    };
    headers.split(|&byte| byte == b'\n').find_map(named)
}

/// Extracts the trace header's value, if it is well-formed.
fn traceparent(headers: &[u8]) -> Option<[u8; TRACEPARENT_BYTES]> {
    let value = value_of(TRACEPARENT, headers)?;
    let shaped = value.iter().all(|&byte| byte.is_ascii_hexdigit() || byte == b'-');
    shaped.then(|| value.try_into().ok())?
}

fn broken(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sanitized(delivered: &[u8]) -> Vec<u8> {
        let (mut from, mut to) = (BytesMut::from(delivered), BytesMut::new());
        Sanitizer::default().sanitize(&mut from, &mut to).unwrap();
        assert!(from.is_empty(), "everything is handed on");
        to.to_vec()
    }

    fn text(delivered: &[u8]) -> String {
        String::from_utf8(sanitized(delivered)).unwrap()
    }

    const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn messages_from_a_legitimate_terminal_are_unchanged() {
        let plain = b"MSG muster.v1.eu.up.s.dev_x.hello 7 _INBOX_dev_x.1 5\r\n\x00\xff\r\n\x01\r\nPING\r\n-ERR 'x y'\r\n";
        assert_eq!(sanitized(plain), plain);
        let headers = format!("NATS/1.0\r\ntraceparent: {TRACE}\r\n\r\n");
        let traced = format!("HMSG a.b 7 c {} {}\r\n{headers}hi\r\n", headers.len(), headers.len() + 2);
        assert_eq!(text(traced.as_bytes()), traced);
    }

    #[test]
    fn a_non_utf8_subject_never_becomes_a_valid_one() {
        assert_eq!(
            text(b"MSG a.\xff\xfe.hello 1 in\x0bbox\xc2\xa0 2\r\nhi\r\n"),
            "MSG a.??.hello 1 in?box?? 2\r\nhi\r\n"
        );
    }

    #[test]
    fn malformed_headers_are_dropped_and_the_message_is_kept() {
        for headers in [
            "NATS/1.0\r\n\u{e9}: a\r\n\r\n",
            "NATS/1.0 9x9\r\n\r\n",
            "HTTP\r\n\r\n",
            "NATS/1.0\r\nno colon\r\n\r\n",
            "",
        ] {
            let delivered = format!("HMSG s 1 r {} {}\r\n{headers}hi\r\n", headers.len(), headers.len() + 2);
            assert_eq!(text(delivered.as_bytes()), "MSG s 1 r 2\r\nhi\r\n", "{headers:?}");
        }
        let headers =
            format!("NATS/1.0\r\nx: {}\r\ntraceparent: {TRACE}\r\n\r\n", "y".repeat(HEADERS_BYTES_MAX));
        let delivered = format!("HMSG s 1 {} {}\r\n{headers}hi\r\n", headers.len(), headers.len() + 2);
        assert_eq!(text(delivered.as_bytes()), "MSG s 1 2\r\nhi\r\n", "too long to be looked at");
    }

    #[test]
    fn an_oversized_payload_is_truncated_and_still_detected_as_oversized() {
        let delivered = [b"MSG s 1 1000000\r\n", &vec![7; 1_000_000][..], b"\r\nPONG\r\n"].concat();
        let expected =
            [format!("MSG s 1 {PAYLOAD_BYTES_MAX}\r\n").as_bytes(), &[7; PAYLOAD_BYTES_MAX], b"\r\nPONG\r\n"]
                .concat();
        assert_eq!(sanitized(&delivered), expected);
    }

    #[test]
    fn the_client_learns_of_other_servers_through_this_node_only() {
        let mut sanitizer = Sanitizer::default();
        let info = br#"INFO {"version":"2.15.1","tls_required":true,"connect_urls":["10.0.0.2:4222"]}"#;
        let (mut from, mut to) = (BytesMut::from(&[info, &b"\r\n"[..]].concat()[..]), BytesMut::new());
        sanitizer.sanitize(&mut from, &mut to).unwrap();
        assert_eq!(to, &b"INFO {\"version\":\"2.15.1\"}\r\n"[..]);
        assert_eq!(sanitizer.take_discovered(), ["10.0.0.2:4222"]);
    }

    #[test]
    fn an_unterminated_line_does_not_exhaust_memory() {
        let mut from = BytesMut::from(&vec![b'x'; LINE_BYTES_MAX + 1][..]);
        assert!(Sanitizer::default().sanitize(&mut from, &mut BytesMut::new()).is_err());
    }

    #[test]
    fn only_servers_may_send_a_key_and_long_messages() {
        let key = format!("X{}", "A".repeat(55));
        let headers = format!("NATS/1.0\r\nNats-Server-Xkey: {key}\r\nOther: x\r\n\r\n");
        let question = "q".repeat(3_000);
        let (head, all) = (headers.len(), headers.len() + question.len());
        let delivered = format!("HMSG $SYS.REQ.USER.AUTH 1 r {head} {all}\r\n{headers}{question}\r\n");
        let sanitized = |writers| {
            let (mut from, mut to) = (BytesMut::from(delivered.as_bytes()), BytesMut::new());
            Sanitizer::with(writers, Arc::default()).sanitize(&mut from, &mut to).unwrap();
            String::from_utf8(to.to_vec()).unwrap()
        };
        let server = sanitized(Writers::Servers);
        assert!(server.contains(&key) && server.contains(&question) && !server.contains("Other"), "{server}");
        let terminal = sanitized(Writers::Terminals);
        assert!(!terminal.contains(&key) && terminal.len() < MESSAGE_BYTES_MAX + 100);
        assert!(server_key(b"Nats-Server-Xkey: short\r\n").is_none());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_come_out_once_and_as_text_regardless_of_read_boundaries(
            messages in proptest::collection::vec(
                (
                    proptest::collection::vec(any::<u8>(), 1..20),
                    proptest::option::of(proptest::collection::vec(any::<u8>(), 1..20)),
                    proptest::option::of(proptest::collection::vec(any::<u8>(), 0..60)),
                    proptest::collection::vec(any::<u8>(), 0..40),
                ),
                1..6,
            ),
            cuts in proptest::collection::vec(1usize..50, 1..20),
        ) {
            // The server never allows these bytes in a subject.
            let word = |bytes: &[u8]| -> Vec<u8> {
                bytes.iter().map(|&b| if b" \t\r\n".contains(&b) { b'x' } else { b }).collect()
            };
            let mut delivered = Vec::new();
            for (subject, reply, headers, payload) in &messages {
                let reply = reply.as_ref().map(|r| [&word(r)[..], b" "].concat()).unwrap_or_default();
                let texts = [&word(subject)[..], b" 9 ", &reply[..]].concat();
                let headers_len = headers.as_ref().map_or(0, Vec::len);
                match headers {
                    Some(_) => delivered.extend([b"HMSG ", &texts[..], format!("{headers_len} ").as_bytes()].concat()),
                    None => delivered.extend([b"MSG ", &texts[..]].concat()),
                }
                delivered.extend(format!("{}\r\n", headers_len + payload.len()).bytes());
                delivered.extend(headers.iter().flatten());
                delivered.extend(payload);
                delivered.extend(b"\r\n");
            }
            let whole = sanitized(&delivered);
            let (mut sanitizer, mut from, mut to) = (Sanitizer::default(), BytesMut::new(), BytesMut::new());
            let (mut rest, mut cuts) = (&delivered[..], cuts.iter().cycle());
            while !rest.is_empty() {
                let cut = rest.len().min(*cuts.next().unwrap());
                from.extend_from_slice(&rest[..cut]);
                rest = &rest[cut..];
                sanitizer.sanitize(&mut from, &mut to).unwrap();
            }
            prop_assert_eq!(&to[..], &whole[..]);
            let mut rest = &whole[..];
            for (.., payload) in &messages {
                let end = rest.windows(2).position(|two| two == b"\r\n").unwrap();
                prop_assert!(rest[..end].iter().all(|b| b.is_ascii_graphic() || *b == b' '));
                prop_assert_eq!(&rest[end + 2..end + 2 + payload.len()], &payload[..]);
                rest = &rest[end + 4 + payload.len()..];
            }
            prop_assert!(rest.is_empty());
        }
    }
}
