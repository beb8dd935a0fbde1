//! Warns about an HTTP grant whose requests an earlier grant takes, and treats differently.

use picored_core::config::Handler;
use picored_core::permissions::policy::{Grant, Method, PathPrefix};

pub(super) fn warnings(handler: &Handler) -> impl Iterator<Item = String> {
    handler.http.iter().enumerate().filter_map(|(index, grant)| {
        let mut requests = grant.methods.iter().flat_map(|method| grant.paths.iter().map(move |path| (method, path)));
        requests.find_map(|(method, path)| {
            let first = handler.http[..index].iter().position(|earlier| takes(earlier, grant, method, path))?;
            let effect = match &handler.http[first] {
                it if grant.is_write(method) && !it.is_write(method) => "counts as a read, and a dry run may send it",
                it if it.is_write(method) != grant.is_write(method) => "counts as a write",
                it if it.auth != grant.auth => "does not get the `auth` of the later one",
                _ => return None,
            };
            Some(format!(
                "handler {}: its [[handler.http]] number {} never applies to {method} {}{path}, because number {} allows \
                 that first. So the request {effect}: put the narrower grant first",
                handler.name,
                index + 1,
                grant.origin,
                first + 1
            ))
        })
    })
}

/// Whether `earlier` allows every request that `later` allows with this method below this path.
fn takes(earlier: &Grant, later: &Grant, method: &Method, path: &PathPrefix) -> bool {
    earlier.origin.covers(&later.origin)
        && earlier.methods.contains(method)
        && earlier.paths.iter().any(|prefix| prefix.matches(path.as_str()))
        && earlier.fields.iter().all(|own| later.fields.iter().any(|field| own.covers(field)))
        && (earlier.allow_encoded_slash || !later.allow_encoded_slash)
        && later.host_headers.iter().all(|header| earlier.host_headers.contains(header))
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: &str = "access = 'read'";
    const SET: &str = "query.do = 'set'\naccess = 'write'";
    const AUTH: &str = "auth = { scheme = 'bearer', secret = 'key' }";

    fn found(grants: [&str; 2]) -> String {
        let grants = grants.map(|lines| format!("[[handler.http]]\nallow = 'https://a.example'\n{lines}\n")).concat();
        let text = format!("[[handler]]\nname = 'h'\nsource = 'builtin:a'\n{grants}");
        warnings(&Handler::parse_section(&text).unwrap()).collect()
    }

    #[test]
    fn hidden_grant_is_named_with_the_effect() {
        let warning = found([READ, SET]);
        assert!(warning.contains("number 2 never applies to GET https://a.example/, because number 1"), "{warning}");
        assert!(found([READ, &format!("methods = ['POST', 'GET']\n{SET}")]).contains("counts as a read"));
        assert!(found(["access = 'write'", READ]).contains("counts as a write"));
        assert!(found(["", &format!("paths = ['/a']\n{AUTH}")]).contains("`auth`"));
    }

    #[test]
    fn narrower_first_grant_or_harmless_overlap_is_no_warning() {
        for grants in [
            [SET, READ],
            ["query.do = 'list'", SET],
            ["paths = ['/a']", AUTH],
            [READ, "methods = ['GET', 'POST']"],
            ["", &format!("host_headers = ['www.example']\n{AUTH}")],
        ] {
            assert_eq!(found(grants), "", "{grants:?}");
        }
    }
}
