//! A digest of a handler's config, so that nodes can see whether their handlers would do the same.
//!
//! It covers the settings that decide what a run writes and when it runs: `[handler.config]`, `args`, `on`, `apps`,
//! `run_on`, `tags`, `values`, `files`, `actions`, `publishes` and `dry_run`. It leaves out the component's source, because
//! the component has its own digest.
//!
//! It also leaves out timings, the memory limit, HTTP and DNS grants and the sources of secrets, which may differ between
//! machines: a handler without a grant fails, but writes nothing wrong.
//!
//! A node computes the digest for each record that it writes about itself.

use ring::digest::{Context, SHA256};

use super::{Handler, Pattern};
use crate::types::digest::Digest;
use crate::types::event::EventKind;

impl Handler {
    /// The SHA-256 of the settings that decide what a run writes. The order of lists matters only in `args`.
    pub fn digest(&self) -> Digest {
        let mut context = Context::new(&SHA256);
        // Each text has its length and each list its count, so two different configs never give the same bytes.
        let number = |context: &mut Context, count: usize| context.update(&(count as u64).to_be_bytes());
        let text = |context: &mut Context, text: &str| {
            number(context, text.len());
            context.update(text.as_bytes());
        };
        text(&mut context, self.run_on.as_str());
        for list in [
            sorted(self.configured_events().iter().map(|kind| EventKind::as_str(*kind))),
            sorted(self.apps.iter().map(Pattern::as_str)),
        ] {
            number(&mut context, list.len());
            list.into_iter().for_each(|entry| text(&mut context, entry));
        }
        number(&mut context, self.config.len());
        for (key, value) in &self.config {
            text(&mut context, key);
            text(&mut context, value);
        }
        // An empty list adds nothing, so that the digest equals that of a release without these keys.
        for (key, entries) in self.shared_grants().filter(|(_, entries)| !entries.is_empty()) {
            let list = sorted(entries.into_iter());
            text(&mut context, key);
            number(&mut context, list.len());
            list.into_iter().for_each(|entry| text(&mut context, entry));
        }
        if let Some(publishes) = self.publishes {
            text(&mut context, &format!("publishes={publishes}"));
        }
        if self.dry_run {
            text(&mut context, "dry_run");
        }
        if !self.args.is_empty() {
            text(&mut context, "args");
            self.args.texts().for_each(|argument| text(&mut context, argument));
        }
        Digest::new(context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }

    /// The keys that the digest covers, each with a text that is equal for equal values.
    pub(crate) fn compared_keys(&self) -> impl Iterator<Item = (String, String)> {
        let lists = [
            ("run_on", vec![self.run_on.as_str()]),
            ("publishes", self.publishes.iter().map(|it| if *it { "true" } else { "false" }).collect()),
            ("dry_run", self.dry_run.then_some("true").into_iter().collect()),
            ("on", self.configured_events().iter().map(|kind| kind.as_str()).collect()),
            ("apps", self.apps.iter().map(Pattern::as_str).collect()),
        ];
        let lists = lists.into_iter().chain(self.shared_grants()).filter(|(_, entries)| !entries.is_empty());
        let lists = lists.map(|(key, entries)| (key.to_owned(), sorted(entries.into_iter()).join(" ")));
        let args = (!self.args.is_empty()).then(|| ("args".to_owned(), self.args.to_line()));
        lists.chain(args).chain(self.config.clone())
    }
}

fn sorted<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut texts: Vec<_> = texts.collect();
    texts.sort_unstable();
    texts.dedup();
    texts
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, Handler};

    /// The handler of a config with these lines in its section.
    fn handler(lines: &str) -> Handler {
        let text = format!(
            "[node]\nname = \"a\"\nbind = \"127.0.0.1:1\"\n[cluster]\nname = \"c\"\n[[handler]]\nname = \"dns\"\n{lines}"
        );
        Config::parse(&text).expect("a valid config").handlers.remove(0)
    }

    const BASE: &str = "source = \"builtin:a\"\n";

    #[test]
    fn settings_that_change_a_run_change_the_digest() {
        let all = [
            "",
            "publishes = true",
            "publishes = false",
            "dry_run = true",
            "on = [\"app-up\", \"app-down\"]",
            "on = [\"app-up\"]",
            "apps = [\"www\"]",
            "apps = [\"www\", \"mail\"]",
            "apps = [\"www*\"]",
            "run_on = \"every\"",
            "run_on = \"subject\"",
            "tags = [\"a\"]",
            "tags = [\"a*\"]",
            "values = [\"a\"]",
            "files = [\"a\"]\n[file.a]\npath = \"/a\"\nany_text = true",
            "actions = [\"a\"]\n[action.a]\ncommand = [\"/a\"]",
            "[handler.config]\na = \"b\"",
            "[handler.config]\na = \"c\"",
            "[handler.config]\nab = \"\"",
            "[handler.config]\na = \"\"\nb = \"\"",
        ];
        let mut digests: Vec<_> = all.iter().map(|lines| handler(&format!("{BASE}{lines}")).digest()).collect();
        digests.sort_unstable();
        digests.dedup();
        assert_eq!(digests.len(), all.len());
    }

    #[test]
    fn arguments_change_the_digest_unless_there_are_none() {
        let digest = |line: &str| handler(&format!("source = 'file:/a.wasm'\n{line}")).digest();
        let all = ["[]", "['']", "['a', 'b']", "['b', 'a']", "['ab']", "['a', 'b', 'b']"];
        let digests: std::collections::BTreeSet<_> = all.iter().map(|it| digest(&format!("args = {it}"))).collect();
        assert_eq!((digests.len(), digest("args = []")), (all.len(), digest("")));
    }

    #[test]
    fn a_config_of_release_0_2_keeps_its_digest() {
        let lines = "on = [\"reconcile\"]\ntags = []\n[handler.config]\na = \"b\"";
        assert_eq!(
            handler(&format!("{BASE}{lines}")).digest().to_string(),
            "564a1ddf877ee5fe692a028de7646bde3ce6f6f55a430ab32ea9aa3c2d29981b"
        );
    }

    #[test]
    fn other_settings_do_not_change_the_digest() {
        let base = handler(&format!("{BASE}on = [\"app-up\", \"app-down\"]\napps = [\"a\", \"b\"]")).digest();
        for lines in [
            "source = \"builtin:a\"\non = [\"app-*\"]\napps = [\"a\", \"b\"]\n[secrets]\nk = { env = \"K\" }\n\
             [[handler.dns]]\nserver = \"ns\"\nzone = \"a.example\"\nnames = [\"@\"]\nsecret = \"k\"",
            "source = \"file:/elsewhere.wasm\"\non = [\"app-*\"]\napps = [\"b\", \"a\"]",
            "source = \"builtin:a\"\non = [\"app-*\", \"app-up\"]\napps = [\"a\", \"b\"]\nreconcile_every = \"1m\"\ntimeout = \"1s\"",
            "source = \"builtin:a\"\non = [\"app-*\"]\napps = [\"a\", \"b\"]\n[[handler.http]]\nallow = \"https://api.example.org\"",
        ] {
            assert_eq!(handler(lines).digest(), base, "{lines}");
        }
    }
}
