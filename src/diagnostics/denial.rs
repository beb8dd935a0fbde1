//! The remedy in a denial, as lines that can be pasted into a config. A denial's reason is one line, so it has each of
//! the grant's lines in backticks.

use picored_core::config::Handler;
use picored_core::types::status::MissingAsk;

const REMEDY: &str = "; to allow it add ";

/// Splits a text that ends with a denial into what precedes the remedy, and the remedy as TOML.
pub(crate) fn split(text: &str) -> Option<(&str, String)> {
    let (denial, grant) = text.rsplit_once(REMEDY)?;
    let (_, quoted) = grant.split_once('`')?;
    let lines = quoted.strip_suffix('`')?.replace("` `", "\n");
    if !lines.starts_with("[[handler.") {
        return None;
    }
    // A handler may have cut the text, or added to it.
    Handler::parse_section(&format!("[[handler]]\nname = \"any\"\nsource = \"file:any\"\n{lines}")).ok()?;
    Some((denial, lines))
}

/// The right that a denied request lacks.
pub(crate) fn missing(reason: &str) -> Option<MissingAsk> {
    let (denial, remedy) = split(reason)?;
    Some(MissingAsk { ask: denial.trim_start_matches("no grant allows ").to_owned(), remedy })
}

#[cfg(test)]
mod tests {
    use picored_core::permissions::policy::{Target, check};

    use super::*;

    #[test]
    fn remedy_grants_the_denied_request() {
        let target = Target::canonical("http://127.0.0.1:81/a,b").unwrap();
        let reason = check(&[], "POST", &target).unwrap_err().reason;
        let MissingAsk { ask, remedy } = missing(&reason).unwrap();
        assert_eq!((ask.as_str(), remedy.lines().count()), ("POST http://127.0.0.1:81/a,b", 5));
        let handler =
            Handler::parse_section(&format!("[[handler]]\nname = \"h\"\nsource = \"file:h\"\n{remedy}")).unwrap();
        assert!(check(&handler.http, "POST", &target).is_ok());
        assert_eq!(split(&format!("{reason} and more")), None);
    }
}
