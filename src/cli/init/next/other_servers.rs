//! The step that adds the other servers: with `join-script` where that works, and otherwise with `init` on each of them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use super::here::Here;
use super::steps::Step;
use crate::cli::init::args::{Args, CLUSTER, KEY};
use crate::cli::init::files::answers::{Answers, Check, NONE, address_of, target};
use crate::cli::init::questions::plan::Plan;
use crate::storage::config_file::USUAL;
use crate::sys::shell::shell_word;

pub(super) fn step(args: &Args, plan: &Plan, program: &Path, here: &Here) -> Step {
    let answers = &plan.answers;

    // `join-script` makes a full copy at a fixed address, and installs the program only as part of a service.
    if here.has_service && !answers.has_small_node && !answers.publish.is_empty() {
        by_join_script(args, plan, here)
    } else {
        by_init(args, plan, program, here)
    }
}

/// The `join-script` command that copies this server's setup to another one.
fn by_join_script(args: &Args, plan: &Plan, here: &Here) -> Step {
    let Plan { answers, has_local_data, .. } = plan;
    let mut command = format!("{}{} join-script ADDRESS --name NAME", here.sudo(), here.picored);
    let mut placeholders = "ADDRESS and NAME".to_owned();
    if answers.publish.len() > 1 {
        let has_both = answers.publish[0].is_ipv4() && answers.publish.iter().any(IpAddr::is_ipv6);
        let (word, meaning) = if has_both { ("IPV6", "IPv6") } else { ("SECOND", "second") };
        command += &format!(" --publish ADDRESS --publish {word}");
        placeholders += &format!(", and its {meaning} address for {word}");
    }
    if args.out != Path::new(USUAL) {
        command += &format!(" --config {}", shell_word(absolute(&args.out)));
    }

    let mut text = format!("From your own computer, add each other server, with its {placeholders}.");
    // A backup enters DNS by itself, and would then take writes that this server never sees.
    if !has_local_data {
        text += " Add --backup for a server that should get visitors only while this one is out.";
    }
    if plan.refused_ports().is_some() {
        command += " --refuse-connections";
        text += " Leave out --refuse-connections for a server that has other sites on the same ports.";
    }
    text += " If picored came from a package, install that there first:";

    // sudo needs a terminal to ask for a password, and a script that has passed through one is damaged.
    let login = here.login(answers);
    let save = shell_word(format!("{command} > join.sh"));
    Step::new(text).command(format!("ssh -t {login} {save} && ssh {login} cat join.sh > join.sh && sh join.sh"))
}

/// The lines that copy the cluster's key and the secrets to another server, and run `init` there.
fn by_init(args: &Args, plan: &Plan, program: &Path, here: &Here) -> Step {
    let answers = &plan.answers;
    let own = answers.host();
    let host = if own.contains(':') { format!("root@[{own}]") } else { format!("root@{own}") };
    let from = |file: &Path| shell_word(Path::new(&format!("{host}:{}", absolute(file))));
    let folder = |file: &Path| file.parent().map_or_else(|| "/".to_owned(), |folder| shell_word(folder) + "/");
    let secrets: Vec<&Path> = answers.secret_files().into_iter().map(|(_, file)| file).collect();
    let mut by_folder: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for file in [args.key.as_path()].into_iter().chain(secrets.iter().copied()) {
        by_folder.entry(folder(&PathBuf::from(absolute(file)))).or_default().push(from(file));
    }
    let start = here.has_service.then_some("systemctl enable --now picored");
    let command = |answers: &Answers| {
        let mut flags = flags(args, answers);
        if answers.check.is_some() {
            flags.push(if plan.has_local_data { "--local-data" } else { "--local-data=no" }.to_owned());
        }
        flags.extend(here.has_service.then(|| "--service".to_owned()));
        flags.extend(answers.page.map(|page| if page { "--web" } else { "--web=no" }.to_owned()));
        flags.join(" ")
    };
    let what = match (secrets.len(), &answers.dns) {
        (0, _) => "the program and the key",
        (1, Some(_)) => "the program, the key and the token",
        _ => "the program, the key and the secrets",
    };
    let root = if here.user.is_some() { "as root (`sudo -i`)" } else { "as root" };
    let picored = &here.picored;

    let mut step = Step::new(format!("On each other server, {root}, copy {what} from here, then answer what differs:"));
    if !program.starts_with("/usr") {
        step = step.command(format!("mkdir -p {}", folder(program)));
    }
    step = step.command(format!("scp {} {}", from(program), folder(program)));
    for (folder, files) in &by_folder {
        step = step.command(format!("mkdir -p {folder}")).command(format!("scp -p {} {folder}", files.join(" ")));
    }
    step = step.command(format!("{picored} init {}", command(answers))).commands(start);

    if answers.has_small_node {
        let small = Answers { check: None, dns: None, ..answers.clone() };
        step = step
            .text("Do the same on the third server, which has no website, but leave out the provider's token, and run:")
            .command(format!("{picored} init {}", command(&small)))
            .commands(start);
    }

    step.text(
        "If root may not log in here from there, copy from your own computer instead of with `scp`. OTHER is the other \
         server's address:",
    )
    .command(by_way_of_another(args, answers, program, here))
}

