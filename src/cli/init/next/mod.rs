//! What is left to do after `init`, for this site and in a safe order.
//!
//! A server that joins before its site works, or behind a closed port, raises an alert. So its preparation comes before the
//! join. `status` comes after the join, because the first server has no majority until then.

mod advice;
pub(super) mod here;
mod other_servers;
mod steps;

use std::path::Path;

use self::here::Here;
use self::steps::Step;
use crate::cli::init::args::Args;
use crate::cli::init::files::answers::{Check, PAGE, PORT};
use crate::cli::init::questions::plan::Plan;
use crate::storage::config_file::USUAL;
use crate::sys::shell::shell_word;
use crate::terminal::Layout;

/// All that the steps depend on.
pub(super) struct Next<'a> {
    pub(super) args: &'a Args,
    pub(super) plan: &'a Plan,
    pub(super) program: &'a Path,
    pub(super) here: Here,
    pub(super) is_interactive: bool,
}

impl Next<'_> {
    pub(super) fn render(&self, layout: Layout) -> String {
        if self.is_minimal() {
            return format!("next: {}\n", self.start_command());
        }

        let mut advice = advice::for_site(self.plan);
        advice.extend(self.page());
        steps::render(layout, &self.steps(), &advice)
    }

    /// Scripts that answer only the first four questions keep their short output.
    fn is_minimal(&self) -> bool {
        let Self { plan: Plan { answers, has_local_data, .. }, here, is_interactive, .. } = self;
        let has_handlers = answers.dns.is_some() || answers.chat.is_some();
        let needs_advice = *has_local_data || self.page().is_some() || advice::certificates(answers).is_some();

        !(*is_interactive || here.has_service || has_handlers || needs_advice)
    }

    fn steps(&self) -> Vec<Step> {
        let Self { args, plan, program, here, .. } = self;
        let Plan { answers, has_local_data, .. } = plan;

        let mut steps = Vec::from_iter(self.key());
        steps.extend(self.secrets());
        steps.push(self.preparation());
        steps.push(self.start());

        if answers.seeds.is_empty() {
            steps.extend(has_local_data.then(advice::standby));
            steps.push(other_servers::step(args, plan, program, here));
        }
        steps.push(Step::new("A minute later, this should say OK:").command(self.picored("status")));

        if *has_local_data {
            steps.push(self.switchover());
        } else {
            steps.extend(advice::certificates(answers));
            steps.extend(self.drill());
        }
        steps
    }

    /// The command that runs `verb` with the new config.
    fn picored(&self, verb: &str) -> String {
        let command = format!("{}{} {verb}", self.here.sudo(), self.here.picored);
        if self.args.out == Path::new(USUAL) {
            return command;
        }

        format!("{command} --config {}", shell_word(&self.args.out))
    }

    fn secrets(&self) -> Option<Step> {
        let (names, files): (Vec<&str>, Vec<&Path>) =
            self.plan.answers.secret_files().into_iter().filter(|(_, file)| !file.exists()).unzip();
        let place = match files.len() {
            0 => return None,
            1 => "its file. Paste it",
            _ => "their files. Paste each",
        };

        let step = Step::new(format!("Write {} to {place}, then press Enter and Ctrl-D:", names.join(" and ")));
        Some(step.commands(files.into_iter().map(|file| self.install_secret(file))))
    }

    /// The step for a server that joins without the cluster's key.
    fn key(&self) -> Option<Step> {
        let key = &self.args.key;
        if key.exists() {
            return None;
        }

        let install = self.install_secret(key);
        let step = Step::new(format!(
            "Copy the cluster's key from another server, where `sudo cat {}` prints it. Paste it, then press Enter and Ctrl-D:",
            shell_word(key)
        ));
        let keygen = format!("{} keygen | {install}", self.here.picored);
        Some(
            step.command(install)
                .text("Only if no server has a key yet, make one for all of them instead:")
                .command(keygen),
        )
    }

    /// The command that writes its input to a file that only the daemon can read.
    fn install_secret(&self, file: &Path) -> String {
        let rights = if self.here.has_service { "-m 640 -g picored" } else { "-m 600" };
        let has_folder = file.parent().is_none_or(|folder| folder.as_os_str().is_empty() || folder.exists());
        let create = if has_folder { "" } else { "-D " };
        format!("{}install {create}{rights} /dev/stdin {}", self.here.sudo(), shell_word(file))
    }

    fn preparation(&self) -> Step {
        let firewall = format!("If you have a firewall, open port {PORT} between the servers, for UDP and TCP.");
        // The standby's recipe has its own preparation.
        if !self.plan.answers.seeds.is_empty() || self.plan.answers.check.is_none() || self.plan.has_local_data {
            return Step::new(firewall);
        }

        let has_certificate = self.plan.answers.check.as_ref().is_some_and(Check::is_https);
        let certificate = if has_certificate { ", with a copy of its certificate" } else { "" };
        Step::new(format!("Set up the site on the other servers{certificate}. {firewall}"))
    }

    fn start_command(&self) -> String {
        let (config, sudo, picored) = (shell_word(&self.args.out), self.here.sudo(), &self.here.picored);
        if self.here.has_service {
            return format!("{sudo}systemctl enable --now picored");
        }

        format!("{sudo}{picored} check --config {config} && {sudo}{picored} run --config {config}")
    }

    fn start(&self) -> Step {
        let step = Step::new("Start picored:").command(self.start_command());
        if self.plan.answers.chat.is_none() {
            return step;
        }

        step.text("Then send a test message to the chat:").command(self.picored("notify test"))
    }

    /// A drill cannot move a site whose data is on one server.
    fn switchover(&self) -> Step {
        Step::new("In a quiet hour, test the switchover. Run this on the standby, and then here to switch back:")
            .command(format!("{}standby take-over", self.here.sudo()))
    }

    /// The last step, for a site whose record picored writes.
    fn drill(&self) -> Option<Step> {
        if self.plan.answers.check.is_none() || self.plan.answers.dns.as_ref().is_none_or(|dns| dns.dry_run) {
            return None;
        }

        let text = "Test the failover. To test the check too, add --stop COMMAND --start COMMAND for your application:";
        let weekly = "With equal servers, repeat it weekly, to notice a token that can no longer write:";
        Some(Step::new(text).command(self.picored("drill")).text(weekly).command("picored help weekly-drill"))
    }

    fn page(&self) -> Option<Step> {
        if self.plan.answers.page != Some(true) {
            return None;
        }

        let port = PAGE.port();
        let text = format!("To see the status page, run this on your own computer, and open http://localhost:{port}/:");
        Some(Step::new(text).command(format!("ssh -L {port}:{PAGE} {}", self.here.login(&self.plan.answers))))
    }
}
