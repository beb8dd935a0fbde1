//! `--cluster`: changes a handler on all servers with one signed order.
//!
//! Each verb finds out what runs now (`base`), decides on a goal, and hands both to [`Session::carry_out`]. That shows
//! the change (`review`), asks, signs, sends and follows the rollout (`progress`). The server is not trusted: whatever
//! it contributes to an order is either signed by an operator already, or shown in full.

mod artifact;
mod base;
mod draft;
mod implied;
mod instructions;
mod progress;
mod reads;
mod review;
mod unasked;

use std::io::{self, IsTerminal};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use picored_core::config::{Config, Handler, Source};
use picored_core::types::digest::Digest;
use picored_core::types::name::HandlerName;

use self::artifact::Artifact;
use self::base::Base;
pub(super) use self::draft::SectionArgs;
pub(super) use self::instructions::Instructions;
use self::review::Review;
use super::component::parse;
use crate::admin::{ReadBase, client};
use crate::cli::common::arguments::duration;
use crate::cli::common::client::Daemon;
use crate::cli::common::interrupts::unless_interrupted;
use crate::cli::common::operator::{Server, SigningArgs, now_ms};
use crate::cli::common::output;
use crate::cli::common::signing_key::SigningKey;
use crate::operator::{Goal, Order, Target};

/// The flags of every verb that has `--cluster`.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "On all servers")]
pub(super) struct ClusterArgs {
    /// Change all servers instead of one, with an order that the operator's key signs. With --cluster=NAME or
    /// --cluster=NAME/ID, the command acts only on the cluster of that name. The other flags in this group need
    /// --cluster
    #[arg(long = "cluster", id = "signed", value_name = "CLUSTER", require_equals = true)]
    #[expect(clippy::option_option, reason = "clap's type for a flag with an optional value")]
    cluster: Option<Option<String>>,
    #[command(flatten)]
    signing: SigningArgs,
    /// Sign without asking. The command then refuses any change that a person would have had to check
    #[arg(long, requires = "signed")]
    yes: bool,
    /// With --yes, also roll out a version that has just failed and was rolled back
    #[arg(long, requires = "yes")]
    retry: bool,
    /// Never go back to the previous version, for example after a security fix. This also revokes all earlier orders
    /// for the handler
    #[arg(long, requires = "signed")]
    no_fallback: bool,
    /// How long the command follows the rollout at most
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "10m", requires = "signed")]
    timeout: Duration,
    /// The order's sequence number. Set it to get past an order that was signed with a wrong clock [default: the time
    /// in Unix milliseconds]
    #[arg(long, value_name = "NUMBER", requires = "signed")]
    sequence: Option<u64>,
}

/// One command's view of the cluster.
pub(super) struct Session<'a> {
    args: &'a ClusterArgs,
    json: bool,
    name: &'a HandlerName,
    /// This machine's copy of the cluster's config.
    config: Option<Config>,
    key: SigningKey,
    server: Server,
    base: Base,
}

impl ClusterArgs {
    /// Whether the command line has `--cluster`.
    pub(super) const fn is_set(&self) -> bool {
        self.cluster.is_some()
    }

    /// Opens the key, connects to the server, and asks it about the handler.
    pub(super) fn open<'a>(&'a self, name: &'a HandlerName, daemon: &Daemon) -> anyhow::Result<Session<'a>> {
        if !self.yes && !io::stdin().is_terminal() {
            bail!("--cluster asks before it signs: run it at a terminal, or add --yes");
        }
        let (config, key) = (self.signing.config(daemon)?, self.signing.key()?);
        let server = self.signing.connect(daemon)?;
        let reported = server.send(&ReadBase { handler: name.clone() })?;
        let expected = self.cluster.clone().flatten().or_else(|| config.as_ref().map(Config::cluster_label));
        let base = Base::new(name, reported, &key.public().parse()?, config.as_ref())?;
        match expected {
            Some(expected) if expected != base.cluster => {
                bail!("the server is in the cluster {}, not in {expected}: nothing was signed", base.cluster)
            }
            None if self.yes => bail!(
                "with --yes and no config, name the cluster to sign for. The server says that it is --cluster={}",
                base.cluster
            ),
            _ => Ok(Session { args: self, json: daemon.json, name, config, key, server, base }),
        }
    }
}

