//! Commands for signed orders, each with its parameters and route. `GET /v1/rollouts` shows their progress.
//!
//! A command with `--cluster` first fetches the handler's present state from `POST /v1/rollouts/NAME/base`, and builds its
//! order from that. It then sends the order as the body of `POST /v1/rollouts/NAME`, followed by the component unless a server
//! has it already. `order-bytes` says where the component begins. The daemon answers once the order is on its disk.

use picored_core::config::Reviewed;
use picored_core::permissions::wants::SharedOutput;
use picored_core::types::name::HandlerName;
use picored_core::types::status::RolloutStatus;
use serde::{Deserialize, Serialize};
use url::form_urlencoded;

use super::{AnyCall, Call, Command, Query, parse_name, parse_value};
use crate::admin::routes::Route;
use crate::admin::{ApiError, Upload};

command_list! {
    /// A received command for a rollout.
    RolloutCall in AnyCall::Rollout { ReadBase, Submit }
}

/// Returns what the next order for a handler has to build on. This is a command because a section may have settings
/// that not every reader of the status may see.
#[derive(Debug)]
pub struct ReadBase {
    /// The handler. It need not exist.
    pub handler: HandlerName,
}

impl Command for ReadBase {
    const PATH: &'static str = "/v1/rollouts/NAME/base";
    type Body = ();
    type Response = RolloutBase;

    fn encode(&self, _: &mut Query) -> Vec<String> {
        vec![self.handler.to_string()]
    }

    fn parse(names: &[String], query: &str) -> Result<Self, ApiError> {
        if !query.is_empty() {
            return Err(ApiError::bad_request("this route has no parameters"));
        }
        Ok(Self { handler: parse_name("handler", &names[0])? })
    }
}

/// The response to [`ReadBase`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "the keys of a JSON object")]
pub struct RolloutBase {
    /// The cluster, as signatures name it.
    pub cluster: String,
    /// Whether this node's config names an operator key.
    pub is_enabled: bool,
    /// Its `[operator]` section, in TOML.
    pub delegated: String,
    /// The highest sequence number of any order for the handler; 0 if there is none.
    pub sequence: u64,
    /// The signed order that decides what runs. Without one, each node's config does.
    pub order: Option<String>,
    /// Whether that order was rolled back, so that its fallback runs instead of its target.
    pub is_rolled_back: bool,
    /// Whether a newer order is staged or was refused. Its signature can be used until a still newer one is in force.
    pub has_newer_order: bool,
    /// Whether the version that runs is not proven, so that the next one inherits its fallback.
    pub passes_fallback_on: bool,
    /// The actions with `share_output = true` in this node's config.
    pub shared_output: SharedOutput,
    /// Whether the handler cannot be loaded, or its latest runs have failed.
    pub is_failing: bool,
    /// Whether this node has no answers from a majority, so that all of this may be outdated.
    pub lacks_majority: bool,
    /// The config's own section for the handler, in TOML.
    pub section: Option<String>,
    /// The section in force, in TOML: signed or not, with its derived grants, and the daemon's copy as `source`.
    pub running_section: Option<String>,
    /// The version that the running component declares.
    pub version: Option<String>,
    /// The size of the component that waits for approval on this node.
    pub held_size: Option<u64>,
    /// Where that component came from.
    pub held_reference: Option<String>,
    /// What it says about its role.
    pub held_attributes: Option<Reviewed>,
}

/// Starts a rollout. The body is the signed order, followed by its component unless a node has that already. The
/// response is sent when this node has accepted and persisted the order.
#[derive(Debug)]
pub struct Submit {
    /// The handler that the order is for.
    pub handler: HandlerName,
    /// The length of the order in bytes.
    pub order_bytes: u64,
}

impl Command for Submit {
    const PATH: &'static str = "/v1/rollouts/NAME";
    type Body = Upload;
    type Response = RolloutStatus;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        query.append_pair("order-bytes", &self.order_bytes.to_string());
        vec![self.handler.to_string()]
    }

    fn parse(names: &[String], query: &str) -> Result<Self, ApiError> {
        match &form_urlencoded::parse(query.as_bytes()).collect::<Vec<_>>()[..] {
            [(key, value)] if key == "order-bytes" => {
                Ok(Self { handler: parse_name("handler", &names[0])?, order_bytes: parse_value(key, value)? })
            }
            _ => Err(ApiError::bad_request("add `order-bytes=LENGTH`, and no other parameter")),
        }
    }
}
