//! Guesses from a name and its value whether that value is a credential, such as a token in a handler's settings.
//!
//! A wrong guess only masks a harmless value, so this prefers to say yes. Used for logs, reviews and recordings.

/// A name that ends in one of these words is that of a credential. So is one that has it elsewhere, as `token_prod`
/// does, if its value looks random.
const CERTAIN: [&str; 11] = [
    "token",
    "secret",
    "password",
    "passwd",
    "passphrase",
    "credential",
    "credentials",
    "authorization",
    "cookie",
    "apikey",
    "privatekey",
];
/// Like [`CERTAIN`], unless the value is a URL, as in `proxy_pass`, or one of the [`SCHEMES`].
const LIKELY: [&str; 5] = ["auth", "pass", "pwd", "sessionid", "sessid"];
/// A name with one of these endings is that of a credential if its value looks random.
const POSSIBLE: [&str; 5] = ["key", "sig", "signature", "session", "ticket"];
/// Values that switch a credential on or off.
const SWITCHES: [&str; 10] = ["true", "false", "yes", "no", "on", "off", "none", "null", "0", "1"];
/// The words that precede the credential in an `Authorization` header.
pub const SCHEMES: [&str; 3] = ["basic", "bearer", "token"];
/// A shorter value does not look random.
const MIN_RANDOM_BYTES: usize = 16;
/// A shorter value of only letters or only digits is probably a word or a number, as in `SORT_KEY=name`.
const MIN_PLAIN_KEY_BYTES: usize = 8;

/// Whether `value` is a credential, judging by its `name`.
pub fn is_credential(name: &[u8], value: &[u8]) -> bool {
    // `{secret}` and the variables of templates only stand for a credential.
    let is_placeholder = [&b"{{"[..], b"${", b"{secret}", b"%7Bsecret"].iter().any(|start| value.starts_with(start));
    if value.is_empty() || is_placeholder || is_one_of(value, &SWITCHES) {
        return false;
    }
    let name = letters(name);
    let is_url = value.starts_with(b"http://") || value.starts_with(b"https://");
    has_ending(&name, &CERTAIN)
        || (has_ending(&name, &LIKELY) && !name.ends_with("bypass") && !is_url && !is_one_of(value, &SCHEMES))
        || (has_ending(&name, &POSSIBLE) && looks_random(value))
        // A colon marks the URL or the time in `token_url` and `token_expires`.
        || (CERTAIN.iter().any(|word| name.contains(word)) && looks_random(value) && !value.contains(&b':'))
}

/// Whether `value` may be a key although it is too short to look random. That is too eager for a request's fields, but a command
/// seldom gets another value under such a name.
pub fn is_short_key(name: &str, value: &str) -> bool {
    let is_location = value.starts_with('/') || value.contains("://");
    if is_location || value.contains(char::is_whitespace) {
        return false;
    }

    let is_mixed = value.contains(|c: char| c.is_ascii_digit()) && value.contains(|c: char| c.is_ascii_alphabetic());
    if has_ending(&letters(name.as_bytes()), &["key", "pw"]) {
        return is_mixed || value.len() >= MIN_PLAIN_KEY_BYTES;
    }
    is_mixed && is_suspect(name.as_bytes())
}

/// Whether some values of `name` are credentials.
pub fn is_suspect(name: &[u8]) -> bool {
    let name = letters(name);
    CERTAIN.iter().any(|word| name.contains(word)) || has_ending(&name, &LIKELY) || has_ending(&name, &POSSIBLE)
}

/// Drops case and punctuation, so that `X-API-Key`, `api_key` and `apiKey` are one name.
fn letters(name: &[u8]) -> String {
    name.iter().filter(|byte| byte.is_ascii_alphabetic()).map(|byte| char::from(byte.to_ascii_lowercase())).collect()
}

fn has_ending(name: &str, endings: &[&str]) -> bool {
    endings.iter().any(|ending| name.ends_with(ending))
}

/// Whether `value` is one of `words`, in any case.
pub fn is_one_of(value: &[u8], words: &[&str]) -> bool {
    words.iter().any(|word| value.eq_ignore_ascii_case(word.as_bytes()))
}

/// Whether `value` is long, and mixes letters and digits or both cases.
pub fn looks_random(value: &[u8]) -> bool {
    let has = |class: fn(&u8) -> bool| value.iter().any(class);
    let classes = [u8::is_ascii_digit, u8::is_ascii_lowercase, u8::is_ascii_uppercase].map(has);
    value.len() >= MIN_RANDOM_BYTES && !has(u8::is_ascii_whitespace) && classes.iter().filter(|has| **has).count() > 1
}