impl Session<'_> {
    /// `handler add`: a section with the narrowest grants for what the component asks.
    pub(super) fn add(&self, source: Option<&str>, flags: &SectionArgs, mark_reads: bool) -> anyhow::Result<ExitCode> {
        let name = self.name;
        let written = flags.read_section(name)?;
        let source = source.map(parse).transpose()?.or_else(|| Some(written.as_ref()?.source.clone()));
        let source = source.context("name the component: oci://REGISTRY/REPOSITORY:TAG, a file, or builtin:NAME")?;
        let artifact = Artifact::fetch(&source, self.config.as_ref(), &flags.registry)?;
        let section = match written {
            Some(written) => flags.adjust(written, &artifact.source, &self.base.delegated)?,
            None => self.offer_reads(flags.derive(name, &artifact, &self.base.delegated)?, &artifact, mark_reads)?,
        };
        let target = artifact.target(&section);
        // An earlier release has signed the same without a record of its review.
        let unrecorded = Handler::parse_section(&target.section)?.with_reviewed(None).to_section();
        let earlier = Goal::Run(Target { section: unrecorded, ..target.clone() });
        let goal = if earlier == self.base.current { earlier } else { Goal::Run(target) };
        if self.base.section.is_some() && goal != self.base.current {
            bail!("there is a handler {name} already: change it with `picored handler upgrade {name} --cluster`");
        }
        self.change_to(goal, Some(&artifact))
    }

    /// `handler upgrade`: another component, other settings, or both.
    pub(super) fn upgrade(&self, source: Option<&str>, flags: &SectionArgs) -> anyhow::Result<ExitCode> {
        let written = flags.read_section(self.name)?;
        let is_written = written.is_some();
        let start = written.map_or_else(|| self.present_section(), Ok)?;
        let keeps_source = self.base.section.as_ref().is_some_and(|present| present.source == start.source);
        let source = match (source, &self.base.current) {
            (Some(source), _) => parse(source)?,
            (None, Goal::Run(present)) if keeps_source => {
                self.require_trusted_base()?;
                let reviewed = self.base.section.as_ref().and_then(|present| present.derived.reviewed);
                let section = flags.adjust(start.clone(), &start.source, &self.base.delegated)?;
                let section = section.with_reviewed(reviewed).to_section();
                return self.change_to(Goal::Run(Target { section, ..present.clone() }), None);
            }
            (None, _) if is_written || matches!(start.source, Source::Builtin(_)) => start.source.clone(),
            // The config's source need not be what runs, and a path in it is one on the server.
            (None, _) => bail!("{} has no signed section yet: name its component, or add --section", self.name),
        };
        let artifact = Artifact::fetch(&source, self.config.as_ref(), &flags.registry)?;
        let mut section = flags.adjust(start, &artifact.source, &self.base.delegated)?;
        let implied = self.implied_gains(Some(&artifact))?;
        if !is_written {
            section = flags.widen(section, &artifact, &self.base.delegated, &implied, self.args.yes)?;
        }
        flags.accept_implied(&implied, self.args.yes)?;
        self.change_to(Goal::Run(artifact.target(&section)), Some(&artifact))
    }

    /// `handler approve`: the component that waits on the server, with the present section.
    pub(super) fn approve(&self, digest: &str) -> anyhow::Result<ExitCode> {
        let (name, digest): (_, Digest) = (self.name, digest.trim_start_matches("sha256:").parse()?);
        let handlers = self.server.ask(async |socket| client::handlers(socket).await)?;
        let held = handlers.into_iter().find(|it| it.name == name.as_str()).and_then(|it| it.held);
        let (held, size) =
            held.filter(|it| it.version == digest.to_string()).zip(self.base.held_size).with_context(|| {
                format!("this component of {name} does not wait for approval on the server: see `picored handler list`")
            })?;
        let origin = self.base.held_reference.as_deref();
        let section = self.present_section()?.with_reviewed(self.base.held_attributes);
        let target = artifact::held(section, digest, size, &held.says, origin, self.config.as_ref())?;
        review::show_gains(&held);
        self.change_to(Goal::Run(target), None)
    }

    /// `handler rollback`. The order has no fallback, because that would be the version that the operator rejects.
    pub(super) fn rollback(&self, to_config: bool) -> anyhow::Result<ExitCode> {
        let Self { name, base, .. } = self;
        let verb = if base.current == Goal::Removed { "add" } else { "upgrade" };
        let or_config =
            if base.current == Goal::Config { "" } else { ", or return to each server's config with --to-config" };
        let remedy = format!("name one with `picored handler {verb} {name} --cluster`{or_config}");
        let goal = if to_config { &Goal::Config } else { base.previous.as_ref().unwrap_or(&base.current) };
        let stays = *goal == base.current;
        if !to_config {
            self.require_trusted_base()?;
            ensure!(!stays || base.is_revocable, "the cluster keeps no earlier version of {name}: {remedy}");
        }
        let code = self.carry_out(goal.clone(), None, None)?;
        ensure!(!(stays && base.is_failing), "{name} still fails, and the cluster keeps no earlier version: {remedy}");
        // The command has only revoked an order that never ran.
        ensure!(
            to_config || !stays || base.failed.is_some(),
            "the cluster keeps no earlier version of {name}: {remedy}"
        );
        Ok(code)
    }

    /// `handler remove`.
    pub(super) fn remove(&self) -> anyhow::Result<ExitCode> {
        if self.base.section.is_none() && self.base.current == Goal::Config && !self.base.is_revocable {
            bail!("the server has no handler {}: see `picored handler list`", self.name);
        }
        self.carry_out(Goal::Removed, None, None)
    }

    /// Signs an order for `goal` with the usual fallback.
    fn change_to(&self, goal: Goal, artifact: Option<&Artifact>) -> anyhow::Result<ExitCode> {
        let fallback = (!self.args.no_fallback).then(|| self.base.fallback(&goal).clone());
        self.carry_out(goal, fallback, artifact)
    }

    /// The section that runs now, as the start of a new one.
    fn present_section(&self) -> anyhow::Result<Handler> {
        let name = self.name;
        let section = self.base.section.clone();
        let section =
            section.with_context(|| format!("there is no handler {name}: use `picored handler add --cluster`"))?;
        self.require_trusted_base()?;
        Ok(section)
    }

    /// Nobody reviews the output of a script, so `--yes` never signs a section that only the server vouches for.
    fn require_trusted_base(&self) -> anyhow::Result<()> {
        if self.args.yes && !self.base.is_trusted {
            bail!(
                "--yes cannot check the section of {} that the server reports, because this key has not signed it: \
                 leave --yes out and read it, or add --config with a copy of the server's config",
                self.name
            );
        }
        Ok(())
    }

    fn carry_out(&self, goal: Goal, fallback: Option<Goal>, artifact: Option<&Artifact>) -> anyhow::Result<ExitCode> {
        let Self { args, json, name, base, server, .. } = self;
        // An order without a fallback leaves no phase to choose, so it revokes all earlier ones.
        let revokes = base.is_revocable && fallback.is_none();
        if goal == base.current && !base.has_other_signer && !revokes {
            return progress::unchanged(server, name, *json);
        }
        if args.yes && !args.retry && base.has_failed(&goal) {
            bail!(
                "this version of {name} has failed with this section, and was rolled back: add --retry to try it again"
            );
        }
        // An order that only gets another signature, or returns to what has worked, has nothing to go back to.
        let fallback = fallback.filter(|fallback| *fallback != goal);
        if fallback.as_ref().and_then(Goal::target).is_some() {
            self.require_trusted_base()?;
        }
        if let Some(target) = goal.target() {
            let section = Handler::parse_section(&target.section)?;
            base.delegated.admit(section).context("the server would refuse this, so nothing was signed")?;
        }

        let sequence = args.sequence.map_or_else(|| base.next_sequence(now_ms()), Ok)?;
        let order = Order { cluster: base.cluster.clone(), handler: (*name).clone(), sequence, goal, fallback };
        let review = Review::new(&order, base, artifact, self.implied_gains(artifact)?)?;
        review::show(&review.text);
        if !args.yes && !confirm("Sign this and roll it out?")? {
            bail!("nothing was signed");
        }
        let signed = order.sign(|bytes, comment| self.key.sign(bytes, comment))?;
        let component = artifact.map(Artifact::bytes).unwrap_or_default();
        let first = server.ask(async |socket| client::submit(socket, name, &signed.to_bytes(), component).await)?;
        ensure!(first.order == signed.id(), "the server reports another order than the one that was signed");
        let last = progress::follow(server, first, args.timeout, review.runs_at_once)?;
        progress::report(&order, &review, &last, base.section.is_some(), *json)
    }
}

pub(super) fn confirm(question: &str) -> anyhow::Result<bool> {
    output::note(&format!("{question} [y/N] "));
    // Read on another thread, so that Ctrl-C ends the command.
    let (typed, answer) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || typed.send(io::stdin().lines().next()));
    let answer = unless_interrupted(async { Ok(answer.await?.transpose()?.unwrap_or_default()) })?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}
