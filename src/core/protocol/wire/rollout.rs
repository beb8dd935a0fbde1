//! The bytes of reports about rollouts, and of chunks.

use super::{Wire, fields, kinds, read_sized, write_sized};
use crate::protocol::rollout::{Chunk, Item, Line, Record, Report, Vote};
use crate::types::digest::Digest;
use crate::types::status::{Phase, Step};

fields!(fixed Record { sequence, phase, order, time, reason });
fields!(growing Line { handler, record, step, reason, failures, has_succeeded; optional vote; later });
fields!(growing Report { lines, rejected });
fields!(fixed Chunk { item, offset, size, is_last, bytes });
kinds!(Item { 0 Report(digest), 1 File(digest) });
kinds!(Vote { 0 None, 1 RollBack, 2 Confirm });
kinds!(Phase { 0 Staging, 1 Refused, 2 Probation, 3 RolledBack, 4 Confirmed });
kinds!(Step {
    0 Waiting, 1 Fetching, 2 Compiling, 3 Ready, 4 Trying, 5 Tried, 6 Done, 7 Refused, 8 Unchanged, 9 Offline, 10 Unable
});

impl Wire for Digest {
    fn write(&self, to: &mut Vec<u8>) {
        to.extend(self.bytes());
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        from.split_off(..32)?.try_into().ok().map(Self::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::message::Message;
    use crate::protocol::rollout::{MAX_REASON, MAX_REJECTED, MAX_REPORT_BYTES, MAX_ROLLOUTS};
    use crate::types::name::MAX_LEN;

    fn line(handler: &str, number: u64, reason: &str) -> Line {
        let (order, phase) = (Digest::new([7; 32]), Phase::RolledBack);
        let record = Record { sequence: number, phase, order, time: number, reason: reason.into() };
        let (handler, reason) = (handler.parse().unwrap(), reason.into());
        let (vote, later) = Default::default();
        Line { handler, record, step: Step::Done, reason, failures: 3, has_succeeded: true, vote, later }
    }

    #[test]
    fn messages_and_reports_keep_their_bytes() {
        let chunk = Chunk { item: Item::Report(9), offset: 2, size: Some(3), is_last: true, bytes: b"x".to_vec() };
        let request = Message::ChunkRequest { item: Item::File(Digest::new([7; 32])), offset: 5 };
        for (message, bytes) in [
            (request, [&b"\x1e\x01"[..], &[7; 32], b"\x05"].concat()),
            (Message::Chunk(chunk), b"\x1f\x00\x09\x02\x01\x03\x01\x01x".to_vec()),
        ] {
            assert_eq!(message.encode(), bytes);
            assert_eq!(Message::decode(&bytes), Some(message));
        }
        let report = Report { lines: vec![line("h", 4, "r")], rejected: Vec::new() };
        let bytes = [&b"\x2f\x01\x2c\x01h\x04\x03"[..], &[7; 32], b"\x04\x01r\x06\x01r\x03\x01\x00"].concat();
        assert_eq!(report.encode(), bytes);
        assert_eq!(Report::decode(&bytes), Some(report.clone()));

        let report = Report { lines: vec![Line { vote: Vote::Confirm, ..report.lines[0].clone() }], ..report };
        let bytes = [&b"\x30\x01\x2d\x01h\x04\x03"[..], &[7; 32], b"\x04\x01r\x06\x01r\x03\x01\x02\x00"].concat();
        assert_eq!(report.encode(), bytes);
        assert_eq!(Report::decode(&bytes), Some(report));
    }

    #[test]
    fn largest_valid_report_can_be_fetched() {
        let reason = "x".repeat(MAX_REASON);
        let lines = vec![line(&"x".repeat(MAX_LEN), u64::MAX, &reason); 2 * MAX_ROLLOUTS];
        let mut report = Report { lines, rejected: vec![(Digest::new([7; 32]), reason); MAX_REJECTED] };
        assert!(report.encode().len() as u64 <= MAX_REPORT_BYTES && Report::decode(&report.encode()).is_some());
        report.lines[0].reason.push('x');
        assert_eq!(Report::decode(&report.encode()), None);
    }
}
