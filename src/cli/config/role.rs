//! Which files of the config a server takes from a source that may have another role.
//!
//! Servers often differ on purpose: one also runs a mail server, and a tiebreaker runs nothing. A copy of the source's files
//! would publish an application that the receiver does not have, or give the DNS token to a machine that must not have it. So
//! applications come and go only on a server whose applications are those that the source had before an edit.

use std::collections::BTreeSet;

use picored_core::config::ConfigFile;

use super::history::History;
use super::server::Server;

/// How a receiver's applications relate to the source's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// It has those that the source has or had. It takes all files.
    Same,
    /// It has some of them. It takes each file that neither adds nor removes an application.
    Overlapping,
    /// It has none of them. It keeps its main file, and gets no further drop-in.
    Unrelated,
}

impl Role {
    /// `shared` has the applications in the receiver's shared files, and `history` is the source's.
    pub(super) fn of(here: &Server, shared: &BTreeSet<String>, source: &Server, history: &History) -> Self {
        let mut theirs = history.applications().iter().flatten().chain(source.apps.keys());
        let has_common_app = theirs.any(|app| here.apps.contains_key(app));
        // Two proxies have no application either, but neither has a server that only writes DNS, beside its tiebreaker.
        let are_both_bare = here.apps.is_empty() && source.apps.is_empty() && here.writes_dns == source.writes_dns;

        if !has_common_app && !are_both_bare {
            return Self::Unrelated;
        }
        if history.applications().contains(shared) { Self::Same } else { Self::Overlapping }
    }
}

/// The applications whose `check` is in one of the `files`. A section that only observes an application has none.
pub(super) fn applications<'f>(files: impl IntoIterator<Item = &'f ConfigFile>) -> BTreeSet<String> {
    let keys = files.into_iter().flat_map(ConfigFile::keys);
    keys.filter_map(|key| match &key[..] {
        [section, app, key, ..] if section == "app" && key == "check" => Some(app.clone()),
        _ => None,
    })
    .collect()
}

/// The applications that a server whose role is not the [same](Role::Same) has, and keeps.
pub(super) struct Applications {
    /// Those that it checks, or that the operator has added.
    pub(super) checked: BTreeSet<String>,
    pub(super) observed: BTreeSet<String>,
    /// Those that the source's shared files check.
    pub(super) incoming: BTreeSet<String>,
}

impl Applications {
    /// An application that `new` would add.
    pub(super) fn added_by(&self, new: &ConfigFile) -> Option<String> {
        let is_known = |app: &String| self.checked.contains(app) || self.observed.contains(app);
        let unchecked = applications([new]).into_iter().find(|app| !self.checked.contains(app));
        let mut sections = new.keys().into_iter().filter(|key| key[0] == "app").filter_map(|key| key.get(1).cloned());
        unchecked.or_else(|| sections.find(|app| !is_known(app)))
    }

    /// An application that would be lost with `old`.
    pub(super) fn removed_with(&self, old: &ConfigFile) -> Option<String> {
        applications([old]).into_iter().find(|app| !self.incoming.contains(app))
    }
}

#[cfg(test)]
mod tests {
    use picored_core::config::Config;

    use super::*;

    const DNS: &str = "[[handler]]\nprovider = 'hetzner'\nzone = 'example.org'\nrecord = 'www'\ntoken_file = '/t'\n";

    fn names(apps: &str) -> BTreeSet<String> {
        apps.split_whitespace().map(str::to_owned).collect()
    }

    fn server(apps: &str, more: &str) -> Server {
        let section = |app| format!("[[app]]\nname = '{app}'\npublish = ['192.0.2.1']\ncheck.ttl = '1m'\n");
        let sections: String = apps.split_whitespace().map(section).collect();
        let text = format!("node = {{ name = 'a', bind = '127.0.0.1:1' }}\ncluster.name = 'a'\n{sections}{more}");
        Server::new(&Config::parse(&text).unwrap(), std::iter::empty())
    }

    /// The role of a server with the applications `own`, if the source has had each of `versions`.
    fn role(own: &str, versions: &[&str], source_has: &str) -> Role {
        let mut history = History::default();
        versions.iter().for_each(|apps| history.record_applications(names(apps)));
        Role::of(&server(own, ""), &names(own), &server(versions[versions.len() - 1], source_has), &history)
    }

    #[test]
    fn applications_follow_only_where_they_were_equal_before_an_edit() {
        assert_eq!(role("www", &["www", "www shop", "www shop blog"], DNS), Role::Same);
        assert_eq!(role("www", &["www", "site"], DNS), Role::Same);
        assert_eq!(role("www", &["www mail", "www mail shop"], DNS), Role::Overlapping);
        assert_eq!(role("www mail", &["www"], DNS), Role::Overlapping);
        assert_eq!(role("app", &["www"], DNS), Role::Unrelated);
    }

    #[test]
    fn tiebreaker_is_unrelated_even_to_a_source_that_once_had_no_application() {
        assert_eq!(role("", &["", "www"], DNS), Role::Unrelated);
        assert_eq!(role("", &[""], DNS), Role::Unrelated);
        assert_eq!(role("", &[""], ""), Role::Same);
    }

    #[test]
    fn observer_does_not_get_the_check_of_the_application_that_it_observes() {
        let file = |text: &str| ConfigFile { name: String::new(), text: format!("[[app]]\n{text}") };
        let own = Applications { checked: names(""), observed: names("www"), incoming: names("") };

        assert_eq!(own.added_by(&file("name = 'www'\nobservers = 2")), None);
        assert_eq!(own.added_by(&file("name = 'www'\ncheck.ttl = '1m'")).as_deref(), Some("www"));
        assert_eq!(own.added_by(&file("name = 'mail'\nfall = 5")).as_deref(), Some("mail"));
    }
}
