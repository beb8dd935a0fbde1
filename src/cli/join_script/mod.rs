//! `picored join-script`: prints the shell commands that set up one more server from this server's config.
//!
//! The commands copy the shared files as they are, and add one drop-in with the new server's own values. The output has
//! the names of files but never their content, so it has no secret. Nothing is changed here.

mod drop_in;
mod files;
mod seeds;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use picored_core::config::{Config, ConfigFile};
use picored_core::types::name::{AppName, NodeName};

use self::files::Service;
pub(super) use self::files::has_service;
use super::init::shell_word;
use crate::storage::config_file::{self, DropIns, Sources};

/// What the script says about a file that it would overwrite.
const REFUSAL: &str =
    "nothing was copied, because the new server has $file. To start over, see Uninstall in: picored help install";

/// Print the commands that set up one more server
///
/// The output is a shell script. Run it on a computer that can log in to both this server and the new one.
///
/// The script copies this server's config, its shared drop-ins, the cluster's key and all other files that the config
/// names. It then writes a drop-in with the new server's name and addresses, and starts picored there. The script
/// contains no secret. It overwrites no file, except the program on a server that has no config yet. `join-script` itself
/// changes nothing.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sudo picored join-script 203.0.113.8 --name web4
  sudo picored join-script 10.0.0.8 --publish 203.0.113.8 \\
    --publish mail=203.0.113.108")]
pub(super) struct Args {
    /// The IP address at which the other servers reach the new one
    address: IpAddr,
    /// The new server's name. It is required if the main config file sets `node.name` [default: the new server's host
    /// name]
    #[arg(long, value_name = "NAME")]
    name: Option<NodeName>,
    /// An address that the new server publishes, for all applications or only for APP; may be repeated [default: the
    /// new server's ADDRESS, if this server publishes only its own address]
    #[arg(long, value_name = "[APP=]ADDRESS", value_parser = parse_publish)]
    publish: Vec<(Option<AppName>, IpAddr)>,
    /// This server's config
    #[arg(long, value_name = "FILE", default_value = config_file::USUAL)]
    config: PathBuf,
}

fn parse_publish(text: &str) -> Result<(Option<AppName>, IpAddr), String> {
    let (app, address) = text.split_once('=').map_or((None, text), |(app, address)| (Some(app), address));
    let app = app.map(AppName::new).transpose().map_err(|error| error.to_string())?;
    Ok((app, address.parse().map_err(|_| "write an IP address, such as 203.0.113.8 or www=203.0.113.8")?))
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let main = std::path::absolute(&args.config)?;
    let sources = Sources::read(&main)?;
    let here = sources.config()?;
    let with_publish = drop_in::apps_with_publish(&sources.files);
    let (mut paths, mut shared) = (Vec::new(), Vec::new());
    for (path, file) in sources.paths.into_iter().zip(sources.files) {
        if path != main && drop_in::is_per_server(&file) {
            // Warn at once, because this may explain an error below.
            super::warn(drop_in::left_behind(&file, &here).as_slice());
        } else {
            paths.push(path);
            shared.push(file);
        }
    }
    let own_path = drop_in::free_path(&DropIns::directory_of(&main), &paths);
    let mut warnings = Vec::new();
    let own_text = drop_in::text(args, &here, &shared, &with_publish, &mut warnings)?;
    shared.push(ConfigFile { name: own_path.display().to_string(), text: own_text.clone() });
    let there = Config::from_files(&shared, "new-server")
        .map_err(|errors| anyhow::anyhow!("the new server's config would have errors\n{errors}"))?;
    warnings.extend(drop_in::stale_addresses(&here, &there));
    warnings.extend(drop_in::copied_priorities(&shared, &there));
    paths.extend(files::named_by(&there, &mut warnings));
    let service = Service::find(&main).context("cannot find this program's own file")?;
    paths.extend(service.iter().flat_map(|service| service.files.clone()));

    let login = Login(std::env::var("SUDO_USER").ok().filter(|user| !user.is_empty() && user != "root"));
    let script = Script { login, from: drop_in::gossip_address(&here).ip(), to: args.address, main, service };
    super::print(&script.text(&paths, &own_path, &own_text))?;
    super::warn(&warnings);
    Ok(ExitCode::SUCCESS)
}

