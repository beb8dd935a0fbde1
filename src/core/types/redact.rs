//! Hides the passwords of URLs in text that is shown to people.
//!
//! The text may be a sentence, a line of a config with a syntax error, or a URL that does not parse, so no URL parser
//! can do this. In doubt, too much is hidden.

use std::ops::Range;

/// The endings of the names of query parameters whose values are hidden.
const SECRET_PARAMETERS: [&str; 7] = ["password", "passwd", "pass", "pwd", "secret", "token", "key"];

/// Whether `text` has a URL with a password.
pub fn has_password(text: &str) -> bool {
    !passwords(text).is_empty()
}

/// The passwords of the URLs in `text`.
pub fn passwords_in(text: &str) -> impl Iterator<Item = &str> {
    passwords(text).into_iter().map(|range| &text[range])
}

/// `text` with `***` in place of each password.
pub fn without_passwords(text: &str) -> String {
    replace(text, passwords(text), |_| 3)
}

/// Like [`without_passwords`], but only in whole URLs. For the output of commands, whose other words a handler may need.
pub fn without_url_passwords(text: &str) -> String {
    let words = text.split_inclusive(is_delimiter);
    words.map(|word| if word.contains("://") { without_passwords(word) } else { word.to_owned() }).collect()
}

/// `line` with a `*` for each character of its passwords and of `secret`, so that its columns stay.
pub(crate) fn masked(line: &str, secret: Option<Range<usize>>) -> String {
    replace(line, passwords(line).into_iter().chain(secret).collect(), |hidden| hidden.chars().count())
}

fn replace(text: &str, mut ranges: Vec<Range<usize>>, stars: fn(&str) -> usize) -> String {
    ranges.sort_by_key(|range| range.start);
    let (mut shown, mut done) = (String::new(), 0);
    for range in ranges {
        let start = range.start.max(done);
        if start < range.end {
            shown += &text[done..start];
            shown += &"*".repeat(stars(&text[start..range.end]));
            done = range.end;
        }
    }
    shown + &text[done..]
}

fn passwords(text: &str) -> Vec<Range<usize>> {
    let mut found = in_user_information(text);
    found.extend(in_queries(text));
    found.retain(|range| !range.is_empty());
    found
}

fn in_user_information(text: &str) -> Vec<Range<usize>> {
    let (mut found, mut done) = (Vec::new(), 0);
    while let Some(first) = text[done..].find('@').map(|at| done + at) {
        let word_end = text[first..].find(is_delimiter).map_or(text.len(), |end| first + end);
        // A password may contain `@`, so the last one counts, unless it begins a digest.
        let mut signs = text[first..word_end].rmatch_indices('@').map(|(at, _)| first + at);
        if let Some(end) = signs.find(|at| !text[*at..].starts_with("@sha256:")) {
            found.extend(password_start(&text[done..end]).map(|start| done + start..end));
        }
        done = word_end;
    }
    found
}

/// Where the password begins in `front`, the text before an `@`.
fn password_start(front: &str) -> Option<usize> {
    let word = front.rsplit(is_delimiter).next().unwrap_or_default();
    let word_start = front.len() - word.len();
    // The scheme is in an earlier word if the password has a space or a quote.
    let scheme_end = word.find("://").map(|at| word_start + at).or_else(|| front.rfind("://"));
    if let Some(start) = scheme_end.map(|at| at + "://".len()) {
        let is_user = |user: &str| !user.contains(|c: char| is_delimiter(c) || "/[".contains(c));
        match front[start..].split_once(':') {
            Some((user, rest)) if is_user(user) && !is_host_and_port(user, rest) => {
                return Some(start + user.len() + 1);
            }
            // A user without a password is usually a token.
            None if is_user(&front[start..]) => return Some(start),
            _ if start > word_start && !front[start..].starts_with('/') => return None,
            _ => {}
        }
    }
    // The scheme is missing or mistyped. The word may begin before a quote, if the password has one.
    let after_colon = |word: &str| {
        let mut offsets = word.match_indices(':').map(|(at, _)| at + 1);
        offsets.find(|at| !word[*at..].starts_with('/')).map(|at| front.len() - word.len() + at)
    };
    after_colon(word).or_else(|| after_colon(front.rsplit(char::is_whitespace).next()?))
}

/// Whether the texts around a colon are clearly `host:port`, so that a later `@` belongs to something else.
fn is_host_and_port(before: &str, after: &str) -> bool {
    let rest = after.trim_start_matches(|c: char| c.is_ascii_digit());
    (before.contains('.') || before == "localhost")
        && (1..=5).contains(&(after.len() - rest.len()))
        && rest.starts_with(|c: char| c == '/' || is_delimiter(c))
}

fn in_queries(text: &str) -> Vec<Range<usize>> {
    let (mut found, mut done) = (Vec::new(), 0);
    while let Some(start) = text[done..].find(['?', '&']).map(|at| done + at + 1) {
        done = text[start..].find(|c: char| c == '&' || is_delimiter(c)).map_or(text.len(), |end| start + end);
        if let Some((name, value)) = text[start..done].split_once('=')
            && SECRET_PARAMETERS.iter().any(|ending| name.to_ascii_lowercase().ends_with(ending))
        {
            found.push(done - value.len()..done);
        }
    }
    found
}

fn is_delimiter(c: char) -> bool {
    c.is_whitespace() || "\"'`".contains(c)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_loses_only_the_passwords_of_whole_urls() {
        let printed =
            "{\"db\":\"postgres://me:pw@host/a\",\"at\":\"12:00@web1\"}\nhttp://host/?token=abc ops@example.org";
        assert_eq!(without_url_passwords(printed), printed.replace(":pw", ":***").replace("abc", "***"));
    }

    #[test]
    fn passwords_are_hidden() {
        let cases = [
            ("http://me:pw@host/a", "http://me:***@host/a"),
            ("redis://:pw@host", "redis://:***@host"),
            ("https://token@host", "https://***@host"),
            ("http://me@example.org:p@w/#?:é@host", "http://me@example.org:***@host"),
            ("http://me:12/34@host", "http://me:***@host"),
            ("http://me:a://b@host", "http://me:***@host"),
            ("a = \"http://me:p \"w@host\" # or not", "a = \"http://me:***@host\" # or not"),
            ("`me:pw@host:3128` and http:/me:pw@host", "`me:***@host:3128` and http:/me:***@host"),
            ("[\"http://a.org:80\", \"me:pw@b\"]", "[\"http://a.org:80\", \"me:***@b\"]"),
            ("oci://me:pw@host/a:1@sha256:0f", "oci://me:***@host/a:1@sha256:0f"),
            ("\"http://host/?a=1&api_key=k&Password=pw\"", "\"http://host/?a=1&api_key=***&Password=***\""),
        ];
        for (text, shown) in cases {
            assert_eq!(without_passwords(text), shown);
            assert_eq!(masked(text, None).chars().count(), text.chars().count(), "{text}");
        }
    }

    #[test]
    fn other_text_stays() {
        for text in [
            "write to me@example.org",
            "http://127.0.0.1:8081/rrsets/@/A",
            "http://[::1]:8081/rrsets/@/A",
            "https://example.org/@me?page=2",
            "oci://localhost:5000/a:1@sha256:0f",
            "file:/srv/a@b.wasm",
            "leave out `@`",
        ] {
            assert_eq!((without_passwords(text).as_str(), has_password(text)), (text, false));
        }
    }
}
