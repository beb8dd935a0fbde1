//! Tests exec checks with real processes: commands that succeed, fail, flood their output, ignore signals or are
//! missing.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use picored_core::config::ExecCheck;
use rustix::process::{Pid, Signal, kill_process};

use super::*;

fn check(command: &[&str]) -> ExecCheck {
    let [program, arguments @ ..] = command else { panic!("no program") };
    let arguments = arguments.iter().map(|text| (*text).to_owned()).collect();
    ExecCheck { program: program.into(), arguments, user: None, env: BTreeMap::new() }
}

fn prober(check: ExecCheck, limit: Duration) -> (Prober, App) {
    let app = app(Check::Exec(check), limit);
    (Prober::new(std::slice::from_ref(&app), Arc::default()).unwrap(), app)
}

async fn run(check: ExecCheck, limit: Duration) -> Result<(), String> {
    let (prober, app) = prober(check, limit);
    prober.probe(&app).await
}

async fn shell(script: &str) -> Result<(), String> {
    run(check(&["/bin/sh", "-c", script]), PATIENT).await
}

/// Returns the line printed by a script that fails on purpose.
async fn line(check: ExecCheck) -> String {
    let said = run(check, PATIENT).await.unwrap_err();
    said.strip_prefix("exited with 1: ").expect("it fails as it is told to").to_owned()
}

/// Waits until `happens`.
async fn until(what: &str, happens: impl Fn() -> bool) {
    let waiting = async {
        while !happens() {
            yield_now().await;
            std::thread::yield_now();
        }
    };
    timeout(PATIENT, waiting).await.expect(what);
}

/// A process's state in the kernel, such as `Z` for a zombie; `None` if there is no such process.
fn state(pid: i32) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.chars().next()
}

/// Reads the process IDs that a script wrote to `file` in a single write.
fn pids(file: &Path) -> Option<Vec<i32>> {
    let text = fs::read_to_string(file).ok().filter(|text| text.ends_with('\n'))?;
    Some(text.split_whitespace().map(|pid| pid.parse().unwrap()).collect())
}

/// Returns a script that ignores SIGTERM, has a child and never exits, and the file that receives both process IDs.
fn stubborn(dir: &Path) -> (ExecCheck, PathBuf) {
    let file = dir.join("pids");
    let script = format!("trap '' TERM; sleep 1000 & echo $$ $! > {}; while :; do wait; done", file.display());
    (check(&["/bin/sh", "-c", &script]), file)
}

/// Waits until the command is reaped and its child is killed. The child's new parent reaps it.
async fn gone(pids: &[i32]) {
    let &[leader, child] = pids else { panic!("{pids:?}") };
    until("the command is gone", || state(leader).is_none()).await;
    until("its child is gone", || matches!(state(child), None | Some('Z'))).await;
}

#[tokio::test]
async fn the_exit_status_decides_and_the_first_line_is_the_reason() {
    for good in ["exit 0", "echo WARNING; exit 0", "echo oh >&2"] {
        assert_eq!(shell(good).await, Ok(()), "{good}");
    }
    let long = format!("printf '%s' {}; exit 1", "x".repeat(5000));
    let cut = format!("exited with 1: {}", "x".repeat(200));
    let cases = [
        ("exit 2", "exited with 2"),
        ("echo; echo '  DISK CRITICAL '; echo more; exit 2", "exited with 2: DISK CRITICAL"),
        ("echo no table >&2; exit 255", "exited with 255: no table"),
        ("kill -KILL $$", "ended by signal 9 (possibly out of memory)"),
        ("echo dying; kill -SEGV $$", "ended by signal 11: dying"),
        (r"printf 'a\033[2J\007b\n'; exit 1", r"exited with 1: a\u{1b}[2J\u{7}b"),
        (r"printf 'a\377b'; exit 1", "exited with 1: a\u{fffd}b"),
        (&long, &cut),
    ];
    for (script, reason) in cases {
        assert_eq!(shell(script).await, Err(reason.to_owned()), "{script}");
    }
    let arguments = check(&["/bin/sh", "-c", "echo \"$#:$1:$2\"; exit 1", "sh", "a b", "$HOME;"]);
    assert_eq!(line(arguments).await, "2:a b:$HOME;", "no shell has seen them");
}

