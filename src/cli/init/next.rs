//! What is left to do, as lines to type: on this server, and on the others.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use picored_core::config::Config;
use rustix::fs::{Access, access};

use super::answers::{Answers, Check, NONE, PAGE, PORT, address_of, target};
use super::chat::ChatService;
use super::{Args, KEY, service};
use crate::cli::common::quoting::shell_word;
use crate::diagnostics::config_lint::pager;
use crate::storage::config_file::USUAL;

/// How this server is started.
pub(super) struct Here {
    /// As a service.
    pub(super) has_service: bool,
    /// The user who is root only by `sudo`.
    user: Option<String>,
    /// Whether the user's own shell lacks the rights to run the daemon.
    needs_sudo: bool,
    /// The word that runs this program in a shell.
    picored: String,
}

impl Here {
    pub(super) fn new(program: &Path, has_service: bool, config: &Config) -> Self {
        let user = std::env::var("SUDO_USER").ok().filter(|user| !user.is_empty() && user != "root");
        let existing = config.node.state_dir.ancestors().find(|folder| folder.exists());
        let lacks_rights = !service::is_root() && existing.is_none_or(|it| access(it, Access::WRITE_OK).is_err());
        let path = std::env::var_os("PATH").unwrap_or_default();
        let found = std::env::split_paths(&path).find_map(|folder| folder.join("picored").canonicalize().ok());
        // `sudo` replaces the user's `PATH` with the system's.
        let is_found = found.as_deref() == Some(program) && (!lacks_rights || program.starts_with("/usr"));
        let picored = if is_found { "picored".to_owned() } else { shell_word(program) };
        Self { has_service, needs_sudo: user.is_some() || lacks_rights, user, picored }
    }

    /// The prefix that runs a command as root.
    fn sudo(&self) -> &'static str {
        if self.needs_sudo { "sudo " } else { "" }
    }

    /// The user and the address for `ssh` to this server, as a word for a shell.
    fn login(&self, answers: &Answers) -> String {
        shell_word(Path::new(&format!("{}@{}", self.user.as_deref().unwrap_or("root"), answers.host())))
    }
}

/// The lines for this server.
pub(super) fn here(args: &Args, answers: &Answers, here: &Here) -> String {
    let (config, sudo, picored) = (shell_word(&args.out), here.sudo(), &here.picored);
    let start = match here.has_service {
        true => format!("{sudo}systemctl enable --now picored && {sudo}{picored} status"),
        false => format!("{sudo}{picored} check --config {config} && {sudo}{picored} run --config {config}"),
    };
    let (missing, files): (Vec<&str>, Vec<&Path>) =
        answers.secret_files().into_iter().filter(|(_, file)| !file.exists()).unzip();
    let mut text = if missing.is_empty() {
        format!("next: {start}\n")
    } else {
        let rights = if here.has_service { "-m 640 -g picored" } else { "-m 600" };
        let install = |file: &&Path| {
            let has_folder = file.parent().is_none_or(|folder| folder.as_os_str().is_empty() || folder.exists());
            format!("  {sudo}install {}{rights} /dev/stdin {}\n", if has_folder { "" } else { "-D " }, shell_word(file))
        };
        let place = if files.len() == 1 { "its file (paste it" } else { "their files (paste each" };
        let (missing, installs) = (missing.join(" and "), files.iter().map(install).collect::<Vec<_>>().concat());
        format!("next, write {missing} to {place}, then press Enter and Ctrl-D), and start:\n{installs}  {start}\n")
    };
    if answers.chat.is_some() {
        let config = if args.out == Path::new(USUAL) { String::new() } else { format!(" --config {config}") };
        text += &format!("then send a test message to the chat: {sudo}{picored} notify test{config}\n");
    }
    if answers.chat.as_ref().is_some_and(|chat| matches!(chat.service, ChatService::PagerDuty)) {
        text += pager::NOTE;
    }
    text
}

/// The port that the servers need.
pub(super) fn firewall() -> String {
    format!("\nif you have a firewall, open port {PORT} between the servers, for UDP and TCP\n")
}

/// The lines that add the other servers.
pub(super) fn others(args: &Args, answers: &Answers, program: &Path, here: &Here) -> String {
    // `join-script` makes a full copy at a fixed address, and installs the program only as part of a service.
    if here.has_service && !answers.has_small_node && !answers.publish.is_empty() {
        by_join_script(args, answers, here)
    } else {
        by_init(args, answers, program, here)
    }
}

