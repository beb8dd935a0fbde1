//! Debian's PowerDNS with its SQLite backend, on a machine of the test's network. It is an authoritative server with
//! one zone, and with the API that the handler uses. The test can read its database.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, ensure};
use picored_testkit::debian_powerdns::{NEEDED, PROGRAM, arguments, create_database, sql};
use picored_testkit::network::Machine;
use picored_testkit::process::Process;
use rustix::process::Signal;

use crate::site::signal;

pub(crate) const ZONE: &str = "site.example.";
pub(crate) const RECORD: &str = "www.site.example.";
pub(crate) const API_KEY: &str = "what-the-api-wants-to-see";
pub(crate) const API_PORT: u16 = 8081;
/// The other records of the zone, which must never change: name, type, content.
const OTHERS: [(&str, &str, &str); 4] = [
    (ZONE, "SOA", "ns.site.example. hostmaster.site.example. 1 3600 600 86400 30"),
    (ZONE, "NS", "ns.site.example."),
    (RECORD, "TXT", "\"not an address\""),
    ("mail.site.example.", "A", "192.0.2.25"),
];

/// A running server, which ends when it is dropped.
pub(crate) struct PowerDns {
    process: Process,
    database: PathBuf,
}

impl PowerDns {
    /// Starts it on `machine`, whose address is `address`: DNS on port 53, the API on [`API_PORT`].
    pub(crate) fn start(machine: &Machine, address: Ipv4Addr, folder: &Path) -> anyhow::Result<Self> {
        ensure!(Path::new(PROGRAM).exists(), "PowerDNS is not installed: {NEEDED}");
        let folder = folder.join("powerdns");
        fs::create_dir(&folder)?;
        let database = create_database(&folder)?;
        let name = ZONE.trim_end_matches('.');
        sql(&database, &format!("INSERT INTO domains (name, type) VALUES ('{name}', 'NATIVE');"))?;
        for (name, kind, content) in OTHERS {
            let name = name.trim_end_matches('.');
            sql(
                &database,
                &format!(
                    "INSERT INTO records (domain_id, name, type, content, ttl, disabled, auth)
                     VALUES (1, '{name}', '{kind}', '{content}', 30, 0, 1);"
                ),
            )?;
        }
        let log = fs::File::create(folder.join("log"))?;
        let mut command = machine.command(PROGRAM);
        let (dns, api) = ((address, 53).into(), (address, API_PORT).into());
        command.args(arguments(&database, dns, api, "0.0.0.0/0", API_KEY));
        // Without a cache, each visitor sees the current record.
        command.args(["--cache-ttl=0", "--query-cache-ttl=0", "--negquery-cache-ttl=0"]);
        let process = command.stdout(Stdio::null()).stderr(log).spawn().context("pdns_server")?;
        Ok(Self { process: Process::new(process), database })
    }

    /// Suspends the server for `time`, starting now. Clients wait or give up.
    pub(crate) fn hang(&self, time: Duration) -> anyhow::Result<()> {
        let pid = self.process.id();
        signal(pid, Signal::STOP)?;
        std::thread::spawn(move || {
            std::thread::sleep(time);
            signal(pid, Signal::CONT)
        });
        Ok(())
    }

    /// Makes the server answer every change with status 500 for `time`, starting now, because its database refuses
    /// writes.
    pub(crate) fn refuse_changes(&self, time: Duration) -> anyhow::Result<()> {
        let until = (SystemTime::now().duration_since(UNIX_EPOCH)? + time).as_secs();
        let trigger = format!(
            "PRAGMA busy_timeout = 5000;
             DROP TRIGGER IF EXISTS refusal;
             CREATE TRIGGER refusal BEFORE INSERT ON records WHEN strftime('%s', 'now') < '{until}'
             BEGIN SELECT RAISE(ABORT, 'refused'); END;"
        );
        sql(&self.database, &trigger)?;
        Ok(())
    }

    /// Checks that the other records of the zone are unchanged.
    pub(crate) fn others_are_untouched(&self) -> anyhow::Result<()> {
        let query = format!(
            "SELECT name || '. ' || type || ' ' || content FROM records WHERE NOT (name = '{}' AND type = 'A');",
            RECORD.trim_end_matches('.')
        );
        let text = sql(&self.database, &query)?;
        let mut found: Vec<_> = text.lines().collect();
        let others = OTHERS.map(|(name, kind, content)| format!("{name} {kind} {content}"));
        let mut others: Vec<_> = others.iter().map(String::as_str).collect();
        // PowerDNS raises the zone's serial with every change.
        found.retain(|line| !line.contains(" SOA "));
        others.retain(|line| !line.contains(" SOA "));
        found.sort_unstable();
        others.sort_unstable();
        ensure!(found == others, "the zone has {found:?}, not {others:?}");
        Ok(())
    }
}
