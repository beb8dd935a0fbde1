//! Random bytes from the kernel, for keys, ids and seeds.

use ring::rand::{SystemRandom, generate};

/// `N` unpredictable bytes.
pub fn bytes<const N: usize>() -> [u8; N] {
    generate(&SystemRandom::new()).expect("Linux gives random numbers").expose()
}
