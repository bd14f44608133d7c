//! Writes small MaxMind DB files.

use serde_json::Value;
use std::net::IpAddr;

/// A branch of the search tree.
#[derive(Clone, Copy)]
enum Record {
    Empty,
    Node(usize),
    Data(usize),
}

/// An IPv6 database with these networks, such as `192.0.2.0/24`. They must not overlap.
#[must_use]
pub fn database(networks: &[(&str, Value)]) -> Vec<u8> {
    let mut nodes = vec![[Record::Empty; 2]];
    let mut data = Vec::new();
    for (network, value) in networks {
        let (address, length) = network.split_once('/').unwrap();
        let (bits, skipped) = match address.parse().unwrap() {
            IpAddr::V4(address) => (u128::from(address.to_bits()), 96),
            IpAddr::V6(address) => (address.to_bits(), 0),
        };
        let side = |depth: usize| (bits >> (127 - depth) & 1) as usize;
        let last = skipped + length.parse::<usize>().unwrap() - 1;
        let node = (0..last).fold(0, |node, depth| {
            if let Record::Node(next) = nodes[node][side(depth)] {
                return next;
            }
            nodes[node][side(depth)] = Record::Node(nodes.len());
            nodes.push([Record::Empty; 2]);
            nodes.len() - 1
        });
        nodes[node][side(last)] = Record::Data(data.len());
        data.extend(encode(value));
    }
    let number = |record: &Record| match *record {
        Record::Empty => nodes.len(),
        Record::Node(next) => next,
        Record::Data(offset) => nodes.len() + 16 + offset,
    };
    let tree = nodes.iter().flatten().flat_map(|record| (number(record) as u32).to_be_bytes()).collect();
    let short = |number: u8| field(5, 1, &[number]);
    let metadata = map(vec![
        ("binary_format_major_version", short(2)),
        ("binary_format_minor_version", short(0)),
        ("build_epoch", field(9, 1, &[1])),
        ("database_type", encode(&"Test".into())),
        ("description", encode(&serde_json::json!({ "en": "Test" }))),
        ("ip_version", short(6)),
        ("languages", field(11, 1, &encode(&"en".into()))),
        ("node_count", field(6, 4, &(nodes.len() as u32).to_be_bytes())),
        ("record_size", short(32)),
    ]);
    [tree, vec![0; 16], data, b"\xab\xcd\xefMaxMind.com".to_vec(), metadata].concat()
}

fn encode(value: &Value) -> Vec<u8> {
    match value {
        Value::String(text) => field(2, text.len(), text.as_bytes()),
        Value::Number(number) if let Ok(short) = u16::try_from(number.as_u64().unwrap()) => {
            field(5, 2, &short.to_be_bytes())
        }
        Value::Number(number) => field(6, 4, &(number.as_u64().unwrap() as u32).to_be_bytes()),
        Value::Bool(yes) => field(14, usize::from(*yes), &[]),
        other => {
            map(other.as_object().unwrap().iter().map(|(key, value)| (key.as_str(), encode(value))).collect())
        }
    }
}

fn map(entries: Vec<(&str, Vec<u8>)>) -> Vec<u8> {
    let size = entries.len();
    field(
        7,
        size,
        &Vec::from_iter(entries.into_iter().flat_map(|(key, value)| [encode(&key.into()), value].concat())),
    )
}

fn field(kind: u8, size: usize, payload: &[u8]) -> Vec<u8> {
    assert!(size < 29, "longer fields need further size bytes");
    let head = if kind < 8 { vec![kind << 5 | size as u8] } else { vec![size as u8, kind - 7] };
    [&head, payload].concat()
}
