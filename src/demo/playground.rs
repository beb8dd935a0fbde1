//! `picored demo --keep`: leaves the servers running, with a script to edit and commands to try.
//!
//! It prints what the script posts, what becomes of each saved version, and each change of the DNS record.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::Context;

use super::logs::{FactKind, Logs};
use super::script::{self, ALERT_FILE};
use super::testbed::{RECORD, Testbed};
use super::timeline::Timeline;
use crate::terminal::Style;

/// Each node logs the same news about a handler. Within this time, only the first is printed.
const REPEAT_WINDOW: Duration = Duration::from_secs(2);

/// Runs until it is dropped, or the output is closed.
pub(super) async fn run(testbed: &mut Testbed, timeline: &Timeline, program: &str) -> anyhow::Result<()> {
    timeline.wait_for("compiling the script engine", testbed.code.finish()).await??;
    testbed.chat.clear();
    let sections = script::alert_sections(testbed, "");
    testbed.reload_with(|_| sections.clone()).await?;

    let (mut contents, mut logs) = (testbed.contents(), testbed.logs());
    let mut follower = LogFollower::new(&logs.borrow());
    let heading = "Everything keeps running until Ctrl-C. Try this in another terminal.";
    timeline.suggest(heading, &what_to_try(testbed, program)?)?;

    let begin = Instant::now();
    loop {
        tokio::select! {
            post = testbed.chat.next() => timeline.news(begin.elapsed(), "chat", Style::Bold, &post?.body)?,
            changed = contents.changed() => {
                changed?;
                let addresses = testbed.addresses(&contents.borrow_and_update());
                let list: Vec<_> = addresses.iter().map(IpAddr::to_string).collect();
                timeline.news(begin.elapsed(), "DNS", Style::Plain, &list.join(" "))?;
            }
            changed = logs.changed() => {
                changed?;
                let news = follower.read(&logs.borrow_and_update(), Instant::now());
                for (style, text) in news {
                    timeline.news(begin.elapsed(), "log", style, &text)?;
                }
            }
        }
    }
}

/// Each suggestion with its commands. The script is last, next to its messages.
fn what_to_try(testbed: &Testbed, program: &str) -> anyhow::Result<Vec<(String, Vec<String>)>> {
    let site = &testbed.sites[0];
    let web = site.web.as_ref().context("the website does not run")?.pid().as_raw_pid();
    let node = site.node.as_ref().context("the daemon does not run")?.pid().as_raw_pid();
    let (name, dns) = (site.name, testbed.dns);

    let config = testbed.config_path(0);
    let picored = |verb: &str| format!("{program} {verb} --config {}", config.display());
    let dig = format!("dig @{} -p {} {RECORD} +short", dns.ip(), dns.port());
    let edit = format!("${{EDITOR:-nano}} {}", testbed.path(ALERT_FILE).display());

    Ok(vec![
        (format!("See the status, here or at http://{}/", testbed.page()), vec![picored("status"), dig]),
        (
            format!("Break the website of {name}, and repair it:"),
            vec![format!("kill -STOP {web}"), format!("kill -CONT {web}")],
        ),
        (
            format!("Kill picored on {name}, and start it again (end that one yourself):"),
            vec![format!("kill -9 {node}"), picored("run")],
        ),
        ("Run a drill, which tests a failover and lists what it cannot test:".into(), vec![picored("drill")]),
        ("Change the script's message and save it. The new message appears below:".into(), vec![edit]),
    ])
}

/// Picks the news for the user from the logs.
struct LogFollower {
    facts_read: usize,
    last_exit: Option<String>,
    printed: BTreeMap<String, Instant>,
}

impl LogFollower {
    fn new(logs: &Logs) -> Self {
        Self { facts_read: logs.fact_count(), last_exit: None, printed: BTreeMap::new() }
    }

    /// The news since the previous call.
    fn read(&mut self, logs: &Logs, now: Instant) -> Vec<(Style, String)> {
        self.printed.retain(|_, at| now.duration_since(*at) < REPEAT_WINDOW);

        let mut news = Vec::new();
        for (style, text) in logs.facts_after(self.facts_read).filter_map(|fact| describe(&fact.kind)) {
            let earlier = self.printed.insert(text.clone(), now);
            if earlier.is_none() {
                news.push((style, text));
            }
        }
        self.facts_read = logs.fact_count();

        if logs.unexpected_exit() != self.last_exit.as_deref() {
            self.last_exit = logs.unexpected_exit().map(str::to_owned);
            news.extend(self.last_exit.iter().map(|process| (Style::Yellow, format!("{process} ended"))));
        }
        news
    }
}

fn describe(fact: &FactKind) -> Option<(Style, String)> {
    Some(match fact {
        FactKind::Upgraded { handler, version } => (Style::Green, format!("{handler} now runs version {version}")),
        FactKind::RolledBack { handler, version } => {
            (Style::Yellow, format!("{handler} was rolled back to version {version}"))
        }
        FactKind::UpgradeRefused { handler, reason } => (Style::Red, format!("{handler} keeps its version: {reason}")),
        FactKind::Failed { handler, error } => (Style::Red, format!("{handler} failed: {error}")),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const REFUSED: &str = r#"{"timestamp":"2026-03-01T12:00:00.000000Z","target":"picored::handler",
        "message":"upgrade-refused","handler":"alert","reason":"a typo"}"#;

    #[test]
    fn news_is_printed_once_for_all_nodes_and_again_for_a_later_save() {
        let (mut logs, now) = (Logs::default(), Instant::now());
        logs.line("web1", REFUSED);
        let mut follower = LogFollower::new(&logs);
        assert_eq!(follower.read(&logs, now), []);

        for save in [now, now + REPEAT_WINDOW] {
            logs.line("web1", REFUSED);
            assert_eq!(follower.read(&logs, save), [(Style::Red, "alert keeps its version: a typo".to_owned())]);
            logs.line("web2", REFUSED);
            assert_eq!(follower.read(&logs, save), []);
        }
    }
}
