//! The questions about this server and its cluster, and what all questions share. `plan` has their order.
//!
//! Each step reports the warnings about its own answer, so that they appear beside the question.

mod backend;
mod chat;
mod dns;
mod local_data;
mod operator;
pub(super) mod plan;
mod port;
pub(super) mod prompt;
mod refusal;
mod review;
mod site;
mod witness;

use std::net::IpAddr;

use picored_core::types::name::NodeName;

use self::prompt::{Asker, Question};
use self::witness::two_server_warning;
use crate::cli::common::arguments::UsageError;
use crate::cli::init::args::{Args, Choice};
use crate::cli::init::files::answers::{Answers, GOOD_SIZE, NONE, seeds};
use crate::cli::init::files::service::{self, Service};
use crate::cli::init::probes::trial;
use crate::diagnostics::config_lint;

/// The question for `--record`.
pub(super) const RECORD_QUESTION: &str =
    "The name that visitors use, such as www.example.org (several with spaces between)";

/// Asks the questions that no flag answers.
#[derive(Clone, Copy)]
pub(super) struct Questions<'a> {
    pub(super) args: &'a Args,
    pub(super) ask: &'a Asker,
    /// Whether a default is taken without asking, because the operator will see it in the plan.
    pub(super) proposes: bool,
}

