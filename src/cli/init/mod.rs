//! `picored init`: makes a server ready, from questions to a service that can be started.
//!
//! `plan` asks what it cannot find out, and `review` shows the result. Every answer has a flag. Nothing is written before
//! the plan is accepted, and then all files or none. A file that is there already is never overwritten.

mod access;
mod advice;
mod answers;
mod backend;
mod chat;
mod chat_questions;
mod check_trial;
mod dns;
mod dns_questions;
mod files;
mod here;
mod local_data;
mod next;
mod operator;
mod other_servers;
mod own_address;
mod plan;
mod prompt;
mod provider_trial;
mod providers;
mod questions;
mod rate_limit;
mod refusal;
mod review;
mod service;
mod site;
mod site_questions;
mod steps;
mod text;
mod trial;
mod witness;
mod zone;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::ValueEnum;

use self::answers::Answers;
use self::files::{NewFiles, check_folder, is_free};
use self::here::Here;
use self::next::Next;
use self::plan::Plan;
use self::prompt::Asker;
use self::questions::Questions;
use self::service::Service;
use super::common::interrupts::unless_interrupted;
use super::common::output;
use crate::storage::state_dir;
use crate::terminal::{Screen, Style};

/// The default path of the cluster's key.
const KEY: &str = "/etc/picored/key";
/// The default name of the cluster.
const CLUSTER: &str = "site";
/// As much stack as the main thread usually has.
const STACK_BYTES: usize = 8 << 20;

/// Set up a server: its config, the cluster's key, its DNS record, its service
///
/// At a terminal, the command asks for the site's name, the number of servers, the DNS provider and a chat for alerts,
/// whether the site keeps uploads or a database on this server, and whether it is the only site here.
/// It reads the zone, finds the site on this server, and shows its plan with each change to DNS. You can change any line.
///
/// A script uses the flags. It can also pipe in four answers, one on each line: this server's name, its public addresses,
/// another server that runs picored, and what to check. The command tries your answers, and warns if one does not work.
/// It never overwrites a file.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sudo picored init
  picored init --yes --publish 203.0.113.5 --seed 203.0.113.6 \\
    --check http://127.0.0.1:8080/health
  sudo picored init --yes --service --publish 203.0.113.5 \\
    --dns hetzner --record www.example.org")]
