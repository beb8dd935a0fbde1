//! Lines that an operator can paste into a handler's section: those that mark its reads, and those that restore its token.
//!
//! Only the first grant that fits a request is used, so an added grant must repeat all keys of the one that it hides. Nothing
//! here changes a section, because only the operator can know that a request changes nothing. Used by `status`,
//! `handler add` and `check`.

use super::http::{print_auth, print_grant};
use crate::config::section::string;
use crate::config::{Handler, stock};
use crate::permissions::policy::{Grant, GrantAccess, Method};

/// Takes the place of `access` where the method does not tell reads from writes.
const UNDECIDED: &str = "# Some of these requests may write. Narrow this grant to the reads with\n\
                         # `paths`, `query`, `form` or `json`, and only then enable the next line.\n\
                         # access = \"read\"\n";

impl Handler {
    /// The grants that would mark the reads of this [described](Self::described) section, if it has marked none.
    pub fn lines_to_mark_reads(&self) -> Option<String> {
        if self.has_declared_reads() || self.http.is_empty() {
            return None;
        }

        let mut reads = self.http.clone();
        for grant in &mut reads {
            grant.methods.retain(Method::is_read_only);
        }
        reads.retain(|grant| !grant.methods.is_empty());

        let writes_by_get = self.can_write_only_by_get() || reads.iter().any(|grant| grant.access.is_some());
        let mut lines = String::new();
        if writes_by_get || reads.is_empty() {
            for grant in &self.http {
                lines += &print_whole(grant);
                if grant.access.is_none() {
                    lines += UNDECIDED;
                }
            }
        } else {
            for grant in reads {
                lines += &print_whole(&Grant { access: Some(GrantAccess::Read), ..grant });
            }
        }
        self.http.iter().any(|grant| grant.access.is_none()).then(|| lines.trim_start().to_owned())
    }

    /// A grant without `auth` that takes requests from one with the token of this described short section, and the line
    /// that it lacks.
    pub fn grant_that_hides_token(&self) -> Option<(&Grant, String)> {
        let token = stock::token_name(self.name.as_str());
        for (position, grant) in self.http.iter().enumerate() {
            let Some(auth) = grant.auth.iter().find(|auth| auth.secret.as_str() == token) else { continue };
            if let Some(earlier) = self.http[..position].iter().find(|it| it.auth.is_empty() && overlaps(it, grant)) {
                return Some((earlier, format!("auth = {}", print_auth(auth, grant))));
            }
        }
        None
    }
}

/// The grant with the keys that a signed section leaves out.
fn print_whole(grant: &Grant) -> String {
    let mut text = print_grant("handler", grant);
    if let Some(path) = &grant.ca_file {
        text += &format!("ca_file = {}\n", string(path.display()));
    }
    if let Some(proxy) = &grant.proxy {
        text += &format!("proxy = {}\n", string(proxy));
        if let Some(login) = proxy.login() {
            text += &format!("proxy_auth = {{ user = {}, secret = {} }}\n", string(&login.user), string(&login.secret));
        }
    }
    text
}

fn overlaps(earlier: &Grant, later: &Grant) -> bool {
    earlier.origin.covers(&later.origin)
        && earlier.methods.iter().any(|method| later.methods.contains(method))
        && (covers_a_path(earlier, later) || covers_a_path(later, earlier))
}

fn covers_a_path(grant: &Grant, other: &Grant) -> bool {
    other.paths.iter().any(|path| grant.paths.iter().any(|prefix| prefix.matches(path.as_str())))
}
