//! The keys of `auth` for the schemes `hmac` and `jwt`. Called by `secret`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::super::error::{Findings, Reported, all};
use super::super::raw::Table;
use super::secret::{header_name, member_name};
use super::{one_of, value};
use crate::permissions::policy::{
    Claim, Encoding, FieldPlace, GrantError, Hash, Hmac, Jwt, JwtAlgorithm, PLACEHOLDER, SignaturePlace, Template,
    TemplatePart, same_field, same_header,
};

const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);
/// A JWT is used for at least half of its lifetime, so the minimum limits how often a handler can make the daemon sign. The
/// maximum limits how long a leaked one is of use.
const LIFETIMES: RangeInclusive<Duration> = Duration::from_secs(10)..=Duration::from_secs(3600);
/// The maximum length of the claims as the config writes them, in bytes. The JWT must fit into a header.
const MAX_CLAIMS_LEN: usize = 4096;
/// The maximum length of `key_id` and of a JWT's `prefix`, in bytes.
const MAX_TEXT_LEN: usize = 255;

pub(super) fn hmac(table: &Table<'_>, findings: &mut Findings) -> Result<Hmac, Reported> {
    let hash = choice(table, "hash", Hash::ALL, Hash::as_str, findings);
    let secret_encoding = choice(table, "secret_encoding", Encoding::ALL, Encoding::as_str, findings);
    let encoding = choice(table, "encoding", Encoding::ALL, Encoding::as_str, findings);
    let key = key(table, findings);
    let message = table.required("message", "\"{body}\"", findings);
    let message = message.and_then(|_| template(table, "message", "", findings));
    let prefix = prefix(table, findings);
    let place = place(table, findings);

    let hmac = Hmac {
        hash: hash?.unwrap_or(Hash::Sha256),
        secret_encoding: secret_encoding?,
        key: key?,
        message: message?,
        encoding: encoding?.unwrap_or(Encoding::Hex),
        prefix: prefix?,
        place: place?,
    };
    if hmac.key.parts().iter().chain(hmac.message.parts()).any(|part| reads_place(part, &hmac.place)) {
        let help = "leave that word out: the request has no signature yet while it is signed";
        return Err(findings.report(table.place_of("message"), "a signature cannot cover itself", help));
    }
    Ok(hmac)
}

pub(super) fn jwt(table: &Table<'_>, findings: &mut Findings) -> Result<Jwt, Reported> {
    let algorithm = choice(table, "algorithm", JwtAlgorithm::ALL, JwtAlgorithm::as_str, findings)
        .and_then(|found| found.ok_or_else(|| table.missing("algorithm", "\"HS256\"", findings)));
    let secret_encoding = choice(table, "secret_encoding", Encoding::ALL, Encoding::as_str, findings);
    let key_id = short_text(table, "key_id", findings);
    let claims = claims(table, findings);
    let lifetime = value::duration(table, "lifetime", DEFAULT_LIFETIME, LIFETIMES, findings);
    let header = table.get("header").map(|_| header_name(table, "\"Authorization\"", findings)).transpose();
    let prefix = short_text(table, "prefix", findings);

    let jwt = Jwt {
        algorithm: algorithm?,
        secret_encoding: secret_encoding?,
        key_id: key_id?,
        claims: claims?,
        lifetime: Duration::from_secs(lifetime?.as_secs()),
        header: header?.unwrap_or_else(|| "authorization".to_owned()),
        prefix: prefix?.unwrap_or_else(|| "Bearer ".to_owned()),
    };
    if jwt.secret_encoding.is_some() && jwt.algorithm != JwtAlgorithm::Hs256 {
        let message = format!("`secret_encoding` does not go with {}", jwt.algorithm.as_str());
        let help = "leave it out: the secret is a private key in PEM format";
        return Err(findings.report(table.place_of("secret_encoding"), message, help));
    }
    Ok(jwt)
}

fn choice<T: Copy, const N: usize>(
    table: &Table<'_>,
    key: &str,
    values: [T; N],
    name: fn(T) -> &'static str,
    findings: &mut Findings,
) -> Result<Option<T>, Reported> {
    let Some(text) = table.text(key, findings)? else { return Ok(None) };
    one_of(key, &text, &values.map(|value| (name(value), value)), findings).map(Some)
}

fn template(table: &Table<'_>, key: &str, default: &str, findings: &mut Findings) -> Result<Template, Reported> {
    let text = table.text(key, findings)?.map_or(default, Spanned::into_inner);
    text.parse().map_err(|GrantError { message, help }| findings.report(table.place_of(key), message, help))
}

