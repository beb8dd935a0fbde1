//! `picored init`: makes a server ready, from questions to a service that can be started.
//!
//! Every question has a flag. Nothing is written before the last answer, and then all files or none. A file that is
//! there already is never overwritten.

mod access;
mod answers;
mod chat;
mod chat_questions;
mod dns;
mod files;
mod next;
mod operator;
mod own_address;
mod prompt;
mod providers;
mod questions;
mod service;
mod site;
mod site_questions;
mod text;
mod trial;
mod witness;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::ValueEnum;

use self::answers::Answers;
use self::files::{NewFiles, check_folder, is_free};
use self::prompt::Asker;
use self::questions::Questions;
use self::service::Service;
use crate::storage::state_dir;

pub(super) use self::next::shell_word;
pub(super) use self::text::quoted;

/// The default path of the cluster's key.
const KEY: &str = "/etc/picored/key";
/// The default name of the cluster.
const CLUSTER: &str = "site";

/// Set up a server: its config, the cluster's key, its DNS record, its service
///
/// Asks for this server's name, its public addresses, another server that runs picored, and what to check. These four
/// may also be answered by a pipe, a line each. At a terminal it also asks for the site's name and size, the DNS provider,
/// the systemd service, the status page and a chat for notices. It tries the answers, and warns if one does not work. An
/// empty line takes the default. A question that a flag answers is not asked. Never overwrites a file.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  sudo picored init\n  picored init --yes --publish 203.0.113.5 --seed 203.0.113.6 --check \
                        http://127.0.0.1:8080/health\n  sudo picored init --yes --service --publish 203.0.113.5 --dns \
                        hetzner --record www.example.org"
)]
pub(super) struct Args {
    /// Where the config goes
    #[arg(long, value_name = "FILE", default_value = crate::storage::config_file::USUAL)]
    out: PathBuf,
    /// Where the cluster's key is, or goes if there is none and this is the first server
    #[arg(long, value_name = "FILE", default_value = KEY)]
    key: PathBuf,
    /// The cluster's name, the same on every server
    #[arg(long, value_name = "NAME", default_value = CLUSTER)]
    cluster: String,
    /// Ask nothing: take the default of each question that no flag answers
    #[arg(long, short)]
    yes: bool,
    /// Whether to contact what the answers name, to see whether it works: the check, the other servers, the witness, and the
    /// DNS provider, where the record is read [default: yes at a terminal; else only the check and the witness]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes")]
    r#try: Option<Choice>,
    /// This server's name, unique in the cluster [default: the host's name]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// A public address of this machine, which visitors use, or `auto` or an interface if it changes; may be repeated
    /// [default: this machine's stable public addresses at which the site answers]
    #[arg(long, value_name = "ADDRESS")]
    publish: Vec<String>,
    /// Another server's address or name, with a port if it is not 7946; may be repeated [default: none, which makes this
    /// the first server]
    #[arg(long, value_name = "HOST")]
    seed: Vec<String>,
    /// What tells whether the website works: a URL, HOST:PORT for a TCP connection, or none for a server without the website
    /// [default: the name in --record on this server; without one, http://127.0.0.1:80/]
    #[arg(long, value_name = "CHECK")]
    check: Option<String>,
    /// Check this server's copy of a page, such as https://www.example.org/health, wherever DNS leads
    #[arg(long, value_name = "URL", conflicts_with = "check")]
    check_site: Option<String>,
    /// How many servers there will be: DNS changes only while more than half of them see each other
    #[arg(long, value_name = "NUMBER")]
    expect: Option<u16>,
    /// Lets one of two servers take the other out of DNS while it reaches this address, such as the DNS provider's API; or
    /// none [default: asked at a terminal, else none]
    #[arg(long, value_name = "HOST:PORT")]
    witness: Option<String>,
    /// Make it a systemd service that starts at boot, with a user of its own [default: asked at a terminal, else no]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes")]
    service: Option<Choice>,
    /// Show a status page for browsers at 127.0.0.1:9947, which every user of this machine can read [default: asked at a
    /// terminal, else no]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes")]
    web: Option<Choice>,
    #[arg(help = format!("The DNS provider: {}, or none yet. rfc2136 is for BIND, Knot and others", providers::Provider::names()))]
    #[arg(long, value_name = "PROVIDER", help_heading = "DNS record")]
    dns: Option<String>,
    /// A name that visitors use; may be repeated. `www`, `*` and `@` are relative to the zone
    #[arg(long, value_name = "NAME", help_heading = "DNS record")]
    record: Vec<String>,
    /// Write `dry_run = true`, so that picored only shows what it would write [default: asked at a terminal if the record
    /// exists, else no]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes", help_heading = "DNS record")]
    dns_dry_run: Option<Choice>,
    /// The zone that has it [default: the name without its first part]
    #[arg(long, value_name = "NAME", help_heading = "DNS record")]
    zone: Option<String>,
    /// The zone's id, for cloudflare, route53 and linode
    #[arg(long, value_name = "ID", help_heading = "DNS record")]
    zone_id: Option<String>,
    /// The id of the access key, for route53; the public API key, for porkbun
    #[arg(long, value_name = "ID", help_heading = "DNS record")]
    access_key_id: Option<String>,
    /// The URL of the provider's API; for rfc2136, the name server as HOST or HOST:PORT [default for powerdns:
    /// http://127.0.0.1:8081; for rfc2136: 127.0.0.1:53]
    #[arg(long, value_name = "URL", help_heading = "DNS record")]
    dns_api: Option<String>,
    /// Where the provider's token is, or will be [default: beside the key]
    #[arg(long, value_name = "FILE", help_heading = "DNS record")]
    token_file: Option<PathBuf>,
    /// The chat that gets notices: slack, discord, ntfy, telegram, matrix, teams, pagerduty, or none [default: asked at a
    /// terminal, else none]
    #[arg(long, value_name = "SERVICE", help_heading = "Chat")]
    chat: Option<String>,
    /// The URL of the webhook, the ntfy topic, the Matrix homeserver, or another API for telegram and pagerduty. A webhook's
    /// secret goes into a file; to keep it off the command line, write {secret} as the last part, or leave out Teams' `sig`
    #[arg(long, value_name = "URL", help_heading = "Chat", requires = "chat")]
    chat_url: Option<String>,
    /// The chat's number or @channel, for telegram; the room's id, for matrix
    #[arg(long, value_name = "ID", help_heading = "Chat", requires = "chat", allow_negative_numbers = true)]
    chat_id: Option<String>,
    /// Where the webhook's secret or the service's token is, or will be [default: beside the key; for ntfy, no token]
    #[arg(long, value_name = "FILE", help_heading = "Chat", requires = "chat")]
    chat_secret_file: Option<PathBuf>,
    /// The public key that may change handlers on all servers, or none [default: none]
    #[arg(long, value_name = "KEY", help_heading = "Operator")]
    operator_key: Option<String>,
    /// The `cluster_id` of the other servers, or none [default on the first server: a random one]
    #[arg(long, value_name = "ID", help_heading = "Operator", requires = "operator_key")]
    cluster_id: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Choice {
    Yes,
    No,
}

pub(super) fn run(args: Args) -> anyhow::Result<ExitCode> {
    if !is_free(&args.out) {
        bail!("{} is there already and stays as it is: name another file with --out", args.out.display());
    }
    check_folder(&args.out)?;
    let has_key = !is_free(&args.key);
    if has_key {
        state_dir::cluster_keys(Some(&args.key))?;
    }
    let flagged = match args.service {
        Some(Choice::Yes) => Some(Service::of_this_program().map_err(|why| anyhow::anyhow!("--service: {why}"))?),
        _ => None,
    };
    let program = std::env::current_exe().context("cannot find this program's own file")?;
    let ask = Asker::new(args.yes);
    if ask.talks() {
        ask.say("Enter takes the answer in brackets. Nothing is written before the last answer.")?;
    }
    let questions = Questions { args: &args, ask: &ask };
    let mut answers = questions.answers()?;
    let token = questions.token(&answers)?;
    questions.existing_record(&mut answers, &token)?;
    let service = if flagged.is_some() { flagged } else { wanted_service(&args, &ask)? };
    answers.page = questions.page()?;
    let (answers, chat_secret) = questions.chat(answers)?;
    ask.warn(answers.chat.as_ref().and_then(|chat| chat.access().allowance()))?;
    let answers = questions.operator(answers)?;

    let group = service.as_ref().map(Service::group).transpose()?;
    let mut files = NewFiles::of_group(group);
    let mut done = vec![format!("wrote {}", args.out.display()), key(&args, &answers, has_key, &mut files)?];
    let token_file = answers.dns.as_ref().map(|dns| &dns.token_file);
    let chat_file = answers.chat.as_ref().and_then(|chat| chat.secret_file.as_ref());
    for (what, file, secret) in
        [("the token", token_file, &token.typed), ("the chat's secret", chat_file, &chat_secret)]
    {
        let (Some(file), Some(secret)) = (file, secret) else { continue };
        files.folder_of(file)?;
        files.secret(file, &format!("{}\n", secret.as_str()))?;
        done.push(format!("wrote {what} to {}", file.display()));
    }
    if let Some(service) = &service {
        done.extend(service.install(&mut files, &args.out)?);
    }
    // A handler's section may get secrets.
    files.write(&args.out, &text::config(&answers), 0o640)?;
    if let Some(group) = group {
        let secrets = answers.secret_files().into_iter().map(|(_, file)| file);
        let kept: Vec<&Path> = secrets.chain([args.key.as_path()]).collect();
        service::open_to_service(group, &kept)?;
    }
    files.keep();

    let here = next::Here::new(&program, service.is_some(), &answers.config().map_err(anyhow::Error::msg)?);
    let mut said = ask.notes();
    said += &(done.join("\n") + "\n");
    said += &next::here(&args, &answers, &here);
    // Scripts that answer only the first four questions keep their short output.
    if answers.seeds.is_empty() && (ask.talks() || here.has_service || answers.dns.is_some() || answers.chat.is_some())
    {
        said += &next::others(&args, &answers, &program, &here);
    }
    said += &next::page(&answers, &here);
    super::print(&said)?;
    Ok(ExitCode::SUCCESS)
}

/// Asks for the service where there can be one.
fn wanted_service(args: &Args, ask: &Asker) -> anyhow::Result<Option<Service>> {
    let can_ask = args.service.is_none() && ask.talks() && service::is_root() && service::has_systemd();
    if !can_ask || !ask.confirm("--service", "Make picored a systemd service, which starts at boot", true)? {
        return Ok(None);
    }
    match Service::of_this_program() {
        Ok(service) => Ok(Some(service)),
        Err(why) => {
            ask.say(&format!("not now: {why}"))?;
            Ok(None)
        }
    }
}

/// Creates the cluster's key if this is its first node, and returns instructions about the key.
fn key(args: &Args, answers: &Answers, has_key: bool, files: &mut NewFiles) -> anyhow::Result<String> {
    let path = args.key.display();
    if has_key {
        return Ok(format!("the key {path} is there already"));
    }
    let folder = files.folder_of(&args.key);
    if !answers.seeds.is_empty() {
        // If the folder cannot be made, the copy of the key will need it first.
        // A key made here would cut this node off from the others, which have theirs.
        return Ok(format!(
            "there is no key {path} yet: copy that of another server to it (mode 0600), or, if there is none on any, make \
             one with `picored keygen --out {path}` and copy it to each"
        ));
    }
    folder?;
    files.secret(&args.key, &(state_dir::encode_key(&state_dir::new_key()) + "\n"))?;
    Ok(format!("made the cluster's key {path}: copy it to every other server, and keep it secret"))
}
