//! What a site needs besides its config: shared data, renewals of its certificate, a heartbeat, and a check for each
//! application.
//!
//! Each of these depends on the site's own software. So `init` names the page of the manual, and changes nothing itself.

use super::Choice;
use super::answers::{Answers, Check};
use super::plan::Plan;
use super::questions::Questions;
use super::site;

/// The next step for a site whose data is on one server.
pub(super) const LOCAL_DATA: &str = "
a second copy of this site in DNS would lose writes, even as a backup. Before you add a server, choose one of these:
  - automatic failover: move the data to a database that all servers share, and uploads to shared storage
  - manual failover, for files or SQLite: follow `picored help standby`
";

impl Questions<'_> {
    /// Whether visitors change data that only this server has.
    pub(super) fn has_local_data(&self, answers: &Answers) -> anyhow::Result<bool> {
        if let Some(choice) = self.args.local_data {
            return Ok(choice == Choice::Yes);
        }
        // A command whose flags answer all other questions may run unattended, also at a terminal.
        if !self.ask.needs_confirmation() || answers.check.is_none() || !answers.seeds.is_empty() {
            return Ok(false);
        }

        // A wrong yes costs three lines of advice, but a wrong no costs data.
        self.ask.say("Uploads, SQLite and a database on this server are local data.")?;
        let has_it = self.ask.confirm("--local-data", "Do visitors change data that only this server has", true)?;
        if has_it {
            self.ask.say(
                "picored copies no data, so a second copy of the site in DNS would lose writes.\n\
                 The next steps will name two safe ways.",
            )?;
        }
        Ok(has_it)
    }

    /// Warns of each name whose application the check may not see.
    pub(super) fn warn_of_other_sites(&self, plan: &Plan) -> anyhow::Result<()> {
        let Some(Check::Site(check)) = plan.answers.check.as_ref().filter(|_| self.tries()) else { return Ok(()) };
        let checked = check.url.host_str().unwrap_or_default();
        // A single record may be only the target of the site's CNAME.
        if plan.names.len() < 2 {
            return Ok(());
        }

        for name in &plan.names {
            if name.starts_with('*') || site::covers(&[checked.to_owned()], name) || !check.shows_another_page(name) {
                continue;
            }

            self.ask.warn([format!(
                "{name} shows another page than {checked}, and nothing checks it. If it has an application of its own, \
                 leave that name out here, and follow \"Add a second site\": `picored help operations.add-a-second-site`"
            )])?;
        }
        Ok(())
    }
}

/// The next step for a site that may have a certificate from a public authority.
pub(super) fn certificates(answers: &Answers, has_local_data: bool) -> String {
    let condition = match &answers.check {
        Some(Check::Site(check)) if check.skips_verification => return String::new(),
        Some(check) if check.is_https() => "",
        // A check of the application's own port says nothing about the web server in front of it.
        Some(Check::Given(_)) if answers.dns.is_some() => "if the site has HTTPS: ",
        _ => return String::new(),
    };
    let standby = if has_local_data { ", or with the standby recipe" } else { "" };

    format!(
        "\n{condition}certificate renewals fail when the authority's challenge reaches another server. So after the join, \
         follow this recipe on every server. You do not need it with a DNS challenge{standby}:\n  picored help certificates\n"
    )
}

/// Where the servers of a cluster of three belong.
pub(super) const fn locations(answers: &Answers) -> &'static str {
    if !matches!(answers.expect, Some(3)) {
        return "";
    }

    "\nput the three servers in three places. If two share a place and it fails, the third has no majority, and both \
     stay in DNS. With only two places, two servers with a witness are better:\n  picored help setups.three-servers\n"
}

/// The next step for a cluster that has a job to do. It is shown once, on the first server.
pub(super) fn heartbeat(answers: &Answers) -> &'static str {
    if !answers.seeds.is_empty() || (answers.dns.is_none() && answers.chat.is_none()) {
        return "";
    }

    "\nif picored dies on all servers, only a heartbeat to an outside monitor can tell you:\n  picored help heartbeat\n"
}
