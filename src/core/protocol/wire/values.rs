//! The bytes of cluster-wide values and of the results for them.

use super::{Wire, fields, kinds};
use crate::protocol::values::{Page, Summary, Write};
use crate::types::value_status::{ResultState, ValueResult};

fields!(fixed Write { counter, node, text });
fields!(fixed Summary { digest, counter });
fields!(fixed Page { request, digest, floor, is_last, entries });
fields!(fixed ValueResult { state, text });
// The number 5 is retired.
kinds!(ResultState { 0 NoHandler, 1 Done, 2 Pending, 3 Failed, 4 Unreachable, 6 Stopped, 7 Blocked });

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::envelope::{MAX_DATAGRAM, overhead};
    use crate::protocol::message::Message;
    use crate::protocol::values::tests::store;
    use crate::types::name::{MAX_LEN, ValueKey};

    fn response(key: ValueKey, revision: String, text: &str) -> Message {
        Message::ResultResponse { key, revision, result: ValueResult::new(ResultState::Failed, text) }
    }

    #[test]
    fn messages_keep_their_bytes() {
        let key: ValueKey = "k".parse().unwrap();
        let entries = store("n", [("k".to_owned(), 5)], Some("v")).entries.into_iter().collect();
        let page = Page { request: 7, digest: 9, floor: 2, is_last: true, entries };
        for (message, bytes) in [
            (Message::ValuesRequest { request: 7, after: Some(key.clone()) }, &b"\x1a\x07\x01\x01k"[..]),
            (Message::ValuesPage(page), b"\x1b\x07\x09\x02\x01\x01\x01k\x05\x01n\x01\x01v"),
            (Message::ResultRequest(key.clone()), b"\x1c\x01k"),
            (response(key, "5-n".into(), "x"), b"\x1d\x01k\x035-n\x03\x01x"),
        ] {
            assert_eq!(message.encode(), bytes);
            assert_eq!(Message::decode(bytes), Some(message));
        }
    }

    #[test]
    fn longest_result_fits_into_a_datagram() {
        let name = "x".repeat(MAX_LEN);
        let message = response(name.parse().unwrap(), format!("{}-{name}", u64::MAX), &"é".repeat(2000));
        assert!(message.encode().len() + overhead(&name.parse().unwrap()) <= MAX_DATAGRAM);
    }
}
