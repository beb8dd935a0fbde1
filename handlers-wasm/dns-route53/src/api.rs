//! Route 53's API: hosted zone URLs, pagination and errors.
//!
//! It decides nothing about records. It does not wait for a change to propagate, because an accepted change is final
//! and appears in the next listing.

use picored_handler::http::{Explained, Failed, Request, Response, encoded};
use picored_handler::rrset::Target;
use picored_handler::{Failure, config};
use roxmltree::Document;

use crate::rrsets::{Next, Page, Rrset, is_own};

const DEFAULT: &str = "https://route53.amazonaws.com";
/// Sets per page. A name has one set for each type, unless it uses a routing policy.
const PER_PAGE: u32 = 20;
/// No name has that many pages of sets.
const MAX_PAGES: u32 = 20;

/// Error codes that ask for fewer requests. They come with status 400.
const THROTTLING: [&str; 3] = ["PriorRequestNotComplete", "Throttling", "ThrottlingException"];
/// The messages of `InvalidChangeBatch` for a set that changed after it was read. All others are permanent.
const CHANGED_MEANWHILE: [&str; 3] =
    ["but it already exists", "but it was not found", "do not match the current values"];

/// The records of one hosted zone.
pub(crate) struct Api {
    rrset: String,
}

impl Api {
    pub(crate) fn new() -> Result<Self, Failure> {
        let api = config::optional("api")?.unwrap_or_else(|| DEFAULT.to_string());
        let id = checked(config::required("zone_id")?)?;
        Ok(Self { rrset: format!("{}/2013-04-01/hostedzone/{id}/rrset", api.trim_end_matches('/')) })
    }

    /// All sets of the name, of any type. The listing is sorted but unfiltered, so it continues with other names.
    pub(crate) fn list(&self, target: &Target) -> Result<Vec<Rrset>, Failure> {
        let mut found = Vec::new();
        let mut from = format!("name={}", encoded(&target.record));
        for _ in 0..MAX_PAGES {
            let url = format!("{}?{from}&maxitems={PER_PAGE}", self.rrset);
            let answer = send(Request::new("GET", &url))?;
            let page = Page::read(&answer.body)?;
            found.extend(page.sets.into_iter().filter(|set| is_own(target, &set.name)));
            match page.next {
                Some(Next { name, kind, identifier }) if is_own(target, &name) => {
                    from = format!("name={}&type={}", encoded(&target.record), encoded(&kind));
                    if let Some(identifier) = identifier {
                        from.push_str(&format!("&identifier={}", encoded(&identifier)));
                    }
                }
                _ => return Ok(found),
            }
        }
        Err(Failure::Permanent(format!("`{}` has more than {} sets", target.label(), MAX_PAGES * PER_PAGE)))
    }

    /// Applies a batch of changes.
    pub(crate) fn write(&self, batch: &str) -> Result<(), Failed> {
        let request = Request::new("POST", &format!("{}/", self.rrset)).body("application/xml", batch.into());
        send(request).map(drop)
    }
}

fn send(request: Request) -> Result<Response, Failed> {
    let is_throttled = |answer: &Response| {
        answer.is_timed_refusal() || error(&answer.body).is_some_and(|(code, _)| THROTTLING.contains(&&*code))
    };
    request.explained_by(explain).throttled_if(is_throttled).send()
}

/// Validates a hosted zone's id, because an invalid one could change the request's path. Amazon's tools also write it
/// as `/hostedzone/ID` and `arn:aws:route53:::hostedzone/ID`.
fn checked(id: String) -> Result<String, Failure> {
    let bare = match id.trim().trim_matches('/').rsplit_once('/') {
        Some((before, bare)) if before == "hostedzone" || before.ends_with(":hostedzone") => bare,
        Some(_) => "",
        None => id.trim(),
    };
    if (1..=32).contains(&bare.len()) && bare.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Ok(bare.to_string());
    }
    Err(config::invalid("zone_id", format_args!("`{id}` is not a hosted zone id such as Z1D633PJN98FT9")))
}

