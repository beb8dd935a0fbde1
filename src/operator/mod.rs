//! What an operator's signed change to a handler means, and whether this node accepts it.
//!
//! The command line signs an [`Order`]. Every node checks it alone, in three steps: [`SignedOrder::verify`] (an
//! operator key of its config signed it for this cluster), [`admit::section`] (the section uses only what the config
//! delegates) and [`admit::component`] (the bytes are the signed ones, and satisfy `[[registry]]`). How orders travel
//! and take effect is not decided here.

pub mod admit;
mod order;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub use self::order::{Goal, MAX_ORDER_BYTES, MAX_SEQUENCE, Order, OrderError, SignedOrder, Target};
pub use crate::registry::Evidence;