/// How to copy the files if the servers cannot log in to each other, which is usual.
fn by_way_of_another(args: &Args, answers: &Answers, program: &Path, here: &Here) -> String {
    let secrets = answers.secret_files().into_iter().map(|(_, file)| file);
    let files = [program, args.key.as_path()].into_iter().chain(secrets);
    let files = files.map(|file| shell_word(Path::new(absolute(file).trim_start_matches('/'))));
    let (sudo, login) = (here.sudo(), here.login(answers));
    let pack = format!("{sudo}tar c -C / {}", files.collect::<Vec<_>>().join(" "));
    format!("ssh {login} {} | ssh OTHER '{sudo}tar x --no-same-owner -C /'", shell_word(&pack))
}

/// The flags for another node of this cluster: all answers that it shares.
fn flags(args: &Args, answers: &Answers) -> Vec<String> {
    let mut flags = vec![format!("--seed {}", answers.host())];
    let mut add = |flag: &str, value: &str| flags.push(format!("{flag} {}", shell_word(value)));
    if args.out != Path::new(USUAL) {
        add("--out", &args.out.to_string_lossy());
    }
    if args.key != Path::new(KEY) {
        add("--key", &absolute(&args.key));
    }
    if args.cluster != CLUSTER {
        add("--cluster", &args.cluster);
    }
    if let Some(expect) = answers.expect {
        add("--expect", &expect.to_string());
    }
    // Without the flag, the second of two servers would be offered a witness that the first has declined.
    if let Some(witness) = answers.witness.as_deref().or((answers.expect == Some(2)).then_some(NONE)) {
        add("--witness", witness);
    }
    if let Some(operator) = &answers.operator {
        add("--operator-key", &operator.key);
        add("--cluster-id", operator.cluster_id.as_deref().unwrap_or(NONE));
    }
    let is_own = |address: IpAddr| !address.is_loopback() && answers.publish.contains(&address);
    match &answers.check {
        None => add("--check", NONE),
        Some(Check::Site(check)) => add("--check-site", check.url.as_str()),
        // With this server's address, the other one would check this one. It is asked instead.
        Some(Check::Given(text)) if target(text).as_ref().and_then(address_of).is_some_and(is_own) => {}
        Some(Check::Given(text)) => add("--check", text),
    }
    match answers.port {
        Some(port) if answers.check.is_some() => add("--port", &port.to_string()),
        None if answers.doubtful_port().is_some() => add("--port", NONE),
        _ => {}
    }
    add("--chat", answers.chat.as_ref().map_or(NONE, |chat| chat.service.name()));
    if let Some(chat) = &answers.chat {
        chat.own_url().into_iter().for_each(|url| add("--chat-url", url));
        chat.id.iter().for_each(|id| add("--chat-id", id));
        // For ntfy the flag also says that the topic needs a token.
        let is_implied = |file: &Path| chat.service.needs_secret() && file == chat.service.secret_file(&args.key);
        if let Some(file) = chat.secret_file.as_deref().filter(|file| !is_implied(file)) {
            add("--chat-secret-file", &absolute(file));
        }
    }
    match &answers.dns {
        None => add("--dns", NONE),
        Some(dns) => {
            add("--dns", dns.provider.name);
            dns.records.iter().for_each(|record| add("--record", record));
            add("--zone", &dns.zone);
            if dns.dry_run {
                add("--dns-dry-run", "yes");
            }
            let api = dns.own_api().map(str::to_owned);
            for (flag, value) in [("--zone-id", &dns.zone_id), ("--access-key-id", &dns.key_id), ("--dns-api", &api)] {
                if let Some(value) = value {
                    add(flag, value);
                }
            }
            if dns.token_file != dns.provider.token_file(&args.key) {
                add("--token-file", &absolute(&dns.token_file));
            }
        }
    }
    flags
}

fn absolute(file: &Path) -> String {
    std::path::absolute(file).unwrap_or_else(|_| file.to_owned()).to_string_lossy().into_owned()
}