/// The code and the text of an error. It is either an `Error` element with a code, or an element named after its code
/// with one or more messages.
fn error(answer: &[u8]) -> Option<(String, String)> {
    let document = Document::parse(str::from_utf8(answer).ok()?).ok()?;
    let texts = |name: &'static str| {
        let nodes = document.descendants().filter(move |node| node.has_tag_name(name));
        nodes.filter_map(|node| node.text()).map(str::trim)
    };
    let code = texts("Code").next().unwrap_or(document.root_element().tag_name().name());
    let messages: Vec<&str> = texts("Message").collect();
    (!messages.is_empty()).then(|| (code.to_string(), messages.join("; ")))
}

fn explain(answer: &[u8]) -> Option<Explained> {
    let (code, text) = error(answer)?;
    // One such message is enough, because the other complaints are then about an outdated batch.
    let lost_race = code == "InvalidChangeBatch" && CHANGED_MEANWHILE.iter().any(|words| text.contains(words));
    Some(Explained { text: format!("{text} ({code})"), passing: lost_race || code == "ConcurrentModification" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_error_formats_are_parsed() {
        let explained = |answer: &str| explain(answer.as_bytes()).map(|Explained { text, passing }| (text, passing));
        let space = "xmlns=\"https://route53.amazonaws.com/doc/2013-04-01/\"";
        let error = |code: &str| {
            format!(
                "<?xml version=\"1.0\"?>\n<ErrorResponse {space}><Error><Type>Sender</Type><Code>{code}</Code>\
                 <Message>no</Message></Error><RequestId>b7ebc957</RequestId></ErrorResponse>"
            )
        };
        assert_eq!(
            explained(&error("ConcurrentModification")),
            Some(("no (ConcurrentModification)".to_string(), true))
        );
        assert_eq!(explained(&error("AccessDenied")), Some(("no (AccessDenied)".to_string(), false)));
        let batch = format!(
            "<InvalidChangeBatch {space}><Messages><Message>a</Message><Message>b &amp; c</Message></Messages>\
             </InvalidChangeBatch>"
        );
        assert_eq!(explained(&batch), Some(("a; b & c (InvalidChangeBatch)".to_string(), false)));
        assert_eq!(explained("<html/>"), None);
        assert_eq!(explained("busy"), None);
    }

    #[test]
    fn invalid_batch_is_transient_only_after_a_concurrent_change() {
        let set = "resource record set [name='www.example.org.', type='A']";
        for (message, passing) in [
            (format!("Tried to create {set} but it already exists"), true),
            (format!("Tried to delete {set} but it was not found"), true),
            (format!("Tried to delete {set} but the values provided do not match the current values"), true),
            ("RRSet with DNS name www.example.org. is not permitted in zone example.net.".to_string(), false),
            (
                "RRSet of type A is not permitted because a conflicting RRSet of type CNAME already exists".to_string(),
                false,
            ),
            ("Number of records limit of 10000 exceeded".to_string(), false),
        ] {
            let answer =
                format!("<InvalidChangeBatch><Messages><Message>{message}</Message></Messages></InvalidChangeBatch>");
            assert_eq!(explain(answer.as_bytes()).unwrap().passing, passing, "{message}");
        }
    }

    #[test]
    fn zone_id_is_validated() {
        for before in ["", " ", "/hostedzone/", "hostedzone/", "arn:aws:route53:::hostedzone/"] {
            assert_eq!(checked(format!("{before}Z1D633PJN98FT9")).unwrap(), "Z1D633PJN98FT9");
        }
        for id in ["", "/change/Z1D633PJN98FT9", "/hostedzone/", "a/hostedzone/Z1", "example.org", &"Z".repeat(33)] {
            let Err(Failure::Permanent(reason)) = checked(id.to_string()) else { panic!("{id} taken") };
            let expected = format!("config key `zone_id`: `{id}` is not a hosted zone id such as Z1D633PJN98FT9");
            assert_eq!(reason, expected);
        }
    }
}
