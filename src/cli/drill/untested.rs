//! The list of what a drill has not tested. People read only its beginning, so it has only what applies, the gravest first.

use picored_core::config::{App, Check, Mode};

use super::names;
use super::plan::Plan;
use super::visitor::Target;

/// How much it matters that something was not tested, from the most to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Gravity {
    /// The status already doubts the protection.
    Known,
    /// The drill should have shown it.
    Gap,
    /// It has taken down sites that had passed their drill.
    Risk,
    /// The drill could not see it on this site.
    Limit,
    /// No drill sees it.
    General,
}

#[derive(Default)]
pub(super) struct Untested(Vec<(Gravity, String)>);

impl Untested {
    pub(super) fn add(&mut self, gravity: Gravity, text: impl Into<String>) {
        let text = text.into();
        if !self.texts().contains(&text.as_str()) {
            let place = self.0.partition_point(|(other, _)| *other <= gravity);
            self.0.insert(place, (gravity, text));
        }
    }

    pub(super) fn texts(&self) -> Vec<&str> {
        self.0.iter().map(|(_, text)| text.as_str()).collect()
    }

    /// Adds what follows from the kind of site that `server` has.
    pub(super) fn add_for_plan(&mut self, plan: &Plan, server: &str) {
        // With a primary, only one server runs the site, and that one answers all challenges.
        for site in plan.sites.iter().filter(|site| site.app.selection.mode != Mode::Primary) {
            let text = format!(
                "whether the other servers need something on {server}, such as its database: see `picored help \
                 drills.test-a-shared-database`"
            );
            self.add(Gravity::Risk, text);

            if site.has_public_certificate {
                let text = "the renewal of certificates, whose challenge can reach another server: unless you use a DNS \
                            challenge, see `picored help certificates`";
                self.add(Gravity::Risk, text);
            }
        }
    }

    /// Adds each name of `app` that may have an application of its own. `homes` has each name with its main visit.
    pub(super) fn add_unchecked_names(&mut self, app: &App, homes: &[(&str, Target)]) {
        let has_page = |(host, home): &&(&str, Target)| {
            !names::stands_for_wildcard(host) && home.usual.samples[0].other_site().is_none()
        };
        let pages = Vec::from_iter(homes.iter().filter(has_page));

        let url = if let Check::Http(check) = &app.check { Some(check.visible_url()) } else { None };
        let checked = pages.iter().find(|(host, _)| url.as_ref().is_some_and(|url| url.domain() == Some(*host)));
        let Some((first, usual)) = checked.or(pages.first()) else { return };

        for (host, _) in pages.iter().filter(|(_, home)| !usual.accepts(&home.usual.samples[0])) {
            let text = match checked {
                Some(_) => format!("a failure of {host}, which shows another page than the checked {first}"),
                None => format!("whether one check covers both {first} and {host}, which show different pages"),
            };
            self.add(Gravity::Risk, format!("{text}: see `picored help operations.add-a-second-site`"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gravest_comes_first_and_nothing_twice() {
        let mut list = Untested::default();
        for (gravity, text) in [(Gravity::Limit, "d"), (Gravity::Risk, "b"), (Gravity::Gap, "a"), (Gravity::Risk, "c")]
        {
            list.add(gravity, text);
            list.add(gravity, text);
        }
        assert_eq!(list.texts(), ["a", "b", "c", "d"]);
    }
}
