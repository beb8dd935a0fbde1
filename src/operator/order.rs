//! The format of an order, and its signature.
//!
//! A signed order is text: one line with the signature, then the order in JSON. The signature is checked on exactly
//! these bytes, before they are parsed. An order with an unknown field is refused, since the field might restrict it.

use picored_core::config::{Config, Handler, Source};
use picored_core::permissions::signature::{OperatorKey, Purpose, Signature, SignatureError};
use picored_core::types::digest::Digest;
use picored_core::types::name::HandlerName;
use serde::{Deserialize, Serialize};

use super::Evidence;

/// The maximum size of a signed order. A usual one has one or two kilobytes.
pub const MAX_ORDER_BYTES: usize = 64 << 10;
/// The highest sequence number. Programs that read JSON numbers as floats can still represent it.
pub const MAX_SEQUENCE: u64 = 1 << 53;

/// A change to one handler on all nodes of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Order {
    /// The cluster, as [`Config::cluster_label`] names it.
    pub cluster: String,
    /// The handler.
    pub handler: HandlerName,
    /// Of two orders for a handler, the higher number wins. It is the time of signing in Unix milliseconds, unless an
    /// earlier order has a higher one.
    pub sequence: u64,
    /// What the nodes should run.
    pub goal: Goal,
    /// What they return to if that fails. Without a fallback they never go back by themselves.
    pub fallback: Option<Goal>,
}

/// What runs under a handler's name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Goal {
    /// The section of each node's own config, or nothing if it has none.
    Config,
    /// Nothing, even if the config has a section.
    Removed,
    /// A signed section.
    Run(Target),
}

/// A handler's section and its component.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Target {
    /// One `[[handler]]` in TOML.
    pub section: String,
    /// The component's SHA-256; `None` if the source is `builtin:`.
    pub digest: Option<Digest>,
    /// The component's size in bytes; 0 if the source is `builtin:`.
    pub size: u64,
    /// The version that the component reports, for people.
    pub version: String,
    /// Where the operator got the component, for people.
    pub reference: Option<String>,
    /// The signatures of the component's author.
    pub evidence: Box<Evidence>,
}

/// An order as it travels and is stored. Nothing in it can be trusted before [`Self::verify`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct SignedOrder {
    signature: Signature,
    payload: String,
}

/// Why an order is not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OrderError {
    /// The node has no operator key.
    #[error("this server accepts no signed changes: its config has no `keys` in [operator]")]
    Disabled,
    /// The order is longer than [`MAX_ORDER_BYTES`].
    #[error("the order has {0} bytes, the limit is {MAX_ORDER_BYTES}: shorten the handler's section")]
    TooLarge(usize),
    /// No trusted key signed it.
    #[error("the order is refused: {0}")]
    Signature(#[from] SignatureError),
    /// It is signed, but not an order that this release understands.
    #[error("the order cannot be read, perhaps because a later release of picored wrote it: {0}")]
    Malformed(String),
    /// It is for another cluster.
    #[error("the order is for the cluster {signed}, and this server is in {own}: compare `cluster_id` in [operator]")]
    OtherCluster {
        /// The order's cluster.
        signed: String,
        /// The node's cluster.
        own: String,
    },
}

impl Goal {
    /// The signed section, if there is one.
    pub const fn target(&self) -> Option<&Target> {
        match self {
            Self::Run(target) => Some(target),
            Self::Config | Self::Removed => None,
        }
    }
}

impl Target {
    /// The `source` for a component that came from a file. Like every `oci://` source it makes a node wait for the
    /// component instead of reading a path, and the domain `invalid` is reserved, so no registry has this name.
    pub fn file_source(digest: Digest) -> Source {
        Source::Oci(format!("oci://operator.invalid/file@sha256:{digest}").parse().expect("the reference is valid"))
    }
}