#[tokio::test]
async fn command_inherits_nothing_from_the_daemon() {
    let mut check = check(&["/bin/sh", "-c", "tr '\\0' '|' < /proc/$$/environ; exit 1"]);
    check.env = [("A", "1 2"), ("LANG", "de_DE")].map(|(name, value)| (name.into(), value.into())).into();
    let said = line(check.clone()).await;
    let path = format!("PATH={}", std::env::var("PATH").unwrap());
    // The reason is truncated, and the path may exceed that limit.
    let expected: String = format!("A=1 2|LANG=de_DE|{path}|").chars().take(200).collect();
    assert_eq!(said, expected);
    check.env = [("PATH".into(), "/bin:/usr/bin".into())].into();
    assert_eq!(line(check.clone()).await, "LANG=C|PATH=/bin:/usr/bin|");

    check.arguments[1] = "echo $(readlink /proc/$$/cwd) $(readlink /proc/$$/fd/0); exit 1".into();
    assert_eq!(line(check.clone()).await, "/ /dev/null");

    // The OOM killer picks the command first.
    shell("until [ $(cat /proc/$$/oom_score_adj) = 1000 ]; do :; done").await.expect("the first to be ended");

    // Descriptors leaked by this process's parent do not belong to the daemon.
    let flags = |number: u32| fs::read_to_string(format!("/proc/self/fdinfo/{number}")).unwrap_or_default();
    let is_passed_on = |number: u32| {
        let flags = flags(number).lines().find_map(|line| Some(line.strip_prefix("flags:")?.trim().to_owned()));
        flags.is_some_and(|flags| u32::from_str_radix(&flags, 8).unwrap() & 0o2_000_000 == 0)
    };
    check.arguments[1] =
        "n=0; while [ $n -lt 300 ]; do [ -e /proc/$$/fd/$n ] && printf ' %s' $n; n=$((n+1)); done; exit 1".into();
    let found: Vec<u32> = line(check).await.split_whitespace().map(|number| number.parse().unwrap()).collect();
    assert_eq!(found[..3], [0, 1, 2]);
    assert!(found[3..].iter().all(|number| is_passed_on(*number)), "{found:?}");

    shell("read -r pid _ _ _ group _ < /proc/$$/stat; [ $pid = $group ]").await.expect("a group of its own");
}

#[tokio::test]
async fn timeout_kills_the_command_and_its_children() {
    let dir = tempfile::tempdir().unwrap();
    let (check, file) = stubborn(dir.path());
    let (prober, mut app) = prober(check, SHORT);
    // On a busy machine the command may not have started yet.
    while pids(&file).is_none() {
        let reason = format!("timed out after {:?} running the command", app.timeout);
        assert_eq!(prober.probe(&app).await, Err(reason));
        app.timeout *= 2;
    }
    gone(&pids(&file).unwrap()).await;
}

#[tokio::test]
async fn cancelled_check_kills_its_command() {
    let dir = tempfile::tempdir().unwrap();
    let (check, file) = stubborn(dir.path());
    let (prober, mut app) = prober(check, PATIENT);
    let asked = (prober.clone(), app.clone());
    let probe = tokio::spawn(async move { asked.0.probe(&asked.1).await });
    until("it runs", || pids(&file).is_some()).await;
    // The next run waits until the first is gone, because only one runs at a time.
    let first = pids(&file).unwrap();
    app.timeout = SHORT;
    let waiting = format!("timed out after {SHORT:?} waiting for the previous run to exit after it was killed");
    assert_eq!(prober.probe(&app).await, Err(waiting));
    assert_eq!(pids(&file), Some(first.clone()), "none has begun");
    probe.abort();
    gone(&first).await;
    let Check::Exec(check) = &mut app.check else { panic!("{app:?}") };
    (check.arguments[1], app.timeout) = ("exit 0".into(), PATIENT);
    assert_eq!(prober.probe(&app).await, Ok(()));
}

#[test]
fn runtime_shutdown_kills_commands() {
    let dir = tempfile::tempdir().unwrap();
    let (check, file) = stubborn(dir.path());
    let (prober, app) = prober(check, PATIENT);
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let daemon = runtime();
    daemon.block_on(async {
        tokio::spawn(async move { prober.probe(&app).await });
        until("it runs", || pids(&file).is_some()).await;
    });
    daemon.shutdown_background();
    let pids = pids(&file).unwrap();
    runtime().block_on(async {
        for pid in pids {
            until("it is killed", || matches!(state(pid), None | Some('Z'))).await;
        }
    });
}

