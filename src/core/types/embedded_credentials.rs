//! Finds the credentials inside a value of the config, such as the password in a database's connection string.
//!
//! `credential` judges a whole value by its name. The daemon redacts what either of them finds. A wrong guess only masks a
//! harmless word, so this prefers to find too much.

use super::credential::{SCHEMES, is_credential, is_one_of, is_short_key};
use super::redact::passwords_in;

/// The credentials in `text`: of URLs, of logins such as `user:password@host`, and of pairs such as `password=...`.
pub fn embedded_credentials(text: &str) -> Vec<&str> {
    let mut found = Vec::from_iter(passwords_in(text));
    found.extend(login_password(text));
    found.extend(header_credential(text));
    for (at, _) in text.match_indices(['=', ':']) {
        found.extend(pair_credential(text, at));
    }

    // A shell command names its secrets as variables.
    found.retain(|value| !value.is_empty() && !is_variable(value));
    found.sort_unstable();
    found.dedup();
    found
}

/// The password in `user:password@host`, or in Oracle's `user/password@host`. It may have any character.
fn login_password(text: &str) -> Option<&str> {
    let (user, rest) = text.split_once([':', '/'])?;
    let (password, _) = rest.rsplit_once('@')?;
    let is_login = !user.is_empty() && user.chars().all(is_name_character) && !rest.starts_with("//");
    is_login.then_some(password)
}

/// The credential in an HTTP header, such as `Authorization: Bearer ...`, or in its value alone.
fn header_credential(text: &str) -> Option<&str> {
    let (first, rest) = text.split_once(' ')?;
    if is_one_of(first.as_bytes(), &SCHEMES) {
        return Some(rest).filter(|token| !token.contains(' '));
    }

    let name = first.strip_suffix(':')?;
    let value = header_credential(rest).unwrap_or(rest);
    is_secret(name, value).then_some(value)
}

/// The credential after the `=` of `name=value`, or after the `:` of JSON. That sign is at the offset `at`.
fn pair_credential(text: &str, at: usize) -> Option<&str> {
    let mut front = text[..at].trim_end();
    if text[at..].starts_with(':') {
        front = front.strip_suffix(['"', '\''])?;
    }
    let before_name = front.trim_end_matches(is_name_character);
    let name = &front[before_name.len()..];

    let rest = text[at + 1..].trim_start();
    let value = match quoted(rest) {
        Some(value) => value,
        None => rest.split(|c| ends_value(c, before_name, text)).next()?.trim_end(),
    };
    is_secret(name, value).then_some(value)
}

/// The text between the quotes with which `text` begins. ODBC quotes with braces.
fn quoted(text: &str) -> Option<&str> {
    let closing = match text.chars().next()? {
        '{' => '}',
        quote @ ('"' | '\'') => quote,
        _ => return None,
    };
    let inner = &text[1..];
    let (end, _) = inner.match_indices(closing).find(|(at, _)| !inner[..*at].ends_with('\\'))?;
    Some(&inner[..end])
}

/// Whether `c` ends a value without quotes. Only the list's own separator does, because libpq allows a `;` in a password, and
/// ODBC allows a space.
fn ends_value(c: char, before_name: &str, text: &str) -> bool {
    match before_name.trim_end().chars().next_back() {
        Some(separator @ (';' | ',')) => c == separator,
        Some('?' | '&') => c == '&' || c.is_whitespace(),
        None if text.contains(';') => c == ';',
        _ => c.is_whitespace(),
    }
}

fn is_secret(name: &str, value: &str) -> bool {
    let is_path = value.starts_with('/') && !is_credential(name.as_bytes(), b"/");
    !is_path && (is_credential(name.as_bytes(), value.as_bytes()) || is_short_key(name, value))
}

fn is_variable(value: &str) -> bool {
    let Some(name) = value.strip_prefix('$') else { return false };
    name.starts_with(['{', '(']) || name.chars().all(|c| c.is_ascii_uppercase() || c == '_')
}

const fn is_name_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_is_found_in_each_form_of_connection_string() {
        for (text, password) in [
            ("postgres://shop:Xr4nW8@db/shop", "Xr4nW8"),
            ("shop:Xr4nW8@tcp(db.example.org:3306)/shop?tls=true", "Xr4nW8"),
            ("shop:Xr4 n@W8@unix(/run/mysqld.sock)/shop", "Xr4 n@W8"),
            ("shop/Xr4nW8@db.example.org:1521/orders", "Xr4nW8"),
            ("host=db password=Xr4;nW8 dbname=shop", "Xr4;nW8"),
            ("host=db password = 'Xr4 \\'nW8' dbname=shop", "Xr4 \\'nW8"),
            ("Server=db; User Id=shop; Password=Xr4 nW8; Encrypt=true", "Xr4 nW8"),
            ("Pwd=Xr4nW8;Server=db", "Xr4nW8"),
            ("DSN=shop;PWD={Xr4;nW8};UID=shop", "Xr4;nW8"),
            ("jdbc:sqlserver://db;user=shop;password=Xr4nW8", "Xr4nW8"),
            ("cache:6379,password=Xr4nW8,ssl=true", "Xr4nW8"),
            ("AccountName=shop;AccountKey=Xr4nW8pL==", "Xr4nW8pL=="),
            ("-Xmx1g -Ddb.password=Xr4nW8 -server", "Xr4nW8"),
            ("--license-key=Xr4nW8", "Xr4nW8"),
            (r#"{"user": "shop", "password": "Xr4nW8"}"#, "Xr4nW8"),
            ("Authorization: Bearer Xr4nW8", "Xr4nW8"),
            ("X-Api-Key: Xr4nW8", "Xr4nW8"),
        ] {
            assert_eq!(embedded_credentials(text), [password], "{text}");
        }
    }

    #[test]
    fn harmless_values_have_no_credentials() {
        for text in [
            "host=db.example.org user=shop sslkey=/etc/shop/client-2.key passfile=/etc/shop/pgpass",
            "shop@tcp(db.example.org:3306)/shop",
            "https://example.org/@me?page=2",
            "ops@example.org",
            "PGPASSWORD=$PASSWORD psql --command 'select 1'",
            "Warning: the password has expired",
            "auth=none sort_key=name",
            "é=é:é",
        ] {
            assert_eq!(embedded_credentials(text), [""; 0], "{text}");
        }
    }
}
