//! Shows the plan at a terminal, and lets the operator change any line of it. A script gets notes instead.
//!
//! A change asks that line's questions, whatever the flags say, and then renews the lines that depend on it.

use anyhow::bail;
use picored_core::types::text::printable;

use super::plan::Plan;
use super::prompt::Question;
use super::witness::{RISK, may_be_self_hosted};
use super::{Questions, RECORD_QUESTION, joined};
use crate::cli::common::refusal::spoken;
use crate::cli::init::args::Args;
use crate::cli::init::files::answers::{Answers, Check, NONE, PAGE};
use crate::cli::init::files::dns;
use crate::cli::init::probes::site::{self, Site};
use crate::terminal::{Screen, Style};

/// The column at which the values begin.
const VALUE_COLUMN: usize = 17;
const DRY_RUN: &str = "picored writes no record yet. When `picored status` shows the changes that you expect, remove \
                       `dry_run = true` from the config, and push it: see `picored help push`";

/// A line of the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Line {
    Names,
    Provider,
    Changes,
    Server,
    Addresses,
    Check,
    Size,
    Seeds,
    Chat,
    Service,
    Page,
    Witness,
    Refusal,
}

/// The last two are not in every plan, so that the others keep their numbers.
const LINES: [(Line, &str); 13] = [
    (Line::Names, "Names"),
    (Line::Provider, "Provider"),
    (Line::Changes, "DNS changes"),
    (Line::Server, "This server"),
    (Line::Addresses, "Addresses"),
    (Line::Check, "Check"),
    (Line::Size, "Servers"),
    (Line::Seeds, "Joins"),
    (Line::Chat, "Chat"),
    (Line::Service, "Service"),
    (Line::Page, "Status page"),
    (Line::Witness, "Witness"),
    (Line::Refusal, "On a failure"),
];

