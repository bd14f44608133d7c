//! MPEG-TS responses of unknown length that break off.

use super::rig::{Peer, Rig};
use super::{ok, refused};
use std::io::Read;
use std::ops::Range;
use testkit::http::head;

fn packets(numbers: Range<usize>) -> String {
    numbers.map(|number| format!("G{number:.<187}")).collect()
}

fn cut(body: &str) -> String {
    format!("{}{:x}\r\n{body}\r\n", head(200, "Transfer-Encoding: chunked\r\n"), body.len())
}

fn complete(body: &str) -> String {
    cut(body) + "0\r\n\r\n"
}

/// With HTTP/1.0, the body has no chunks, and a reset shows that it is incomplete.
fn watch(rig: &Rig) -> Peer {
    rig.raw(&format!("GET /{}-1/live HTTP/1.0\r\nHost: localhost\r\n\r\n", rig.secret))
}

fn body(mut player: Peer) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    while !player.line().is_empty() {}
    player.0.read_to_end(&mut body).ok().map(|_| body)
}

#[test]
fn a_live_stream_continues_with_whole_packets() {
    let rig = Rig::without_agent();
    let (player, first) = (watch(&rig), &packets(0..5)[..800]);
    assert_eq!(rig.serve(&cut(first)).header("X-Muster-Resume"), "");
    rig.serve(&refused(503, "unavailable"));
    assert_eq!(rig.serve(&cut(&packets(10..15)[100..])).header("X-Muster-Resume"), "1");
    rig.serve(&complete(&packets(20..25)));
    let rest = packets(11..15) + &packets(20..25);
    assert_eq!(body(player), Some([first.as_bytes(), &[0xff; 140], rest.as_bytes()].concat()));
}

#[test]
fn a_file_continues_where_it_broke_off() {
    let rig = Rig::without_agent();
    let (player, file) = (watch(&rig), packets(0..220));
    for response in [cut(&file[..1_000]), cut(&file[..40_000]), cut(&file[..35_000]), complete(&file)] {
        rig.serve(&response);
    }
    assert!(body(player) == Some(file.into_bytes()));
}

#[test]
fn a_refusal_other_content_or_constant_breaks_end_the_stream() {
    let rig = Rig::without_agent();
    for responses in [
        vec![refused(403, "revoked")],
        vec![refused(429, "too_many_streams")],
        vec![ok(&"<p>Off the air".repeat(100))],
        Vec::from_iter((1..=8).map(|number| cut(&packets(number..number + 5)))),
    ] {
        let player = watch(&rig);
        rig.serve(&cut(&packets(0..5)));
        for response in responses {
            assert_eq!(rig.serve(&response).header("X-Muster-Resume"), "1");
        }
        assert_eq!(body(player), None);
    }
}
