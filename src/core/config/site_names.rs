//! The one rule for which host names belong to a site. Checks, test visits, drills and `init` judge redirects by it.

use crate::permissions::policy::domain::{is_among, normalized};

/// The names of a site, which may be wildcards.
#[derive(Clone, Debug)]
pub struct SiteNames(Vec<String>);

impl SiteNames {
    /// Whether `host` is one of the names, or lies below a wildcard among them. A leading `www` makes no difference,
    /// because often only one of the two is published, and the other is a CNAME of it.
    pub fn contains(&self, host: &str) -> bool {
        let host = normalized(host);
        let bare = host.trim_start_matches("www.");
        is_among(bare, &self.0) || is_among(&format!("www.{bare}"), &self.0)
    }

    /// Whether no name is known.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<S: AsRef<str>> FromIterator<S> for SiteNames {
    fn from_iter<I: IntoIterator<Item = S>>(names: I) -> Self {
        Self(names.into_iter().map(|name| normalized(name.as_ref())).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn site_has_its_names_with_and_without_www() {
        let names = SiteNames::from_iter(["www.example.org", "Shop.example.", "*.example.net"]);

        for host in ["www.example.org", "example.org.", "WWW.shop.example", "a.b.example.net", "example.net"] {
            assert!(names.contains(host), "{host}");
        }
        for host in ["login.example.org", "badexample.net", "www.example.org.example.com", ""] {
            assert!(!names.contains(host), "{host}");
        }
    }
}