impl Order {
    /// Signs the order. `sign` takes the bytes and a trusted comment, and returns the text of a `.minisig` file.
    ///
    /// # Errors
    /// If `sign` fails, or no node would accept the order.
    pub fn sign<E: From<OrderError>>(
        &self,
        sign: impl FnOnce(&[u8], &str) -> Result<String, E>,
    ) -> Result<SignedOrder, E> {
        self.check()?;
        let payload = serde_json::to_string(self).expect("an order has only texts and numbers");
        let minisig = sign(&Purpose::Order.message(&payload), Purpose::Order.label())?;
        let signature = Signature::from_minisig(&minisig).map_err(OrderError::from)?;
        Ok(SignedOrder::try_from(format!("{signature}\n{payload}"))?)
    }

    fn check(&self) -> Result<(), OrderError> {
        if !(1..=MAX_SEQUENCE).contains(&self.sequence) {
            return Err(OrderError::Malformed(format!("its sequence number is not between 1 and {MAX_SEQUENCE}")));
        }
        // A section that cannot be parsed is refused when it is admitted, so the node can still pass the order on.
        let targets = self.fallback.iter().chain([&self.goal]).filter_map(Goal::target);
        let mut sections = targets.filter_map(|target| Handler::parse_section(&target.section).ok());
        match sections.find(|section| section.name != self.handler) {
            Some(other) => {
                Err(OrderError::Malformed(format!("it is for {}, its section for {}", self.handler, other.name)))
            }
            None => Ok(()),
        }
    }
}

impl SignedOrder {
    /// Reads the bytes of [`Self::to_bytes`].
    ///
    /// # Errors
    /// If they are too many, or do not begin with a signature.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, OrderError> {
        if bytes.len() > MAX_ORDER_BYTES {
            return Err(OrderError::TooLarge(bytes.len()));
        }
        let parts = str::from_utf8(bytes).ok().and_then(|text| text.split_once('\n'));
        let (signature, payload) = parts.ok_or(SignatureError::Malformed)?;
        Ok(Self { signature: signature.parse()?, payload: payload.to_owned() })
    }

    /// The bytes that travel and are stored.
    pub fn to_bytes(&self) -> Vec<u8> {
        String::from(self.clone()).into_bytes()
    }

    /// The SHA-256 of those bytes.
    pub fn id(&self) -> Digest {
        Digest::of(&self.to_bytes())
    }

    /// Returns the order if a key in the config's `[operator]` signed it for the config's cluster. The caller compares
    /// its sequence number with the highest one so far.
    ///
    /// # Errors
    /// If the node must ignore it.
    pub fn verify(&self, config: &Config) -> Result<Order, OrderError> {
        if !config.operator.is_enabled() {
            return Err(OrderError::Disabled);
        }
        self.verify_with(&config.operator.keys, &config.cluster_label())
    }

    /// Like [`Self::verify`], without a config.
    ///
    /// # Errors
    /// If none of `keys` signed it for `cluster`.
    pub fn verify_with(&self, keys: &[OperatorKey], cluster: &str) -> Result<Order, OrderError> {
        self.signature.verify(keys, Purpose::Order, &self.payload)?;
        let order = self.unverified()?;
        if order.cluster != cluster {
            return Err(OrderError::OtherCluster { signed: order.cluster, own: cluster.to_owned() });
        }
        Ok(order)
    }

    /// What the order claims. Only for showing it to a person.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn unverified(&self) -> Result<Order, OrderError> {
        let order: Order = serde_json::from_str(&self.payload).map_err(|it| OrderError::Malformed(it.to_string()))?;
        order.check()?;
        Ok(order)
    }
}

impl From<SignedOrder> for String {
    fn from(order: SignedOrder) -> Self {
        format!("{}\n{}", order.signature, order.payload)
    }
}

impl TryFrom<String> for SignedOrder {
    type Error = OrderError;

    fn try_from(text: String) -> Result<Self, OrderError> {
        Self::from_bytes(text.as_bytes())
    }
}
