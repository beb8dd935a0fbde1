//! The errors of `picored:dns`, and what an operator can do about each answer of a server.

use hickory_proto::op::{OpCode, ResponseCode};
use picored_core::permissions::policy::{DnsGrant, PolicyError};

use super::signature::{FUDGE, Rejection};
pub(crate) use crate::handler::bindings::picored::dns::update::Error;
use crate::handler::egress::EgressError;
use crate::handler::egress::Kind;
use crate::handler::egress::secrets::tsig::Key;

impl From<EgressError> for Error {
    fn from(EgressError { kind, reason }: EgressError) -> Self {
        error(kind.as_str(), reason)
    }
}

impl From<PolicyError> for Error {
    fn from(error: PolicyError) -> Self {
        EgressError::from(error).into()
    }
}

fn error(kind: &str, reason: String) -> Error {
    Error { kind: kind.to_owned(), reason }
}

/// The error for a response that failed authentication.
pub(super) fn rejected(rejection: Rejection, op_code: OpCode, grant: &DnsGrant, key: &Key) -> Error {
    let (server, zone, name, algorithm) = (&grant.server, &grant.zone, &key.name, key.algorithm);
    let secret = grant.secret.as_ref().map(|secret| secret.as_str()).unwrap_or_default();
    match rejection {
        // Knot answers like this if the zone's ACL lacks a name or a type of the update.
        Rejection::UnknownKey if op_code == OpCode::Update => refused("BADKEY", grant, key),
        Rejection::UnknownKey => error(
            "key",
            format!(
                "{server} does not accept the TSIG key {name} ({algorithm}) for {zone} (BADKEY): add the key to the \
                 server, and allow it to update the A and AAAA records of these names"
            ),
        ),
        Rejection::WrongKey => error(
            "key",
            format!(
                "{server} has another value for the TSIG key {name} (BADSIG): copy the server's key into the secret \
                 {secret}"
            ),
        ),
        Rejection::Clock { ahead } => error(
            "clock",
            format!(
                "the clock of {server} is {} s {} this machine's, and TSIG allows {FUDGE} s (BADTIME): synchronize \
                 both with NTP",
                ahead.unsigned_abs(),
                if ahead > 0 { "ahead of" } else { "behind" },
            ),
        ),
        Rejection::Unsigned(ResponseCode::NoError | ResponseCode::NXDomain) => {
            let text = "did not sign its answer: `server` must be the zone's primary server, not a resolver or a proxy";
            Kind::Protocol.because(format!("{server} {text}")).into()
        }
        // Anyone who can forge an error can also block the connection, and a real one helps the operator.
        Rejection::Unsigned(code) => failed(code, op_code, grant, key),
        Rejection::Forged => {
            let text = "has a wrong signature: something on the way changes DNS messages";
            Kind::Protocol.because(format!("the answer of {server} {text}")).into()
        }
        Rejection::Malformed(why) => {
            Kind::Protocol.because(format!("the answer of {server} is malformed: {why}")).into()
        }
    }
}

/// The error for a response code other than success.
pub(super) fn failed(code: ResponseCode, op_code: OpCode, grant: &DnsGrant, key: &Key) -> Error {
    let DnsGrant { server, zone, .. } = grant;
    let mnemonic = format!("{code:?}").to_uppercase();
    match (code, op_code) {
        (ResponseCode::NXRRSet | ResponseCode::YXRRSet, _) => {
            error("conflict", format!("the records at {server} changed after they were read ({mnemonic})"))
        }
        (ResponseCode::Refused, OpCode::Update) => refused(&mnemonic, grant, key),
        (ResponseCode::Refused | ResponseCode::NotAuth | ResponseCode::NotZone, _) => not_served(&mnemonic, grant, key),
        _ => error("server", format!("{server} fails for the zone {zone} ({mnemonic}): see that server's log")),
    }
}

fn refused(code: &str, DnsGrant { server, zone, .. }: &DnsGrant, key: &Key) -> Error {
    let reason = format!(
        "{server} refuses to update {zone} ({code}): allow the key {} to update the A and AAAA records of these names \
         (BIND: update-policy, Knot: acl), and check that the zone is not frozen",
        key.name
    );
    error("refused", reason)
}

/// The error for a server that is not responsible for a name. `sign` is what shows that.
pub(super) fn not_served(sign: &str, DnsGrant { server, zone, .. }: &DnsGrant, key: &Key) -> Error {
    let reason = format!(
        "{server} does not serve this name in the zone {zone} to the key {} ({sign}): check that `server` is the \
         zone's primary server, that `zone` is the zone which holds the name, and that the key may query and update it",
        key.name
    );
    error("zone", reason)
}
