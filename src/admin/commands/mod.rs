//! The commands: the `POST` routes, which change something and are executed by the driver.
//!
//! A command is a struct of parameters that implements [`Command`] and is named in the list at the top of its file:
//! `node` for the node and its cluster, `handlers` for handlers and their deliveries, `rollouts` for signed orders,
//! `values` for cluster-wide values. The route and the client follow from that, and the driver does not compile until
//! it executes the command. No command checks permissions.

use std::fmt::{Debug, Display};
use std::str::FromStr;
use std::time::Duration;

use hyper::StatusCode;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use super::{ApiError, Body};

/// Declares an enum with a variant for each command, and `ROUTES` with a route for each.
macro_rules! command_list {
    ($(#[$doc:meta])* $list:ident in AnyCall::$group:ident { $($command:ident),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Debug)]
        pub enum $list {
            $(#[doc = concat!("See [`", stringify!($command), "`].")] $command(Call<$command>)),+
        }

        impl $list {
            pub(in crate::admin) const ROUTES: &[Route] = &[$(Route::command::<$command>()),+];
        }

        $(impl From<Call<$command>> for AnyCall {
            fn from(call: Call<$command>) -> Self {
                Self::$group($list::$command(call))
            }
        })+
    };
}

pub(super) mod drills;
pub(super) mod handlers;
pub(super) mod jobs;
pub(super) mod node;
pub(super) mod recordings;
pub(super) mod rollouts;
pub(super) mod turns;
pub(super) mod values;

/// The daemon replies to a command within this time: the longest compilation plus a margin.
pub(super) const COMMAND_TIMEOUT: Duration = Duration::from_secs(600);

/// Builds a query string.
pub(super) type Query = url::form_urlencoded::Serializer<'static, String>;

/// The parameters of a command, and how they travel over HTTP.
pub trait Command: Debug + Send + Sized + 'static {
    /// The route's path. Segments in capital letters are placeholders.
    const PATH: &'static str;
    /// The request body: `()` or [`Upload`](super::Upload).
    type Body: Body;
    /// The JSON response.
    type Response: Debug + Send + Serialize + DeserializeOwned;

    /// For the client: appends the query parameters and returns the values of the path's placeholders.
    fn encode(&self, query: &mut Query) -> Vec<String>;

    /// For the server: the inverse of [`encode`](Self::encode). `names` has one value for each placeholder.
    fn parse(names: &[String], query: &str) -> Result<Self, ApiError>;
}

/// Where the driver sends the result of a command. Sending fails if the client has disconnected.
pub type Reply<T> = oneshot::Sender<Result<T, ApiError>>;

/// A received command.
#[derive(Debug)]
pub struct Call<C: Command> {
    /// The parameters.
    pub args: C,
    /// The request body.
    pub body: C::Body,
    /// Where the result goes.
    pub reply: Reply<C::Response>,
}

/// A received command of any type.
#[derive(Debug)]
pub enum AnyCall {
    /// A command for the node or its cluster.
    Node(node::NodeCall),
    /// A command for a handler or a delivery.
    Handler(handlers::HandlerCall),
    /// A command for a rollout.
    Rollout(rollouts::RolloutCall),
    /// A command for a cluster-wide value.
    Value(values::ValueCall),
}

/// Parses a name in the path. An invalid name cannot exist, so the status is 404.
fn parse_name<T: FromStr<Err: Display>>(noun: &str, name: &str) -> Result<T, ApiError> {
    name.parse().map_err(|error| ApiError::new(StatusCode::NOT_FOUND, format!("there is no such {noun}: {error}")))
}

/// Parses the value of the query parameter `key`.
fn parse_value<T: FromStr<Err: Display>>(key: &str, value: &str) -> Result<T, ApiError> {
    value.parse().map_err(|error| ApiError::bad_request(format!("`{key}`: {error}")))
}

/// Parses a query that is either empty or `flag`. Anything else is refused, so that a misspelled `dry-run` never
/// becomes a real run.
fn parse_only_flag(flag: &str, query: &str) -> Result<bool, ApiError> {
    if !query.is_empty() && query != flag {
        return Err(ApiError::bad_request(format!("the only valid parameter is `{flag}`")));
    }
    Ok(query == flag)
}

fn encode_flag(query: &mut Query, flag: &str, is_set: bool) {
    if is_set {
        query.append_key_only(flag);
    }
}

fn encode_optional(query: &mut Query, key: &str, value: Option<impl Display>) {
    if let Some(value) = value {
        query.append_pair(key, &value.to_string());
    }
}