impl Questions<'_> {
    /// Returns once the plan is accepted.
    pub(crate) fn review(&self, plan: &mut Plan) -> anyhow::Result<()> {
        if !self.ask.talks() {
            return self.report_to_script(plan);
        }

        // The plan has the application by now, and a change may make this server no backend.
        let mut args = Args { app: None, ..self.args.clone() };
        loop {
            let has_witness = plan.answers.witness.is_some() || self.asks_for_witness(&plan.answers);
            let mut lines = LINES.to_vec();
            lines.retain(|(line, _)| *line != Line::Witness || has_witness);
            lines.retain(|(line, _)| *line != Line::Refusal || plan.refusal.is_some() && plan.can_refuse());

            self.ask.say(&render(plan, &lines))?;
            let Some(line) = self.line_to_change(&lines)? else { return Ok(()) };

            line.clear_flags(&mut args);
            let questions = Questions { args: &args, ..*self };
            let old_port = plan.answers.doubtful_port();
            questions.change(plan, line)?;
            questions.select_names(plan);
            if matches!(line, Line::Names | Line::Check) {
                questions.warn_of_other_sites(plan)?;
            }
            questions.set_visitors(plan)?;
            if line == Line::Check || plan.answers.doubtful_port() != old_port {
                plan.answers.port = questions.port(&plan.answers)?;
            }
            questions.set_refusal(plan)?;
        }
    }

    fn report_to_script(&self, plan: &Plan) -> anyhow::Result<()> {
        let Some(dns) = &plan.answers.dns else { return Ok(()) };
        if let Some(obstacle) = plan.obstacle() {
            bail!("{}", printable(&obstacle));
        }

        self.ask.warn(plan.remarks.clone())?;
        if let Some(zone) = plan.zone.as_ref().filter(|_| plan.answers.seeds.is_empty()) {
            self.ask.warn(dns.records.iter().filter_map(|name| zone.unpublished(name, &plan.answers.publish)))?;
        }
        self.ask.warn(plan.cache_warning())?;

        let may_exist = plan.zone.is_none() || !plan.in_dns().is_empty();
        if self.args.dns_dry_run.is_none() && plan.answers.seeds.is_empty() && may_exist {
            let advice = "to see what picored would do to an existing record, add `dry_run = true` to its [[handler]] on \
                          every server before you start it";
            self.ask.warn([advice.to_owned()])?;
        }
        self.ask.warn(dns.dry_run.then(|| DRY_RUN.to_owned()))
    }

    /// `None` if the operator accepts the plan.
    fn line_to_change(&self, lines: &[(Line, &str)]) -> anyhow::Result<Option<Line>> {
        if !self.ask.needs_confirmation() {
            return Ok(None);
        }

        let text = "Press Enter to write this, or type the number of a line to change it";
        let read = |text: &str| match text.parse::<usize>() {
            Ok(number) if (1..=lines.len()).contains(&number) => Ok(Some(lines[number - 1].0)),
            _ if matches!(text, "" | "y" | "yes") => Ok(None),
            _ => Err(format!("type a number from 1 to {}, or press Ctrl-C to write nothing", lines.len())),
        };
        self.ask.ask(Question { flag: "the flags", text, default: None, given: None }, read, |_| Ok(()))
    }

    fn change(&self, plan: &mut Plan, line: Line) -> anyhow::Result<()> {
        let asking = self.asking();
        match line {
            Line::Names => self.change_names(plan)?,
            Line::Provider => self.change_provider(plan)?,
            Line::Changes if plan.may_be_backend() => plan.answers.app = None,
            Line::Changes => match &mut plan.answers.dns {
                Some(dns) => {
                    let text = "Only show what picored would write, without any failover yet";
                    dns.dry_run = self.ask.confirm("--dns-dry-run", text, dns.dry_run)?;
                }
                None => self.ask.say("Choose a provider first.")?,
            },
            Line::Server => plan.answers = asking.name(&plan.answers)?,
            Line::Addresses => self.change_addresses(plan)?,
            Line::Check => plan.answers = asking.check(&plan.answers, &plan.names)?,
            Line::Size => {
                let mut answers = asking.size(plan.answers.clone())?;
                if answers.expect == plan.answers.expect {
                    answers.witness = plan.answers.witness.take();
                    plan.answers = answers;
                } else {
                    self.lint_cluster(&answers)?;
                    plan.answers = self.witness(answers)?;
                }
            }
            Line::Seeds => plan.answers = asking.seeds(&plan.answers)?,
            Line::Chat => asking.set_chat(plan)?,
            Line::Service => plan.service = asking.service(plan.service.is_some())?,
            Line::Page => plan.answers.page = asking.page(plan.answers.page == Some(true))?,
            Line::Witness => {
                plan.answers.expect.get_or_insert(2);
                plan.answers = asking.witness(plan.answers.clone())?;
            }
            // The question follows each change that leaves it open.
            Line::Refusal => plan.refusal = None,
        }
        Ok(())
    }

    fn change_names(&self, plan: &mut Plan) -> anyhow::Result<()> {
        let (default, zone) = (joined(plan.records()), plan.answers.dns.as_ref().map(|dns| dns.zone.clone()));
        let question = Question { flag: "--record", text: RECORD_QUESTION, default: default.clone(), given: None };
        let (names, _) = self.ask.ask(question, |text| dns::names(text, zone.as_deref()), |_| Ok(()))?;
        if joined(&names) == default {
            return Ok(());
        }

        let old = [&plan.names[..], plan.records()].concat();
        plan.record = joined(&names);
        match zone.map(|zone| dns::zone_of(&names, &zone)) {
            Some(Ok((_, records))) => {
                (plan.record, plan.names) = (joined(&records), records);
                if let Err(why) = self.read_zone(plan)? {
                    self.ask.say(&format!("it does not work: {why}"))?;
                }
            }
            Some(Err(_)) => self.change_provider(plan)?,
            None => plan.names = self.full_names(plan.record.as_deref()),
        }

        let is_same_site = plan.names.iter().any(|name| site::covers(&old, name));
        plan.has_final_names = is_same_site;
        if !is_same_site && matches!(plan.answers.check, Some(Check::Site(_))) {
            plan.answers = self.check(&Answers { check: None, ..plan.answers.clone() }, &plan.names)?;
        }
        Ok(())
    }

    fn change_provider(&self, plan: &mut Plan) -> anyhow::Result<()> {
        let old_api = plan.answers.dns.as_ref().map(dns::Dns::host_and_port);
        plan.record.take_if(|record| record == NONE);
        self.asking().dns(plan)?;

        if plan.answers.witness == old_api {
            plan.answers = self.witness(Answers { witness: None, ..plan.answers.clone() })?;
        }
        Ok(())
    }

    fn change_addresses(&self, plan: &mut Plan) -> anyhow::Result<()> {
        let default = joined(&plan.answers.published());
        plan.answers = self.asking().ask_for_addresses(&plan.answers, &plan.names, default)?;

        if let Some(Check::Site(check)) = &plan.answers.check {
            let site = Site::at(check.url.clone(), &plan.names);
            plan.answers.check = Some(self.find_check(&site, &plan.answers));
            plan.answers = self.check(&plan.answers, &plan.names)?;
        }
        Ok(())
    }
}

impl Line {
    /// Removes the flags that would answer this line's questions.
    fn clear_flags(self, args: &mut Args) {
        match self {
            Self::Names => (args.zone, args.zone_id) = (None, None),
            Self::Provider => {
                (args.dns, args.dns_api, args.access_key_id) = (None, None, None);
                (args.zone, args.zone_id, args.token_file) = (None, None, None);
            }
            Self::Changes => {}
            Self::Server => args.name = None,
            Self::Addresses => args.publish.clear(),
            Self::Check => (args.check, args.check_site, args.port) = (None, None, None),
            Self::Size => (args.expect, args.witness) = (None, None),
            Self::Seeds => args.seed.clear(),
            Self::Chat => (args.chat, args.chat_url, args.chat_id, args.chat_secret_file) = (None, None, None, None),
            Self::Service => args.service = None,
            Self::Page => args.web = None,
            Self::Witness => args.witness = None,
            Self::Refusal => args.refuse_connections = None,
        }
    }

