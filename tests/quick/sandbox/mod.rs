//! The guarantees of the sandbox, against real components. Most are hostile: one fixture guest for each behaviour.

mod fit;
mod hostile;
mod http;
mod load;
mod plain;
mod proxied;
mod rpc;
mod script;
mod script_hostile;
mod secrets;
mod signing;
mod state;
mod weight;
