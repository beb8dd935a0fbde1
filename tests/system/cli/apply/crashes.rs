//! SIGKILL during a write: at chosen points, and at random moments.

use std::io::Write;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::time::{Duration, Instant};

use picored::apply::ErrorKind;
use picored_testkit::wait::CEILING;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use super::{Host, PAUSE, REJECTED, Server, included, put, recover};

/// Has the server killed in the middle of its `check` or `reload`.
fn crash_in(host: &Host, command: &str, request: &Value) {
    host.write(&format!("on-{command}"), "kill -9 $PPID; exit");
    assert_eq!(host.start(request).child.wait().unwrap().signal(), Some(9));
    host.take_log();
}

#[test]
fn owed_reload_is_made_once_by_recover_or_by_the_next_put() {
    let host = Host::new(&included("a"));
    for (text, request) in [("one\n", recover()), ("two\n", put("a", "two"))] {
        crash_in(&host, "check", &put("a", text));
        for name in host.listing().iter().map(|name| name.to_str().unwrap()).filter(|name| *name != "a.conf") {
            assert!(name.starts_with('.') && !name.ends_with(".conf"), "an include could match {name}");
        }
        host.ok(&request);
        host.ok(&request);
        assert_eq!([host.take_log(), host.read("loaded")], ["check reload", text]);
        assert_eq!(host.listing(), ["a.conf"]);
    }
}

#[test]
fn recovery_rolls_back_to_the_last_accepted_file() {
    let host = Host::new(&included("a"));
    host.ok(&put("a", "good"));
    crash_in(&host, "reload", &put("a", "unconfirmed"));
    crash_in(&host, "check", &put("a", "invalid"));
    host.fails(&recover(), ErrorKind::Check, &["the old file was restored"]);
    assert_eq!([host.read("etc/a.conf"), host.read("loaded")], ["good\n", "good\n"]);
    assert_eq!(host.listing(), ["a.conf"]);
}

#[test]
fn unchecked_file_does_not_fail_the_check_of_another() {
    let host = Host::new(&(included("a") + &included("b")));
    crash_in(&host, "check", &put("b", "invalid"));
    assert_eq!(host.ok(&put("a", "good")), true);
    assert_eq!(host.read("loaded"), "good\n");
    assert_eq!(host.listing(), ["a.conf"]);
}

#[test]
fn next_write_waits_for_the_reload_of_a_killed_server() {
    let host = Host::new(&included("a"));
    host.write("on-reload", &format!("{PAUSE}; echo orphan-ends >> log"));
    let killed = host.start(&put("a", "one"));
    host.wait_for("started");
    drop(killed);
    let next = host.start(&put("a", "two"));
    host.wait_until_blocked(&next);
    host.write("go", "");
    next.response().unwrap();
    assert_eq!(host.take_log(), "check reload orphan-ends check reload");
}

/// Starts a request at a known moment: when this returns, the process has loaded and has just got the whole request.
fn start_now(host: &Host, request: &Value) -> Server {
    let (ours, theirs) = UnixStream::pair().unwrap();
    let queue = theirs.try_clone().unwrap();
    let mut server = Server::spawn(host.command(), (ours, theirs));
    server.stream.write_all(request.to_string().as_bytes()).unwrap();
    let start = Instant::now();
    while rustix::io::ioctl_fionread(&queue).unwrap() > 0 {
        assert!(start.elapsed() < CEILING, "the server does not read");
        std::thread::sleep(Duration::from_micros(200));
    }
    server.stream.shutdown(Shutdown::Write).unwrap();
    server
}

/// `PICORED_KILLS` sets the number of kills. Each has its number as its seed.
#[test]
fn sigkill_at_random_moments_leaves_a_whole_file_that_the_service_loads() {
    let kills: u64 = std::env::var("PICORED_KILLS").map_or(100, |count| count.parse().unwrap());
    let host = Host::new(&included("a"));
    let text = |word: &str, seed: u64| format!("{word}-{seed}\n").repeat(500);
    host.ok(&put("a", "first"));
    // The longest path, which rolls back after a reload, gives the range of the delays.
    let server = start_now(&host, &put("a", &text("fatal", 0)));
    let start = Instant::now();
    server.response().unwrap_err();
    let longest = start.elapsed().min(Duration::from_millis(100));

    let mut interrupted = 0;
    for seed in 0..kills {
        let mut random = StdRng::seed_from_u64(seed);
        let old = host.read("etc/a.conf");
        let new = text(["good", "good", "invalid", "fatal"][random.random_range(0..4)], seed);
        let server = start_now(&host, &put("a", &new));
        std::thread::sleep(longest.mul_f64(random.random::<f64>().powi(2)));
        drop(server);
        assert!([&old, &new].contains(&&host.read("etc/a.conf")), "seed {seed}: the file is damaged");
        let listing = || host.listing().into_iter().filter(|name| name != REJECTED).collect::<Vec<_>>();
        interrupted += u64::from(listing().len() > 1);

        let is_repeated: bool = random.random();
        let result = host.start(&if is_repeated { put("a", &new) } else { recover() }).response();
        let on_disk = host.read("etc/a.conf");
        if new.starts_with("good") {
            assert!(result.is_ok() && (on_disk == new || (on_disk == old && !is_repeated)), "seed {seed}: {result:?}");
        } else {
            assert!(on_disk == old, "seed {seed}: a bad file was kept: {result:?}");
        }
        assert!(host.read("loaded") == on_disk, "seed {seed}: the service has another file");
        assert_eq!(listing(), ["a.conf"], "seed {seed}");
    }
    println!("{interrupted} of {kills} kills interrupted a write, within {longest:?}");
}
