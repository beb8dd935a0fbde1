//! The bytes of the end and the note of an application's maintenance.

use super::{Wire, fields, read_sized, write_sized};
use crate::types::maintenance::{Note, Term};
use crate::types::time::Wall;

fields!(growing Term { until, note });

impl Wire for Wall {
    fn write(&self, to: &mut Vec<u8>) {
        self.0.write(to);
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        u64::read(from).map(Self)
    }
}

impl Wire for Note {
    fn write(&self, to: &mut Vec<u8>) {
        self.as_str().to_owned().write(to);
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        String::read(from)?.parse().ok()
    }
}
