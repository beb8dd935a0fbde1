//! The properties of the fuzzer `gossip`, which includes this file. The tests replay its inputs.
//!
//! An input for the nodes is a list of decrypted messages with [`SEPARATOR`] between them.
//! Each starts with a byte of flags for its route.

use std::time::Duration;

use picored_core::node::Input;
use picored_core::protocol::broadcast::News;
use picored_core::protocol::envelope::MAX_DATAGRAM;
use picored_core::protocol::message::Message;
use picored_core::protocol::route::Connection;

use crate::allocator::peak_of;
use crate::pair::{PER_INPUT, Pair};

/// Two bytes that are rare in messages. Lengths would have to change with each mutation.
pub(crate) const SEPARATOR: [u8; 2] = [0xf5, 0xf6];
const MAX_MESSAGES: usize = 16;
/// Longer messages travel as frames.
pub(crate) const MAX_PAYLOAD: usize = MAX_DATAGRAM - 100;

const TO_SECOND_NODE: u8 = 1;
const FROM_STRANGER: u8 = 2;
const AS_FRAME: u8 = 4;
const THEN_PAUSE: u8 = 8;

type Check = fn(&[u8]) -> bool;

/// Decoding is a thousand times as fast as running the nodes, so it is also fuzzed alone.
pub(crate) const PARSERS: &[(&str, Check)] = &[("encoding", check_encoding), ("nodes", check_nodes)];

/// Sends the messages of `input` to a new pair of nodes. Returns whether any of them is valid.
fn check_nodes(input: &[u8]) -> bool {
    let mut valid = split(input);
    valid.retain(|(_, payload)| check_encoding(payload));
    if valid.is_empty() {
        return false;
    }

    let mut pair = Pair::new();
    for (flags, payload) in valid {
        let receiver = usize::from(flags & TO_SECOND_NODE);
        let sender = (flags & FROM_STRANGER == 0).then_some(1 - receiver);
        let (from, data) = pair.seal(sender, payload);

        if flags & AS_FRAME != 0 || payload.len() > MAX_PAYLOAD {
            pair.deliver(receiver, Input::Frame { connection: Connection::Accepted(0), from, data });
        } else {
            pair.deliver(receiver, Input::Datagram { from, data });
        }
        if flags & THEN_PAUSE != 0 {
            pair.live(Duration::from_secs(1));
        }
    }

    // A stored value may do its harm only when a timer fires, or when the operator asks.
    pair.live(Duration::from_secs(5));
    for node in &pair.nodes {
        node.status();
    }
    true
}

/// Nodes pass on what they have decoded, so it must encode to the same meaning. Returns whether `payload` is a message.
pub(crate) fn check_encoding(payload: &[u8]) -> bool {
    let taken = peak_of(|| drop(Message::decode(payload)));
    assert!(taken <= PER_INPUT, "decoding allocates {taken} bytes");

    if let Some(news) = News::decode(payload) {
        assert_eq!(News::decode(&news.encode()), Some(news));
    }

    let Some(message) = Message::decode(payload) else { return false };
    assert_eq!(Message::decode(&message.encode()), Some(message));
    true
}

/// The flags and the payload of each message.
fn split(mut input: &[u8]) -> Vec<(u8, &[u8])> {
    let mut messages = Vec::new();
    while let [flags, rest @ ..] = input
        && messages.len() < MAX_MESSAGES
    {
        let end = rest.windows(SEPARATOR.len()).position(|bytes| bytes == SEPARATOR).unwrap_or(rest.len());
        messages.push((*flags, &rest[..end]));
        input = rest.get(end + SEPARATOR.len()..).unwrap_or_default();
    }
    messages
}