pub(super) struct Args {
    /// Where to write the config
    #[arg(long, value_name = "FILE", default_value = crate::storage::config_file::USUAL)]
    out: PathBuf,
    /// The file with the cluster's key. On the first server, the command makes a new key there if the file does not
    /// exist
    #[arg(long, value_name = "FILE", default_value = KEY)]
    key: PathBuf,
    /// The cluster's name, the same on every server
    #[arg(long, value_name = "NAME", default_value = CLUSTER)]
    cluster: String,
    /// Ask nothing, and take the default for each question that no flag answers
    #[arg(long, short)]
    yes: bool,
    /// Whether to try the answers. `no` contacts nothing. `yes` tries the site, the check, the witness and the other
    /// servers, and reads the record at the DNS provider. A failure is only a warning, except that a failure at the
    /// provider stops a script [default: yes at a terminal; in a script, only the site, the check and the witness are
    /// tried]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes")]
    r#try: Option<Choice>,
    /// This server's name, which must be unique in the cluster [default: the host name]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// A public address of this machine that visitors use; may be repeated. If the address changes, write `auto` or an
    /// interface. With --yes and --seed, a server that is given no name of the site gets its visitors only if it has this
    /// flag. A temporary IPv6 address is never the default [default: the machine's addresses that the record has,
    /// or else its public addresses at which the site answers]
    #[arg(long, value_name = "ADDRESS")]
    publish: Vec<String>,
    /// The address or name of another server, with a port if that is not 7946; may be repeated [default: none, which
    /// makes this the first server]
    #[arg(long, value_name = "HOST")]
    seed: Vec<String>,
    /// What tells whether the website works: a URL, or HOST:PORT for a TCP connection. It goes into the config as you
    /// write it. Write `none` for a server without the website [default: ask this server for the name in --record;
    /// without --record, http://127.0.0.1:80/]
    #[arg(long, value_name = "CHECK")]
    check: Option<String>,
    /// Check this server's own copy of a page, such as https://www.example.org/health. The check asks this server,
    /// wherever DNS leads
    #[arg(long, value_name = "URL", conflicts_with = "check")]
    check_site: Option<String>,
    /// How many servers there will be. DNS changes only while more than half of them see each other
    #[arg(long, value_name = "NUMBER")]
    expect: Option<u16>,
    /// For two servers: an outside address, or `none`. A server that reaches this witness may take the silent other
    /// server out of DNS. For `two_node = "trust-survivor"`, write `none` [default: the API of a hosted DNS provider. A terminal
    /// also proposes a self-hosted API that is on neither server, or else asks. A script with --expect 2 stops instead]
    #[arg(long, value_name = "HOST:PORT")]
    witness: Option<String>,
    /// Whether the site keeps uploads or a database, such as SQLite, on the first server. With yes, a further server can be
    /// added only after `standby set-up` has given it the data [default: asked at a terminal, otherwise no]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes")]
    local_data: Option<Choice>,
    /// Refuse new connections while the site fails here and works on another server, so that visitors need not wait for
    /// DNS. Other sites on the same address and ports are refused too [default: asked at a terminal, otherwise no]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes")]
    refuse_connections: Option<Choice>,
    /// Run picored as a systemd service that starts at boot and has a user of its own [default: yes at a terminal,
    /// otherwise no]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes")]
    service: Option<Choice>,
    /// Show a status page for browsers at 127.0.0.1:9947. Every user of this machine can read it [default: no]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes")]
    web: Option<Choice>,
    #[arg(help = format!("The DNS provider: {}, or none. Use rfc2136 for BIND, Knot and other name servers [default: none]", providers::Provider::names()))]
    #[arg(long, value_name = "PROVIDER", help_heading = "DNS record")]
    dns: Option<String>,
    /// A name that visitors use; may be repeated. `www`, `*` and `@` are relative to the zone
    #[arg(long, value_name = "NAME", help_heading = "DNS record")]
    record: Vec<String>,
    /// Write `dry_run = true` into the DNS handler's section, so that picored only shows what it would write. There is
    /// no failover until you remove that line [default: no]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes", help_heading = "DNS record")]
    dns_dry_run: Option<Choice>,
    /// The zone that has the names in --record [default: the one that the trial finds, or else the shortest full name
    /// without its first part]
    #[arg(long, value_name = "NAME", help_heading = "DNS record")]
    zone: Option<String>,
    /// The zone's id, for cloudflare, route53 and linode [default for cloudflare: found with the token]
    #[arg(long, value_name = "ID", help_heading = "DNS record")]
    zone_id: Option<String>,
    /// For route53, the id of the access key. For porkbun, the public API key
    #[arg(long, value_name = "ID", help_heading = "DNS record")]
    access_key_id: Option<String>,
    /// The URL of the provider's API. For rfc2136, write the name server as HOST or HOST:PORT. If the API has a private
    /// address or no encryption, the new config allows that for this API [default for powerdns: http://127.0.0.1:8081;
    /// for rfc2136: 127.0.0.1:53]
    #[arg(long, value_name = "URL", help_heading = "DNS record")]
    dns_api: Option<String>,
    /// The file that has the provider's token, or will have it [default: beside the cluster's key]
    #[arg(long, value_name = "FILE", help_heading = "DNS record")]
    token_file: Option<PathBuf>,
    /// The chat that gets alerts: slack, discord, ntfy, telegram, matrix, teams, pagerduty, or none [default: asked at
    /// a terminal, otherwise none]
    #[arg(long, value_name = "SERVICE", help_heading = "Chat")]
    chat: Option<String>,
    /// The URL of the webhook, the ntfy topic or the Matrix homeserver. The command moves a webhook's secret into a
    /// file. To keep the secret off the command line, write that file yourself, and put {secret} in place of the URL's
    /// last part. For teams, leave out `sig` instead [default for telegram and pagerduty: their own API]
    #[arg(long, value_name = "URL", help_heading = "Chat", requires = "chat")]
    chat_url: Option<String>,
    /// For telegram, the chat's number or @channel. For matrix, the room's id
    #[arg(long, value_name = "ID", help_heading = "Chat", requires = "chat", allow_negative_numbers = true)]
    chat_id: Option<String>,
    /// The file that has the webhook's secret or the service's token, or will have it [default: beside the cluster's
    /// key; for ntfy, no token]
    #[arg(long, value_name = "FILE", help_heading = "Chat", requires = "chat")]
    chat_secret_file: Option<PathBuf>,
    /// The operator's public key, whose owner may change handlers on all servers, or `none` [default: none]
    #[arg(long, value_name = "KEY", help_heading = "Operator")]
    operator_key: Option<String>,
    /// The `cluster_id` that the other servers have, or `none` [default on the first server: a random id]
    #[arg(long, value_name = "ID", help_heading = "Operator", requires = "operator_key")]
    cluster_id: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Choice {
    Yes,
    No,
}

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
        bail!(
            "{} is there already and stays as it is. To start again, delete that file and repeat this command. To keep it, \
             name another file with --out",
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
        local_data::require_standby(&args.out)?;
    }

    let group = service.as_ref().map(Service::group).transpose()?;
    let mut files = NewFiles::of_group(group);
    let mut done = vec![format!("wrote {}", args.out.display()), key(&args, answers, has_key, &mut files)?];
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
    if let Some(ports) = plan.refused_ports() {
        done.push(refusal::write(&args.out, ports, &mut files)?);
    }
    if plan.has_local_data && is_first {
        done.push(local_data::write(&args.out, &mut files)?);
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
    Ok(Dialogue { plan, notes: ask.notes(), has_asked_pipe: ask.has_asked_pipe() })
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
    Ok(format!("made the cluster's key {path}: keep it secret. `picored join-script` copies it to each new server"))
}
