//! `picored run` under a service manager, which is told of the start, the loop and the end.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixDatagram;
use std::process::Stdio;

use super::check::Site;
use super::command;

#[test]
fn the_service_manager_hears_of_start_loop_and_end() {
    let site = Site::new();
    let config = site.config(&site.good().replace("127.0.0.1:7946", "127.0.0.1:0"));
    let manager = UnixDatagram::bind(site.at("notify")).unwrap();
    let mut daemon = command(&["run", "--config", &config])
        .env("NOTIFY_SOCKET", site.at("notify"))
        .env("WATCHDOG_USEC", "200000")
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let hear = || {
        let mut buffer = [0; 64];
        manager.set_read_timeout(Some(std::time::Duration::from_secs(60))).unwrap();
        let length =
            rustix::io::retry_on_intr(|| rustix::io::read(&manager, &mut buffer)).expect("the manager is told");
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    };
    assert_eq!([hear(), hear(), hear()], ["READY=1", "WATCHDOG=1", "WATCHDOG=1"]);
    rustix::process::kill_process(rustix::process::Pid::from_child(&daemon), rustix::process::Signal::TERM).unwrap();
    while hear() != "STOPPING=1" {}
    assert!(daemon.wait().unwrap().success());
}

#[test]
fn lines_that_go_to_the_journal_have_levels() {
    let site = Site::new();
    // It ends as soon as it has begun.
    let config = site.config(&site.good().replace("/state\"", "/key\""));
    let journal = File::create(site.at("journal")).unwrap();
    let found = journal.metadata().unwrap();
    let lines = |inode: u64| {
        journal.set_len(0).unwrap();
        let mut run = command(&["run", "--config", &config, "--log-format", "json"]);
        run.env("JOURNAL_STREAM", format!("{}:{inode}", found.dev()));
        let open = || fs::OpenOptions::new().append(true).open(site.at("journal")).unwrap();
        assert_eq!(run.stdout(open()).stderr(open()).status().unwrap().code(), Some(1));
        fs::read_to_string(site.at("journal")).unwrap()
    };
    let text = lines(found.ino());
    assert!(text.lines().count() > 1 && text.lines().all(|line| line.starts_with("<3>")), "{text}");
    assert!(text.contains("<3>{\"timestamp\"") && text.contains("<3>error: "), "{text}");
    let text = lines(found.ino() + 1);
    assert!(text.lines().count() > 1 && !text.contains("<3>"), "{text}");
}