/// The user who logs in and becomes root by `sudo`, unless root logs in.
struct Login(Option<String>);

impl Login {
    fn at(&self, address: IpAddr) -> String {
        word(format!("{}@{address}", self.0.as_deref().unwrap_or("root")))
    }

    fn sudo(&self) -> &'static str {
        if self.0.is_some() { "sudo " } else { "" }
    }

    /// `commands` as one argument of `ssh`, run as root until one fails.
    fn as_root(&self, commands: &[String]) -> String {
        let sudo = self.sudo();
        word(commands.iter().map(|command| format!("{sudo}{command}")).collect::<Vec<_>>().join(" && "))
    }
}

struct Script {
    login: Login,
    from: IpAddr,
    to: IpAddr,
    main: PathBuf,
    service: Option<Service>,
}

impl Script {
    /// The commands form one `&&` list, so they also stop at the first failure if they are pasted into a terminal.
    fn text(&self, copied: &[PathBuf], own_path: &Path, own_text: &str) -> String {
        let Self { login, from, to, main, service } = self;
        let is_by_hand = service.as_ref().is_some_and(|service| !service.is_packaged);
        let mut lines = vec![match is_by_hand {
            true => "# Run this on a computer that can log in to both servers.".to_owned(),
            false => {
                "# Install picored on the new server, then run this on a computer that can log in to both.".to_owned()
            }
        }];
        lines.push(format!("from={} to={}", login.at(*from), login.at(*to)));
        let program = service.as_ref().and_then(|service| service.program.as_deref());
        // The program is replaced, and a directory may exist.
        let files = copied.iter().map(PathBuf::as_path).chain([own_path]).filter(|path| Some(*path) != program);
        let guard = format!(
            "for file in {}; do\n  if {}test -f \"$file\" -o -L \"$file\"; then echo \"{REFUSAL}\" >&2; exit 1; fi\ndone",
            files.map(word).collect::<Vec<_>>().join(" "),
            login.sudo()
        );
        lines.push(format!("ssh -n \"$to\" {} &&", word(guard)));
        if is_by_hand {
            let add = "sh -c \"id picored > /dev/null 2>&1 || useradd --system --user-group --no-create-home picored\"";
            let make_room = program.map(|it| format!("rm -f {}", word(it)));
            let commands = Vec::from_iter([add.to_owned()].into_iter().chain(make_room));
            lines.push(format!("ssh -n \"$to\" {} &&", login.as_root(&commands)));
        }
        let members: Vec<_> = copied.iter().map(|path| word(path.strip_prefix("/").unwrap_or(path))).collect();
        let pack = login.as_root(&[format!("tar -c -h -f - -C / -- {}", members.join(" "))]);
        let unpack = word(format!("umask 022 && {}tar -x -k -f - -C /", login.sudo()));
        lines.push(format!("ssh -n \"$from\" {pack} |\n  ssh \"$to\" {unpack} &&"));
        let own_path = word(own_path);
        let write =
            login.as_root(&[format!("test ! -e {own_path}"), format!("install -D -m 644 /dev/stdin {own_path}")]);
        lines.push(format!("ssh \"$to\" {write} <<'END' &&\n{own_text}END"));
        let config =
            if main == Path::new(config_file::USUAL) { String::new() } else { format!(" --config {}", word(main)) };
        let program = program.map_or("picored".to_owned(), word);
        let mut start = vec![format!("{program} check{config}")];
        start.extend(service.iter().map(|_| "systemctl enable --now picored".to_owned()));
        lines.push(format!("ssh -n \"$to\" {}", login.as_root(&start)));
        if service.is_none() {
            lines.push("# Then start `picored run` there, in the same way as on this server.".to_owned());
        }
        lines.join("\n") + "\n"
    }
}

fn word(text: impl AsRef<Path>) -> String {
    shell_word(text.as_ref())
}