fn key(table: &Table<'_>, findings: &mut Findings) -> Result<Template, Reported> {
    let key = template(table, "key", PLACEHOLDER, findings)?;
    if key.parts().contains(&TemplatePart::Secret) {
        return Ok(key);
    }

    // The operator may have pasted the key itself.
    let help =
        format!("leave it out, or write a template such as \"{PLACEHOLDER}&\". The key itself belongs into [secrets]");
    Err(findings.report_secret(table.place_of("key"), format!("`key` has no {PLACEHOLDER}"), help))
}

/// The prefix is sent as it is, so it must not have the secret, or any text of the handler.
fn prefix(table: &Table<'_>, findings: &mut Findings) -> Result<Template, Reported> {
    let prefix = template(table, "prefix", "", findings)?;
    let is_fixed = prefix.parts().iter().all(|part| matches!(part, TemplatePart::Text(_) | TemplatePart::Expires));
    if is_fixed && !prefix.as_str().contains(char::is_control) {
        return Ok(prefix);
    }

    let help = "write one line of plain text. Its only word can be {expires}";
    Err(findings.report(table.place_of("prefix"), "`prefix` cannot be sent before a signature", help))
}

fn place(table: &Table<'_>, findings: &mut Findings) -> Result<SignaturePlace, Reported> {
    let fields = Vec::from_iter(FieldPlace::ALL.into_iter().filter(|place| table.get(place.as_str()).is_some()));
    match (table.get("header"), &fields[..]) {
        (Some(_), []) => header_name(table, "\"X-Signature\"", findings).map(SignaturePlace::Header),
        (None, [place]) => {
            member_name(table, place.as_str(), *place, findings).map(|name| SignaturePlace::Field(*place, name))
        }
        _ => {
            let help = "set exactly one of `header`, `query`, `form` and `json`, such as header = \"X-Signature\"";
            Err(findings.report(table.place(), "this `auth` must say where the signature goes", help))
        }
    }
}

fn reads_place(part: &TemplatePart, place: &SignaturePlace) -> bool {
    match (part, place) {
        (TemplatePart::Header(read), SignaturePlace::Header(written)) => same_header(read, written),
        (TemplatePart::Field(_, read), SignaturePlace::Field(_, written)) => same_field(read, written),
        _ => false,
    }
}

fn short_text(table: &Table<'_>, key: &str, findings: &mut Findings) -> Result<Option<String>, Reported> {
    let Some(text) = table.text(key, findings)?.map(Spanned::into_inner) else { return Ok(None) };
    if text.len() > MAX_TEXT_LEN || text.contains(char::is_control) {
        let help = format!("write one line of at most {MAX_TEXT_LEN} bytes");
        return Err(findings.report(table.place_of(key), format!("`{key}` cannot be sent"), help));
    }
    Ok(Some(text.to_owned()))
}

fn claims(auth: &Table<'_>, findings: &mut Findings) -> Result<BTreeMap<String, Claim>, Reported> {
    let Some(table) = auth.table("claims", "`claims`", None, findings)? else { return Ok(BTreeMap::new()) };
    let entries = all(table.entries().map(|(key, value)| match *key.get_ref() {
        name @ ("iat" | "exp") => {
            let help = "leave it out: the daemon sets `iat` to the present time, and `exp` from `lifetime`";
            Err(findings.report(key.span(), format!("`claims` cannot have `{name}`"), help))
        }
        name => Ok((name.to_owned(), claim(value, findings)?)),
    }))?;

    let claims = BTreeMap::from_iter(entries);
    if Claim::Table(claims.clone()).to_string().len() > MAX_CLAIMS_LEN {
        let help = format!("they can have {MAX_CLAIMS_LEN} bytes");
        return Err(findings.report(table.place(), "the `claims` are too long", help));
    }
    Ok(claims)
}

fn claim(value: &Spanned<DeValue<'_>>, findings: &mut Findings) -> Result<Claim, Reported> {
    let claim = match value.get_ref() {
        DeValue::String(text) => Some(Claim::Text(text.to_string())),
        DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix()).ok().map(Claim::Number),
        DeValue::Boolean(truth) => Some(Claim::Truth(*truth)),
        DeValue::Array(items) => Some(Claim::List(all(items.iter().map(|item| claim(item, findings)))?)),
        DeValue::Table(entries) => Some(nested_claims(entries, findings)?),
        DeValue::Float(_) | DeValue::Datetime(_) => None,
    };
    let help = "write a text, a whole number, true or false, or a list or table of those";
    claim.ok_or_else(|| findings.report(value.span(), "a claim cannot have this value", help))
}

fn nested_claims(entries: &DeTable<'_>, findings: &mut Findings) -> Result<Claim, Reported> {
    let entries = all(entries.iter().map(|(key, value)| Ok((key.get_ref().to_string(), claim(value, findings)?))))?;
    Ok(Claim::Table(entries.into_iter().collect()))
}