    /// The value, and the remarks below it. `None` if the plan has no such thing.
    fn text(self, plan: &Plan) -> Option<Vec<String>> {
        let answers = &plan.answers;
        let value = match self {
            Self::Names => return Some([vec![joined(plan.records())?], plan.remarks.clone()].concat()),
            Self::Provider => {
                let dns = answers.dns.as_ref()?;
                let place = dns.own_api().map(|api| format!(" at {api}")).unwrap_or_default();
                format!("{}{place}, zone {}", dns.provider.title, dns.zone)
            }
            Self::Changes => return changes(plan),
            Self::Server => answers.name.clone(),
            Self::Addresses => answers.published().join(" "),
            Self::Check => {
                let timeout = answers.timeout.map(|it| format!(", with a timeout of {it} s")).unwrap_or_default();
                let greeting =
                    answers.greeting.map(|code| format!(", which must greet with {code}")).unwrap_or_default();
                let check = match answers.check.as_ref()? {
                    Check::Site(check) => format!("{} at {}{timeout}", check.url, check.address),
                    Check::Given(text) => format!("{text}{greeting}{timeout}"),
                };
                let port = answers.port.map(|port| format!("the clients use port {port}"));
                return Some([check].into_iter().chain(port).collect());
            }
            Self::Size if answers.has_small_node => "2, and a third one without the website".to_owned(),
            Self::Size if answers.expect.is_none() && !answers.seeds.is_empty() => {
                "as many as the others know".to_owned()
            }
            Self::Size => answers.expect.unwrap_or(2).to_string(),
            Self::Seeds => joined(&answers.seeds).unwrap_or_else(|| "none: this is the first server".to_owned()),
            Self::Chat => {
                let chat = answers.chat.as_ref()?;
                let token =
                    if chat.secret_file.is_none() { ", without a token: change this line to add one" } else { "" };
                format!("{}{token}", chat.service.name())
            }
            Self::Service => plan.service.as_ref().map(|_| "systemd, starts at boot".to_owned())?,
            Self::Page => (answers.page == Some(true)).then(|| format!("http://{PAGE}/"))?,
            Self::Witness => return witness(answers),
            Self::Refusal => match plan.refused_ports() {
                Some(ports) => format!("this server refuses new connections on {}", spoken(ports)),
                None => "this server leaves DNS, but refuses no connections".to_owned(),
            },
        };
        Some(vec![value])
    }
}

fn changes(plan: &Plan) -> Option<Vec<String>> {
    let Some(dns) = &plan.answers.dns else { return changes_by_others(&plan.answers).map(|line| vec![line]) };
    let mut lines = Vec::from_iter(dns.dry_run.then(|| DRY_RUN.to_owned()));
    match &plan.zone {
        Some(zone) => lines.extend(dns.records.iter().flat_map(|name| zone.changes(name, &plan.answers.publish))),
        None => lines.push("unknown, because the zone was not read".to_owned()),
    }

    lines.push("the other servers are added while they are healthy".to_owned());
    if plan.zone.as_ref().is_none_or(|zone| dns.records.iter().any(|name| !zone.proxied.contains(name))) {
        lines.push(format!("the TTL will be {} s", dns.provider.ttl));
    }
    lines.extend(plan.cache_warning());
    Some(lines)
}

/// What the cluster does with a server that has no DNS handler itself.
fn changes_by_others(answers: &Answers) -> Option<String> {
    if answers.is_backend() {
        return Some(format!("none: this server is a backend, with the application {}", answers.app()));
    }

    let joins_site = !answers.seeds.is_empty() && answers.check.is_some();
    joins_site.then(|| "if the other servers write a record, they add this one while it is healthy".to_owned())
}

fn witness(answers: &Answers) -> Option<Vec<String>> {
    let mut witness = answers.witness.clone()?;
    // The first server does not know the other one's addresses.
    if answers.dns.as_ref().is_some_and(|dns| may_be_self_hosted(dns) && dns.host_and_port() == witness) {
        witness += " (must not be one of your two servers)";
    }
    Some(vec![
        witness,
        format!(
            "If the other server stops answering, this one tests its own connection there before it changes DNS. {RISK}"
        ),
    ])
}

fn render(plan: &Plan, lines: &[(Line, &str)]) -> String {
    let mut layout = Screen::stderr().layout();
    // Remarks are indented.
    layout.width = layout.width.saturating_sub(2);

    let mut text = "\nThe plan:\n".to_owned();
    for (number, (line, title)) in (1..).zip(lines) {
        let mut label = format!("{number:2}  {title}");
        for part in line.text(plan).unwrap_or_else(|| vec![NONE.to_owned()]) {
            let wrapped = layout.wrap(Style::Plain, VALUE_COLUMN + 2, &printable(&part));
            text += &format!("{label:VALUE_COLUMN$}{wrapped}\n");
            label.clear();
        }
    }
    text + "\n"
}