impl Questions<'_> {
    /// The answers before the first question, which make a good config together.
    pub(super) fn start(&self) -> anyhow::Result<Answers> {
        let args = self.args;
        let start = Answers {
            name: host_name(),
            publish: vec![IpAddr::from([127, 0, 0, 1])],
            publish_from: Vec::new(),
            binds_first_address: false,
            seeds: Vec::new(),
            check: None,
            timeout: None,
            has_fast_checks: None,
            greeting: None,
            port: None,
            app: None,
            cluster: args.cluster.clone(),
            key: args.key.clone(),
            expect: args.expect,
            witness: None,
            has_small_node: false,
            dns: None,
            page: None,
            chat: None,
            operator: None,
        };
        start.config().map_err(|why| UsageError(format!("the flags make no good config: {why}")))?;
        Ok(start)
    }

    /// The same questions, which are asked even if they have a default.
    pub(super) fn asking(&self) -> Self {
        Self { proposes: false, ..*self }
    }

    /// Answers `question` with its default, if that is proposed in the plan.
    pub(super) fn proposed<'q>(&self, mut question: Question<'q>) -> Question<'q> {
        if self.proposes && question.given.is_none() {
            self.ask.record_choice();
            question.given.clone_from(&question.default);
        }
        question
    }

    /// Like [`Self::proposed`], for a question with the answers yes and no.
    fn confirm(&self, flag: &str, text: &str, default: bool) -> anyhow::Result<bool> {
        self.ask.record_choice();
        if self.proposes { Ok(default) } else { self.ask.confirm(flag, text, default) }
    }

    /// Shows the warnings about the seeds and the number of servers.
    pub(super) fn lint_cluster(&self, answers: &Answers) -> anyhow::Result<()> {
        let mut warnings = warnings(&Answers { check: None, ..answers.clone() }, self.tries())?;
        if self.offers_witness(answers) {
            let premature = two_server_warning(&Answers { expect: Some(2), seeds: Vec::new(), ..answers.clone() });
            warnings.retain(|warning| Some(warning) != premature.as_ref());
        }
        self.ask.warn(warnings)
    }

    /// Shows the [`warnings`] about these answers.
    pub(super) fn lint(&self, answers: &Answers, contacts: bool) -> anyhow::Result<()> {
        self.ask.warn(warnings(answers, contacts)?)
    }

    /// Whether the servers that the answers name may be contacted.
    pub(super) fn tries(&self) -> bool {
        self.args.r#try != Some(Choice::No)
    }

    pub(super) fn name(&self, answers: &Answers) -> anyhow::Result<Answers> {
        let question = Question {
            flag: "--name",
            text: "This server's name, unique in the cluster",
            default: Some(answers.name.clone()),
            given: self.args.name.clone(),
        };
        let read = |text: &str| {
            let name = NodeName::new(text).map_err(|error| error.to_string())?;
            answers.with(|it| it.name = name.to_string())
        };
        self.ask.ask(self.proposed(question), read, |_| Ok(()))
    }

    pub(super) fn seeds(&self, answers: &Answers) -> anyhow::Result<Answers> {
        let question = Question {
            flag: "--seed",
            text: "The address of an existing picored server (none if this is the first)",
            default: Some(answers.seeds.join(" ")),
            given: joined(&self.args.seed),
        };
        let read = |text: &str| {
            let seeds = seeds(text)?;
            answers.with(|it| it.seeds = seeds)
        };
        // A script may set up the servers in any order.
        let tries = self.args.r#try.map_or(self.ask.talks(), |choice| choice == Choice::Yes);
        let answers = self.ask.ask(self.proposed(question), read, |answers| {
            answers.seeds.iter().filter(|_| tries).try_for_each(|seed| trial::reach_seed(seed))
        })?;
        self.ask.warn((answers.publish.is_empty() && answers.seeds.is_empty()).then(|| {
            let word = answers.host();
            format!("this server's address may change: for {word} in the commands for other servers, use a name that follows it")
        }))?;
        Ok(answers)
    }

    /// How many nodes there will be.
    pub(super) fn size(&self, mut answers: Answers) -> anyhow::Result<Answers> {
        if self.args.expect.is_none() && self.args.witness.is_none() && self.ask.talks() {
            // A guess would be wrong for most clusters that exist already.
            let is_joining = !answers.seeds.is_empty() || self.args.seed.iter().any(|seed| seed != NONE);
            if is_joining {
                self.ask.say(
                    "Give the `expect` of the other servers. With none, this one learns the number when it joins.",
                )?;
            }
            let known = if answers.has_small_node { Some(2) } else { answers.expect };
            let default = if is_joining { known } else { known.or(Some(GOOD_SIZE)) };
            let question = Question {
                flag: "--expect",
                text: "How many servers the site will have",
                default: Some(default.map(|count| count.to_string()).unwrap_or_default()),
                given: None,
            };
            let read = |text: &str| {
                let expect = text.parse().ok().filter(|count| *count > 0);
                let is_left_open = is_joining && matches!(text, "" | NONE);
                if expect.is_none() && !is_left_open {
                    return Err("type a number of servers, such as 2 or 3".to_owned());
                }
                answers.with(|it| (it.expect, it.witness) = (expect, None))
            };
            answers = self.ask.ask(question, read, |_| Ok(()))?;
            let offers_third = !self.proposes && answers.expect == Some(2) && answers.check.is_some();
            answers.has_small_node = offers_third && self.third_node(answers.has_small_node)?;
            if answers.has_small_node {
                answers.expect = Some(GOOD_SIZE);
            }
        }
        Ok(answers)
    }

    fn third_node(&self, default: bool) -> anyhow::Result<bool> {
        self.ask.say(
            "Two servers are enough. A small third one elsewhere, without the website, also decides between them\n\
             when they cannot reach each other. With yes, a dead server stays in DNS until that one runs.",
        )?;
        self.ask.confirm("--expect", "Will there be a third server", default)
    }

    /// Whether there is to be a status page.
    pub(super) fn page(&self, default: bool) -> anyhow::Result<Option<bool>> {
        match self.args.web {
            Some(choice) => Ok(Some(choice == Choice::Yes)),
            None if self.ask.talks() => {
                let text = "Show a status page for browsers, which every user of this machine can read";
                self.confirm("--web", text, default).map(Some)
            }
            None => Ok(None),
        }
    }

    /// The service, if one is wanted and possible.
    pub(super) fn service(&self, default: bool) -> anyhow::Result<Option<Service>> {
        if self.args.service == Some(Choice::Yes) {
            return Service::of_this_program().map(Some).map_err(|why| anyhow::anyhow!("--service: {why}"));
        }
        let is_usual = service::is_root() && service::has_systemd();
        if self.args.service.is_some() || !self.ask.talks() || (self.proposes && !is_usual) {
            return Ok(None);
        }

        let is_wanted = self.confirm("--service", "Make picored a systemd service, which starts at boot", default)?;
        match Service::of_this_program() {
            _ if !is_wanted => Ok(None),
            Ok(service) => Ok(Some(service)),
            Err(why) => self.ask.say(&format!("no service: {why}")).map(|()| None),
        }
    }
}

/// What `picored check` would say about these answers. Only with `contacts` does it ask the check and the seeds.
fn warnings(answers: &Answers, contacts: bool) -> anyhow::Result<Vec<String>> {
    // The handlers' secrets are not in their files yet.
    let config = Answers { dns: None, chat: None, ..answers.clone() }.config().map_err(anyhow::Error::msg)?;
    Ok(if contacts { crate::cli::handler::doubts(&config) } else { config_lint::without_asking(&config, None) })
}

/// The values of a repeated flag as one answer.
pub(super) fn joined(list: &[String]) -> Option<String> {
    (!list.is_empty()).then(|| list.join(" "))
}

/// This machine's name, if a node can have it.
fn host_name() -> String {
    let system = rustix::system::uname();
    let host = system.nodename().to_string_lossy();
    let first = host.split('.').next().unwrap_or_default();
    NodeName::new(first).map_or_else(|_| "web1".into(), |name| name.to_string())
}
