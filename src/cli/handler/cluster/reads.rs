//! Marks the `GET` requests of a new handler as reads, so that each server can verify its token with them.
//!
//! Some APIs write on a `GET`, and every server sends declared reads unasked. So only the operator's answer to this one
//! question, or `--mark-reads`, marks them. Called by `handler add`, and never for an upgrade.

use anyhow::ensure;
use picored_core::config::{Handler, Operator, Source};
use picored_core::permissions::policy::{Grant, GrantAccess, Method};
use picored_core::permissions::wants::{self, Want};

use super::artifact::Artifact;
use super::{Session, confirm, review};

impl Session<'_> {
    /// `section`, with its reads marked if the operator confirms that now, or has done so with the flag.
    pub(super) fn offer_reads(&self, section: Handler, artifact: &Artifact, has_flag: bool) -> anyhow::Result<Handler> {
        // The reads of a built-in handler count as declared.
        if matches!(section.source, Source::Builtin(_)) {
            return Ok(section);
        }

        let marked = with_reads(&section, &artifact.description.wants, &self.base.delegated);
        if has_flag {
            ensure!(
                marked != section,
                "--mark-reads has nothing to mark: the component must ask for a GET and write by another method, and \
                 [[operator.http]] must not set `access`. Leave the flag out, or write the grants in a --section"
            );
            return Ok(marked);
        }
        if marked == section || !section.is_publisher_if(artifact.description.defaults.is_failover) {
            return Ok(section);
        }

        review::show("each server can verify its token before a failover, if these requests only read:");
        for grant in marked.http.iter().filter(|grant| grant.access == Some(GrantAccess::Read)) {
            grant.paths.iter().for_each(|path| review::show(&format!("  GET {}{path}", grant.origin)));
        }
        if self.args.yes {
            review::show("they are not marked as reads, because --yes needs --mark-reads for that\n\n");
            return Ok(section);
        }

        let is_confirmed = confirm("Some APIs write on a GET. Do these requests only read?")?;
        Ok(if is_confirmed { marked } else { section })
    }
}

/// `section` with a grant of its own for each wanted `GET`. It is unchanged if it has no other way to write.
fn with_reads(section: &Handler, wants: &[Want], delegated: &Operator) -> Handler {
    if section.can_write_only_by_get() {
        return section.clone();
    }

    let requests = wants.iter().filter(|want| want.kind == "http" && want.value.starts_with("GET "));
    let wanted: Vec<Grant> = requests.flat_map(|want| wants::granted(&want.value, section, &[])).collect();

    let mut http = Vec::new();
    for grant in &section.http {
        let (gets, others): (Vec<Method>, _) = grant.methods.iter().cloned().partition(|it| it.as_str() == "GET");
        let is_wanted =
            !gets.is_empty() && wanted.iter().any(|it| it.origin == grant.origin && it.paths == grant.paths);
        let is_decided = delegated.http.iter().any(|it| it.access.is_some() && it.delegates(grant));
        if !is_wanted || is_decided {
            http.push(grant.clone());
            continue;
        }

        http.push(Grant { methods: gets, access: Some(GrantAccess::Read), ..grant.clone() });
        if !others.is_empty() {
            http.push(Grant { methods: others, ..grant.clone() });
        }
    }
    Handler { http, ..section.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The grants of a handler that wants `GET /zone`, has these `methods` there, and was also allowed `GET /extra`.
    fn marked(methods: &str, delegation: &str) -> Vec<String> {
        let section = format!(
            "[[handler]]\nname = 'h'\nsource = 'oci://a.example/h:1'\nhttp = [\
             {{ allow = 'https://a.example', methods = [{methods}], paths = ['/zone'] }},\
             {{ allow = 'https://a.example', paths = ['/extra'] }}]"
        );
        let delegated = Operator::parse_section(&format!("[operator]\n{delegation}")).unwrap();
        let wants = [Want::new("http", "GET https://a.example/zone", "")];
        let marked = with_reads(&Handler::parse_section(&section).unwrap(), &wants, &delegated);
        marked.http.iter().flat_map(Grant::summary).map(|line| line.replace("https://a.example", "")).collect()
    }

    #[test]
    fn only_wanted_gets_are_marked() {
        assert_eq!(marked("'GET', 'PUT'", ""), ["GET /zone, declared as a read", "PUT /zone", "GET /extra"]);
    }

    #[test]
    fn get_that_may_write_is_not_marked() {
        assert_eq!(marked("'GET'", ""), ["GET /zone", "GET /extra"]);
        let writes = "http = [{ allow = 'https://a.example', access = 'write' }]";
        assert_eq!(marked("'GET', 'PUT'", writes), ["GET, PUT /zone", "GET /extra"]);
    }
}