#[tokio::test]
async fn excess_output_is_read_and_discarded() {
    let much = "head -c 10000000 /dev/zero | tr '\\0' x >&2; exit 3";
    assert_eq!(shell(much).await, Err(format!("exited with 3: {}", "x".repeat(200))));
    let endless = run(check(&["/bin/sh", "-c", "while :; do echo y; done"]), SHORT).await;
    assert_eq!(endless, Err(format!("timed out after {SHORT:?} running the command")));
    assert_eq!(
        shell("exec >&- 2>&-; head -c 100000000 /dev/zero >/dev/null; exit 4").await,
        Err("exited with 4".into()),
        "none is fine too"
    );
}

#[tokio::test]
async fn child_holding_the_output_open_does_not_delay_the_result() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("pids");
    let at = file.display();
    // A child in the same group is killed with the command.
    assert_eq!(shell(&format!("sleep 1000 & echo $$ $! > {at}; exit 0")).await, Ok(()));
    gone(&pids(&file).unwrap()).await;
    fs::remove_file(&file).unwrap();

    // A child in its own group, such as a daemon, is left alone.
    let daemon = format!("setsid sh -c 'echo $$ > {at}; exec sleep 1000' & while [ ! -s {at} ]; do :; done; echo ok");
    assert_eq!(shell(&daemon).await, Ok(()));
    let pid = pids(&file).unwrap()[0];
    assert!(state(pid).is_some_and(|state| state != 'Z'));
    kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
}

#[tokio::test]
async fn unusable_program_is_reported_at_load_and_at_run() {
    let dir = tempfile::tempdir().unwrap();
    let link = dir.path().join("program");
    let of_config = |check: ExecCheck| {
        let app = app(Check::Exec(check), PATIENT);
        let errors = Prober::new(&[app], Arc::default()).err().expect("it cannot be made");
        errors.iter().map(ToString::to_string).collect::<String>()
    };
    let program = check(&[link.to_str().unwrap()]);
    let before =
        |why: &str| format!("the exec check of app www has a program that cannot be run: {}: {why}", link.display());
    assert_eq!(of_config(program.clone()), before("No such file or directory (os error 2)"));
    symlink("/", &link).unwrap();
    assert_eq!(of_config(program.clone()), before("it is not a file"));
    fs::remove_file(&link).unwrap();
    fs::write(&link, "echo").unwrap();
    fs::set_permissions(&link, fs::Permissions::from_mode(0o644)).unwrap();
    assert_eq!(of_config(program.clone()), before("it is not executable (see chmod)"));
    fs::remove_file(&link).unwrap();
    symlink("/bin/true", &link).unwrap();

    let (prober, app) = prober(program, PATIENT);
    assert_eq!(prober.probe(&app).await, Ok(()));
    let after = |why: &str| Err(format!("cannot run {}: {why}", link.display()));
    fs::remove_file(&link).unwrap();
    assert_eq!(prober.probe(&app).await, after("No such file or directory (os error 2)"));
    symlink(dir.path().join("plain"), &link).unwrap();
    fs::write(dir.path().join("plain"), "echo").unwrap();
    assert_eq!(prober.probe(&app).await, after("Permission denied (os error 13)"));
    // Let another process write the script. Children of other tests would briefly inherit a descriptor that this
    // process had open for writing.
    let script = dir.path().join("script");
    let write = format!("printf '#!/nowhere/sh\\n' > {0}; chmod 755 {0}", script.display());
    assert!(Command::new("/bin/sh").args(["-c", &write]).status().unwrap().success());
    fs::remove_file(&link).unwrap();
    symlink(&script, &link).unwrap();
    let interpreter = "its interpreter (`#!` line or ELF loader) does not exist";
    assert_eq!(prober.probe(&app).await, after(interpreter));
}

#[tokio::test]
async fn only_root_runs_a_command_as_another_user() {
    let mut check = check(&["/bin/sh", "-c", "echo $(id -u) $(id -g) $(id -G); exit 1"]);
    if rustix::process::geteuid().is_root() {
        check.user = Some("nobody".into());
        let nobody = account::find("nobody").unwrap().expect("it is somebody else");
        assert_eq!(line(check).await, format!("{} {1} {1}", nobody.user, nobody.group));
    } else {
        check.user = Some("root".into());
        let errors = Prober::new(&[app(Check::Exec(check.clone()), PATIENT)], Arc::default()).err().unwrap();
        let error = errors[0].to_string();
        assert!(error.starts_with("the exec check of app www cannot be made as the user root: "), "{error}");
    }
}
