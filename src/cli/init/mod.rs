//! `picored init`: makes a server ready, from questions to a service that can be started.
//!
//! | room, from the top | job |
//! |---|---|
//! | `next` | the steps that are printed at the end |
//! | `questions` | asks what cannot be found out, and shows the plan. Every answer has a flag in `args` |
//! | `probes` | looks at the site, this machine and the DNS provider, and changes nothing |
//! | `files` | the answers, the texts that follow from them, and the writing |
//!
//! A room uses only those below it. Nothing is written before the plan is accepted, and then all files or none. A file that
//! is there already is never overwritten.

mod args;
mod files;
mod next;
mod probes;
mod questions;

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, bail};

pub(super) use self::args::Args;
use self::files::new_files::{NewFiles, check_folder, is_free};
use self::files::service::{self, Service};
use self::files::{drop_ins, providers, text};
use self::next::Next;
use self::next::here::Here;
use self::probes::{own_address, provider_trial};
use self::questions::Questions;
use self::questions::plan::Plan;
use self::questions::prompt::Asker;
use super::common::interrupts::unless_interrupted;
use super::common::output;
use crate::storage::state_dir;
use crate::terminal::{Screen, Style};

/// As much stack as the main thread usually has.
const STACK_BYTES: usize = 8 << 20;

/// What the questions have led to.
struct Dialogue {
    plan: Plan,
    /// The warnings that were not shown yet.
    notes: String,
    has_asked_pipe: bool,
}

/// The values of `--dns`.
pub(super) fn dns_choices() -> impl Iterator<Item = &'static str> {
    providers::PROVIDERS.iter().map(|provider| provider.name).chain(["none"])
}

pub(super) fn run(args: Args) -> anyhow::Result<ExitCode> {
    if !is_free(&args.out) {
        let chat = drop_ins::chat_path(&args.out);
        let with_chat = if is_free(&chat) { String::new() } else { format!(" and {},", chat.display()) };
        bail!(
            "{} is there already and stays as it is. To start again, delete that file{with_chat} and repeat this command. To \
             keep it, name another file with --out",
            args.out.display()
        );
    }
    check_folder(&args.out)?;
    let has_key = !is_free(&args.key);
    if has_key {
        state_dir::cluster_keys(Some(&args.key))?;
    }
    let program = std::env::current_exe().context("cannot find this program's own file")?;
    let Dialogue { plan, notes, has_asked_pipe } = interruptible_dialogue(args.clone())?;
    let Plan { answers, token, chat_secret, service, .. } = &plan;

    let is_first = answers.seeds.is_empty();
    if plan.has_local_data && !is_first {
        drop_ins::require_standby(&args.out)?;
    }

    let group = service.as_ref().map(Service::group).transpose()?;
    let mut files = NewFiles::of_group(group);
    let mut done = vec![format!("wrote {}", args.out.display()), key(&args, &plan, has_key, &mut files)?];
    let token_file = answers.dns.as_ref().map(|dns| &dns.token_file);
    let chat_file = answers.chat.as_ref().and_then(|chat| chat.secret_file.as_ref());
    for (what, file, secret) in [("the token", token_file, token), ("the chat's secret", chat_file, chat_secret)] {
        let (Some(file), Some(secret)) = (file, secret) else { continue };
        files.folder_of(file)?;
        files.secret(file, &format!("{}\n", secret.as_str()))?;
        done.push(format!("wrote {what} to {}", file.display()));
    }
    if let Some(service) = service {
        done.extend(service.install(&mut files, &args.out)?);
        done.extend(service.warning());
    }
    // A handler's section may get secrets.
    files.write(&args.out, &text::config(answers), 0o640)?;
    if let Some(chat) = text::chat(answers) {
        done.push(drop_ins::write_chat(&args.out, &chat, &mut files)?);
    }
    if let Some(ports) = plan.refused_ports() {
        done.push(drop_ins::write_refusal(&args.out, ports, &mut files)?);
    }
    if plan.has_local_data && is_first {
        done.push(drop_ins::write_standby(&args.out, &mut files)?);
    }
    if let Some(group) = group {
        let secrets = answers.secret_files().into_iter().map(|(_, file)| file);
        let kept: Vec<&Path> = secrets.chain([args.key.as_path()]).collect();
        service::open_to_service(group, &kept)?;
    }
    files.keep();

    let layout = Screen::stdout().layout();
    let mut said = String::new();
    for line in (notes + &done.join("\n")).lines() {
        said += &(layout.wrap(Style::Plain, 2, line) + "\n");
    }

    let here = Here::new(&program, service.is_some(), &answers.config().map_err(anyhow::Error::msg)?);
    let is_interactive = Asker::new(args.yes).talks();
    said += &Next { args: &args, plan: &plan, program: &program, here, is_interactive }.render(layout);
    output::print(&said)?;

    if has_asked_pipe && args.dns.is_none() {
        output::warn(&[format!(
            "this config changes no DNS, so visitors would stay on a failed server. To set up DNS, delete {}, and run init \
             at a terminal (`ssh -t`) or with --dns and --record",
            args.out.display()
        )]);
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs [`dialogue`] in a thread, while this one waits for Ctrl-C. The signal cannot end the process by itself, because
/// the trial of the provider installs a handler for it, which tokio never removes.
fn interruptible_dialogue(args: Args) -> anyhow::Result<Dialogue> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || drop(sender.send(dialogue(&args))))?;

    let ended = unless_interrupted(async { Ok(receiver.await?) });
    provider_trial::wait_for_end();
    ended.context("nothing was written")?
}

fn dialogue(args: &Args) -> anyhow::Result<Dialogue> {
    let ask = Asker::new(args.yes);
    if ask.talks() {
        ask.say("Enter takes the answer in brackets. You will see the plan before anything is written.")?;
    }

    let questions = Questions { args, ask: &ask, proposes: ask.talks() };
    let mut plan = questions.plan()?;
    questions.review(&mut plan)?;
    plan.answers = questions.operator(plan.answers)?;
    plan.answers.binds_first_address = own_address::needs_binding(&plan.answers);
    Ok(Dialogue { plan, notes: ask.notes(), has_asked_pipe: ask.has_asked_pipe() })
}

/// Creates the cluster's key if this is its first node, and returns instructions about the key.
fn key(args: &Args, plan: &Plan, has_key: bool, files: &mut NewFiles) -> anyhow::Result<String> {
    let path = args.key.display();
    if has_key {
        return Ok(format!("the key {path} is there already"));
    }
    let folder = files.folder_of(&args.key);
    let is_joining = !plan.answers.seeds.is_empty();
    if is_joining && plan.service.is_some() {
        // The service could not read a key with mode 0600, so the next steps have the commands.
        return Ok(format!("there is no key {path} yet"));
    }
    if is_joining {
        // If the folder cannot be made, the copy of the key will need it first.
        // A key made here would cut this node off from the others, which have theirs.
        return Ok(format!(
            "there is no key {path} yet: copy that of another server to it (mode 0600), or, if there is none on any, make \
             one with `picored keygen --out {path}` and copy it to each"
        ));
    }
    folder?;
    files.secret(&args.key, &(state_dir::encode_key(&state_dir::new_key()) + "\n"))?;
    Ok(format!("made the cluster's key {path}: keep it secret. `picored join-script` copies it to each new server"))
}