/// The `join-script` command that copies this server's setup to another one.
fn by_join_script(args: &Args, answers: &Answers, here: &Here) -> String {
    let mut command = format!("{}{} join-script ADDRESS --name NAME", here.sudo(), here.picored);
    let mut placeholders = "ADDRESS and NAME".to_owned();
    if answers.publish.len() > 1 {
        let has_both = answers.publish[0].is_ipv4() && answers.publish.iter().any(IpAddr::is_ipv6);
        let (word, meaning) = if has_both { ("IPV6", "IPv6") } else { ("SECOND", "second") };
        command += &format!(" --publish ADDRESS --publish {word}");
        placeholders += &format!(", and its {meaning} address for {word}");
    }
    if args.out != Path::new(USUAL) {
        // Both the local and the remote shell remove quotes.
        let config = shell_word(Path::new(&absolute(&args.out)));
        command += &format!(" --config {}", shell_word(Path::new(&config)));
    }
    let login = here.login(answers);
    format!(
        "\nthen add each other server from your own computer, with its {placeholders}. Add --backup for a server \
         that should get visitors only while this one is out. If picored came from a package, install that there \
         first:\n  ssh {login} {command} > join.sh && sh join.sh\n"
    )
}

/// The lines that copy the cluster's key and the secrets to another server, and run `init` there.
fn by_init(args: &Args, answers: &Answers, program: &Path, here: &Here) -> String {
    let own = answers.host();
    let host = if own.contains(':') { format!("root@[{own}]") } else { format!("root@{own}") };
    let from = |file: &Path| shell_word(Path::new(&format!("{host}:{}", absolute(file))));
    let folder = |file: &Path| file.parent().map_or_else(|| "/".to_owned(), |folder| shell_word(folder) + "/");
    let secrets: Vec<&Path> = answers.secret_files().into_iter().map(|(_, file)| file).collect();
    let mut by_folder: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for file in [args.key.as_path()].into_iter().chain(secrets.iter().copied()) {
        by_folder.entry(folder(&PathBuf::from(absolute(file)))).or_default().push(from(file));
    }
    let copies =
        by_folder.iter().map(|(folder, files)| format!("  mkdir -p {folder}\n  scp -p {} {folder}\n", files.join(" ")));
    let copies = copies.collect::<Vec<_>>().concat();
    let start = if here.has_service { "\n  systemctl enable --now picored" } else { "" };
    let command = |answers: &Answers| {
        let mut flags = flags(args, answers);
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
    let prepare = if program.starts_with("/usr") { String::new() } else { format!("  mkdir -p {}\n", folder(program)) };
    let mut text = format!(
        "\non each other server, {root}, copy {what} from here, then answer what differs:\n{prepare}  scp {} {}\n{copies}  \
         {picored} init {}{start}\n",
        from(program),
        folder(program),
        command(answers),
    );
    if answers.has_small_node {
        let small = Answers { check: None, dns: None, ..answers.clone() };
        text += &format!(
            "on the third server, which has no website, the same without the provider's token, and\n  {picored} init {}{start}\n",
            command(&small)
        );
    }
    text + &by_way_of_another(args, answers, program, here)
}

/// How to copy the files if the servers cannot log in to each other, which is usual.
fn by_way_of_another(args: &Args, answers: &Answers, program: &Path, here: &Here) -> String {
    let secrets = answers.secret_files().into_iter().map(|(_, file)| file);
    let files = [program, args.key.as_path()].into_iter().chain(secrets);
    let files = files.map(|file| shell_word(Path::new(absolute(file).trim_start_matches('/'))));
    let (sudo, login) = (here.sudo(), here.login(answers));
    let pack = format!("{sudo}tar c -C / {}", files.collect::<Vec<_>>().join(" "));
    format!(
        "if root may not log in here from there, copy on your own computer instead of by `scp`, with the other server's \
         address for OTHER:\n  ssh {login} {} | ssh OTHER '{sudo}tar x --no-same-owner -C /'\n",
        shell_word(Path::new(&pack))
    )
}

/// How to see the status page.
pub(super) fn page(answers: &Answers, here: &Here) -> String {
    if answers.page != Some(true) {
        return String::new();
    }
    let port = PAGE.port();
    format!(
        "\nto see the status page, type this on your own computer, and open http://localhost:{port}/ there:\n  ssh -L \
         {port}:{PAGE} {}\n",
        here.login(answers)
    )
}

/// The last step, for a site whose record picored writes.
pub(super) fn drill(args: &Args, answers: &Answers, here: &Here) -> String {
    if answers.check.is_none() || answers.dns.as_ref().is_none_or(|dns| dns.dry_run) {
        return String::new();
    }

    let config =
        if args.out == Path::new(USUAL) { String::new() } else { format!(" --config {}", shell_word(&args.out)) };
    format!(
        "\nwhen all servers run, test the failover here. To test the check too, add --stop COMMAND --start COMMAND for your \
         application:\n  {}{} drill{config}\n",
        here.sudo(),
        here.picored
    )
}

/// The flags for another node of this cluster: all answers that it shares.
fn flags(args: &Args, answers: &Answers) -> Vec<String> {
    let mut flags = vec![format!("--seed {}", answers.host())];
    let mut add = |flag: &str, value: &str| flags.push(format!("{flag} {}", shell_word(Path::new(value))));
    if args.out != Path::new(USUAL) {
        add("--out", &args.out.to_string_lossy());
    }
    if args.key != Path::new(KEY) {
        add("--key", &absolute(&args.key));
    }
    if args.cluster != super::CLUSTER {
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
