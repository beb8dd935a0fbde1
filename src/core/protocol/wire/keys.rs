//! The bytes of the keys' fingerprints.

use super::{Wire, fields, read_plain, write_plain};
use crate::protocol::keys::{Fingerprint, Fingerprints};

fields!(fixed Fingerprints { primary, secondary });

impl Wire for Fingerprint {
    fn write(&self, to: &mut Vec<u8>) {
        write_plain(&self.0, to);
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        read_plain(from).map(Self)
    }
}
