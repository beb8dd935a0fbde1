//! The flags of `init`. Each answers one question.

use std::path::PathBuf;

use clap::ValueEnum;

use crate::cli::init::files::providers::Provider;

/// The default path of the cluster's key.
pub(super) const KEY: &str = "/etc/picored/key";
/// The default name of the cluster.
pub(super) const CLUSTER: &str = "site";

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
pub(in crate::cli) struct Args {
    /// Where to write the config
    #[arg(long, value_name = "FILE", default_value = crate::storage::config_file::USUAL)]
    pub(super) out: PathBuf,
    /// The file with the cluster's key. On the first server, the command makes a new key there if the file does not
    /// exist
    #[arg(long, value_name = "FILE", default_value = KEY)]
    pub(super) key: PathBuf,
    /// The cluster's name, the same on every server
    #[arg(long, value_name = "NAME", default_value = CLUSTER)]
    pub(super) cluster: String,
    /// Ask nothing, and take the default for each question that no flag answers
    #[arg(long, short)]
    pub(super) yes: bool,
    /// Whether to try the answers. `no` contacts nothing. `yes` tries the site, the check, the witness and the other
    /// servers, and reads the record at the DNS provider. A failure is only a warning, except that a failure at the
    /// provider stops a script [default: yes at a terminal; in a script, only the site, the check and the witness are
    /// tried]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes")]
    pub(super) r#try: Option<Choice>,
    /// This server's name, which must be unique in the cluster [default: the host name]
    #[arg(long, value_name = "NAME")]
    pub(super) name: Option<String>,
    /// A public address of this machine that visitors use; may be repeated. If the address changes, write `auto` or an
    /// interface. With --yes and --seed, a server that is given no name of the site gets its visitors only if it has this
    /// flag. A temporary IPv6 address is never the default [default: the machine's addresses that the record has,
    /// or else its public addresses at which the site answers]
    #[arg(long, value_name = "ADDRESS")]
    pub(super) publish: Vec<String>,
    /// The address or name of another server, with a port if that is not 7946; may be repeated [default: none, which
    /// makes this the first server]
    #[arg(long, value_name = "HOST")]
    pub(super) seed: Vec<String>,
    /// What tells whether the website works: a URL, or HOST:PORT for a TCP connection. It goes into the config as you
    /// write it. Write `none` for a server without the website [default: ask this server for the name in --record;
    /// without --record, http://127.0.0.1:80/]
    #[arg(long, value_name = "CHECK")]
    pub(super) check: Option<String>,
    /// Check this server's own copy of a page, such as https://www.example.org/health. The check asks this server,
    /// wherever DNS leads
    #[arg(long, value_name = "URL", conflicts_with = "check")]
    pub(super) check_site: Option<String>,
    /// The port that the clients use, or `none`. Write 80 if they come through a web server at ports 80 and 443 [default:
    /// asked at a terminal if the check has another port, otherwise none]
    #[arg(long, value_name = "PORT")]
    pub(super) port: Option<String>,
    /// Make this server a backend with this application, which stays out of the site's DNS record [default for a backend:
    /// api, or a name such as port-5432 for a TCP check of a port that is not usual for HTTP]
    #[arg(long, value_name = "NAME", requires = "seed", conflicts_with_all = ["record", "check_site"])]
    pub(super) app: Option<String>,
    /// How many servers there will be. DNS changes only while more than half of them see each other
    #[arg(long, value_name = "NUMBER")]
    pub(super) expect: Option<u16>,
    /// For two servers: an outside address, or `none`. A server that reaches this witness may take the silent other
    /// server out of DNS. For `two_node = "trust-survivor"`, write `none` [default: the API of a hosted DNS provider. A terminal
    /// also proposes a self-hosted API that is on neither server, or else asks. A script with --expect 2 stops instead]
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) witness: Option<String>,
    /// Whether the site keeps uploads or a database, such as SQLite, on the first server. With yes, a further server can be
    /// added only after `standby set-up` has given it the data [default: asked at a terminal, otherwise no]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes")]
    pub(super) local_data: Option<Choice>,
    /// Refuse new connections while the site fails here and works on another server, so that visitors need not wait for
    /// DNS. Other sites on the same address and ports are refused too [default: asked at a terminal, otherwise no]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes")]
    pub(super) refuse_connections: Option<Choice>,
    /// Run picored as a systemd service that starts at boot and has a user of its own [default: yes at a terminal,
    /// otherwise no]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes")]
    pub(super) service: Option<Choice>,
    /// Show a status page for browsers at 127.0.0.1:9947. Every user of this machine can read it [default: no]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes")]
    pub(super) web: Option<Choice>,
    #[arg(help = format!("The DNS provider: {}, or none. Use rfc2136 for BIND, Knot and other name servers [default: none]", Provider::names()))]
    #[arg(long, value_name = "PROVIDER", help_heading = "DNS record")]
    pub(super) dns: Option<String>,
    /// A name that visitors use; may be repeated. `www`, `*` and `@` are relative to the zone
    #[arg(long, value_name = "NAME", help_heading = "DNS record")]
    pub(super) record: Vec<String>,
    /// Write `dry_run = true` into the DNS handler's section, so that picored only shows what it would write. There is
    /// no failover until you remove that line [default: no]
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "yes", help_heading = "DNS record")]
    pub(super) dns_dry_run: Option<Choice>,
    /// The zone that has the names in --record [default: the one that the trial finds, or else the shortest full name
    /// without its first part]
    #[arg(long, value_name = "NAME", help_heading = "DNS record")]
    pub(super) zone: Option<String>,
    /// The zone's id, for cloudflare, route53 and linode [default for cloudflare: found with the token]
    #[arg(long, value_name = "ID", help_heading = "DNS record")]
    pub(super) zone_id: Option<String>,
    /// For route53, the id of the access key. For porkbun, the public API key
    #[arg(long, value_name = "ID", help_heading = "DNS record")]
    pub(super) access_key_id: Option<String>,
    /// The URL of the provider's API. For rfc2136, write the name server as HOST or HOST:PORT. If the API has a private
    /// address or no encryption, the new config allows that for this API [default for powerdns: http://127.0.0.1:8081;
    /// for rfc2136: 127.0.0.1:53]
    #[arg(long, value_name = "URL", help_heading = "DNS record")]
    pub(super) dns_api: Option<String>,
    /// The file that has the provider's token, or will have it [default: beside the cluster's key]
    #[arg(long, value_name = "FILE", help_heading = "DNS record")]
    pub(super) token_file: Option<PathBuf>,
    /// The chat that gets alerts: slack, discord, ntfy, telegram, matrix, teams, pagerduty, or none [default: asked at
    /// a terminal, otherwise none]
    #[arg(long, value_name = "SERVICE", help_heading = "Chat")]
    pub(super) chat: Option<String>,
    /// The URL of the webhook, the ntfy topic or the Matrix homeserver. The command moves a webhook's secret into a
    /// file. To keep the secret off the command line, write that file yourself, and put {secret} in place of the URL's
    /// last part. For teams, leave out `sig` instead [default for telegram and pagerduty: their own API]
    #[arg(long, value_name = "URL", help_heading = "Chat", requires = "chat")]
    pub(super) chat_url: Option<String>,
    /// For telegram, the chat's number or @channel. For matrix, the room's id
    #[arg(long, value_name = "ID", help_heading = "Chat", requires = "chat", allow_negative_numbers = true)]
    pub(super) chat_id: Option<String>,
    /// The file that has the webhook's secret or the service's token, or will have it [default: beside the cluster's
    /// key; for ntfy, no token]
    #[arg(long, value_name = "FILE", help_heading = "Chat", requires = "chat")]
    pub(super) chat_secret_file: Option<PathBuf>,
    /// The operator's public key, whose owner may change handlers on all servers, or `none` [default: none]
    #[arg(long, value_name = "KEY", help_heading = "Operator")]
    pub(super) operator_key: Option<String>,
    /// The `cluster_id` that the other servers have, or `none` [default on the first server: a random id]
    #[arg(long, value_name = "ID", help_heading = "Operator", requires = "operator_key")]
    pub(super) cluster_id: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Choice {
    Yes,
    No,
}
