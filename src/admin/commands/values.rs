//! Commands for cluster-wide values, each with its parameters and route.

use picored_core::types::name::ValueKey;
use picored_core::types::tag::Text;
use picored_core::types::value_status::{ValueResults, ValueStatus};
use url::form_urlencoded;

use super::{AnyCall, Call, Command, Query, parse_value};
use crate::admin::Refusal;
use crate::admin::routes::Route;

command_list! {
    /// A received command for a cluster-wide value.
    ValueCall in AnyCall::Value { SetValue, UnsetValue, PollResults }
}

/// Sets a value. The response is sent when it is on this node's disk.
#[derive(Debug)]
pub struct SetValue {
    /// The key.
    pub key: ValueKey,
    /// The value.
    pub value: Text,
}

impl Command for SetValue {
    const PATH: &'static str = "/v1/values/KEY/set";
    type Body = ();
    type Response = ValueStatus;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        query.append_pair("value", self.value.as_str());
        vec![self.key.to_string()]
    }

    fn parse(names: &[String], query: &str) -> Result<Self, Refusal> {
        match &form_urlencoded::parse(query.as_bytes()).collect::<Vec<_>>()[..] {
            [(name, value)] if name == "value" => {
                Ok(Self { key: parse_value("KEY", &names[0])?, value: parse_value(name, value)? })
            }
            _ => Err(Refusal::bad_request("add `value=TEXT`, and no other parameter")),
        }
    }
}

/// Unsets a value. The response is sent when that is on this node's disk.
#[derive(Debug)]
pub struct UnsetValue {
    /// The key.
    pub key: ValueKey,
}

impl Command for UnsetValue {
    const PATH: &'static str = "/v1/values/KEY/unset";
    type Body = ();
    type Response = ValueStatus;

    fn encode(&self, _: &mut Query) -> Vec<String> {
        vec![self.key.to_string()]
    }

    fn parse(names: &[String], query: &str) -> Result<Self, Refusal> {
        Ok(Self { key: parse_only_key(names, query)? })
    }
}

/// Returns each node's result for the latest write of a key, and asks the nodes that have not finished.
#[derive(Debug)]
pub struct PollResults {
    /// The key.
    pub key: ValueKey,
}

impl Command for PollResults {
    const PATH: &'static str = "/v1/values/KEY/results";
    type Body = ();
    type Response = ValueResults;

    fn encode(&self, _: &mut Query) -> Vec<String> {
        vec![self.key.to_string()]
    }

    fn parse(names: &[String], query: &str) -> Result<Self, Refusal> {
        Ok(Self { key: parse_only_key(names, query)? })
    }
}

fn parse_only_key(names: &[String], query: &str) -> Result<ValueKey, Refusal> {
    if !query.is_empty() {
        return Err(Refusal::bad_request("this route has no parameters"));
    }
    parse_value("KEY", &names[0])
}
