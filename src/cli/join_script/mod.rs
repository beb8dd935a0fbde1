//! `picored join-script`: prints the shell commands that set up one more server from this server's config.
//!
//! The commands copy the shared files as they are, and add one drop-in with the new server's own values. The output has
//! the names of files but never their content, so it has no secret. Nothing is changed here.

mod drop_in;
mod files;
mod logins;
mod refusal;
mod script;
mod seeds;

use std::io::IsTerminal;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use picored_core::config::shared::{LOCAL_DROP_IN, is_per_server};
use picored_core::config::{Config, ConfigFile};
use picored_core::types::name::{AppName, NodeName};

use self::script::{Script, TERMINAL_GUARD};
use super::common::output;
use super::common::refusal::{WEB_PORTS, path as refusal_path, text as refusal_text};
use super::common::service::Service;
use super::common::standby;
use super::config::Layout;
use super::config::server::gossip_address;
use crate::storage::config_file::{self, DropIns, Sources};

/// Print the commands that set up one more server
///
/// The output is a shell script. Run it on a computer that can log in to both this server and the new one.
///
/// The script copies this server's config, its shared drop-ins, the cluster's key, and the other files and scripts that
/// the config names. It then writes a drop-in with the new server's name and addresses, starts the service there, and waits for the
/// join. The script contains no secret, and can be run again. It keeps a working picored, and stops if the new server has
/// a different version of any other file. `join-script` itself changes nothing.
///
/// The new server publishes nothing until it has joined for the first time. If you have told `init` that the site keeps its
/// data on this server, you can add only its standby, after `standby set-up`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sudo picored join-script 203.0.113.8 --name web4
  sudo picored join-script 203.0.113.2 --name web2 --backup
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
    /// Make the new server a backup, which is in DNS only while this one is out. Each application gets the `priority`
    /// after this server's. Use it only for shared or unchanging data
    #[arg(long)]
    backup: bool,
    /// Let the new server refuse new connections while its site fails and another server works. Other sites on its address
    /// and ports are refused too, so it does not inherit this from this server
    #[arg(long)]
    refuse_connections: bool,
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
    let standby_path = standby::path(&main);
    let own_path = DropIns::directory_of(&main).join(LOCAL_DROP_IN);
    let (mut paths, mut shared) = (Vec::new(), Vec::new());
    for (path, file) in sources.paths.into_iter().zip(sources.files) {
        ensure!(
            path != standby_path || !standby::is_placeholder(&file),
            "the site keeps its data on this server, so {} would get visitors without having it. Make that server a \
             standby first: see `picored help standby`. If all servers share the data, or if there is none, delete {}",
            args.address,
            path.display()
        );
        if path == own_path || (path != main && is_per_server(&file)) {
            // Warn at once, because this may explain an error below.
            output::warn(drop_in::left_behind(&file, &here).as_slice());
        } else if !args.refuse_connections && refusal::is_in(&file, &here) {
            refusal::verify_dispensable(&file, &here)?;
        } else {
            paths.push(path);
            shared.push(file);
        }
    }
    let mut warnings = Vec::new();
    let own_text = drop_in::text(args, &here, &shared, &with_publish, &mut warnings)?;
    let has_refusal = shared.iter().any(|file| refusal::is_in(file, &here));
    let new_refusal =
        (args.refuse_connections && !has_refusal).then(|| (refusal_path(&main), refusal_text(&WEB_PORTS)));
    if let Some((path, text)) = &new_refusal {
        ensure!(!paths.contains(path), "--refuse-connections needs the name {}: rename that file", path.display());
        shared.push(ConfigFile { name: path.display().to_string(), text: text.clone() });
    }
    shared.push(ConfigFile { name: own_path.display().to_string(), text: own_text.clone() });
    let there = Config::from_files(&shared, "new-server")
        .map_err(|errors| anyhow::anyhow!("the new server's config would have errors\n{errors}"))?;
    warnings.extend(drop_in::stale_addresses(&here, &there));
    if !args.backup {
        warnings.extend(drop_in::copied_priorities(&shared, &there));
    }
    paths.extend(files::named_by(&there, &mut warnings));
    let scripts = Layout::of(&main)?.scripts(&there, &here, &mut warnings);
    paths.extend(Vec::from_iter(scripts.into_iter().filter(|script| !paths.contains(script))));
    let service = Service::find(&main).context("cannot find the files of the service")?;
    paths.extend(service.iter().flat_map(|service| service.units.clone()));

    let note = refusal::note(args, &there, has_refusal);
    let state_dir = there.node.state_dir;
    if state_dir.is_relative() {
        warnings.push(format!(
            "state_dir {} is a relative path, so the script cannot make the new server wait for its first join: open \
             the port before you start it",
            state_dir.display()
        ));
    }

    let user = std::env::var("SUDO_USER").ok().filter(|user| !user.is_empty() && user != "root");
    let from = gossip_address(&here);
    let to = args.address;
    let refuses = args.refuse_connections;
    let standby_path = (standby::is_set_up(&here) && paths.contains(&standby_path)).then_some(standby_path);
    let script = Script {
        user,
        from,
        to,
        main,
        service,
        copied: paths,
        standby_path,
        own_path,
        own_text,
        new_refusal,
        refuses,
        state_dir,
    };
    if std::io::stdout().is_terminal() {
        output::print(TERMINAL_GUARD)?;
    }
    output::print(&script.text())?;
    output::note(&note.unwrap_or_default());
    output::warn(&warnings);
    Ok(ExitCode::SUCCESS)
}
