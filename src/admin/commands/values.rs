//! Commands for cluster-wide values, each with its parameters and route.

use picored_core::protocol::values::ValueSignature;
use picored_core::types::name::ValueKey;
use picored_core::types::tag::Text;
use picored_core::types::value_status::{ValueResults, ValueStatus};
use url::form_urlencoded;

use super::{AnyCall, Call, Command, Query, encode_optional, parse_value};
use crate::admin::ApiError;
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
    /// The operator's signature.
    pub signature: Option<ValueSignature>,
}

impl Command for SetValue {
    const PATH: &'static str = "/v1/values/KEY/set";
    type Body = ();
    type Response = ValueStatus;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        query.append_pair("value", self.value.as_str());
        encode_optional(query, "signature", self.signature.as_ref());
        vec![self.key.to_string()]
    }

    fn parse(names: &[String], query: &str) -> Result<Self, ApiError> {
        let (signature, others) = split_signature(query)?;
        match &others[..] {
            [(name, value)] if name == "value" => {
                Ok(Self { key: parse_value("KEY", &names[0])?, value: parse_value(name, value)?, signature })
            }
            _ => Err(ApiError::bad_request("add `value=TEXT`, and no other parameter but `signature`")),
        }
    }
}

/// Unsets a value. The response is sent when that is on this node's disk.
#[derive(Debug)]
pub struct UnsetValue {
    /// The key.
    pub key: ValueKey,
    /// The operator's signature.
    pub signature: Option<ValueSignature>,
}

impl Command for UnsetValue {
    const PATH: &'static str = "/v1/values/KEY/unset";
    type Body = ();
    type Response = ValueStatus;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        encode_optional(query, "signature", self.signature.as_ref());
        vec![self.key.to_string()]
    }

    fn parse(names: &[String], query: &str) -> Result<Self, ApiError> {
        let (signature, others) = split_signature(query)?;
        if !others.is_empty() {
            return Err(ApiError::bad_request("this route has no parameters but `signature`"));
        }
        Ok(Self { key: parse_value("KEY", &names[0])?, signature })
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

    fn parse(names: &[String], query: &str) -> Result<Self, ApiError> {
        Ok(Self { key: parse_only_key(names, query)? })
    }
}

type Parameters = Vec<(String, String)>;

/// The parameter `signature`, and all others.
fn split_signature(query: &str) -> Result<(Option<ValueSignature>, Parameters), ApiError> {
    let mut others: Parameters = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
    let signature = others.iter().position(|(name, _)| name == "signature").map(|index| others.remove(index));
    Ok((signature.map(|(name, text)| parse_value(&name, &text)).transpose()?, others))
}

fn parse_only_key(names: &[String], query: &str) -> Result<ValueKey, ApiError> {
    if !query.is_empty() {
        return Err(ApiError::bad_request("this route has no parameters"));
    }
    parse_value("KEY", &names[0])
}
