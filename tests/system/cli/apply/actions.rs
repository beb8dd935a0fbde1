//! Actions: their environment, user, output and timeout, and that two runs never overlap.

use std::collections::BTreeSet;
use std::os::unix::fs::{lchown, symlink};
use std::os::unix::net::UnixStream;
use std::process::Command;

use picored::apply::ErrorKind::{Check, Denied, Failed, Shape, Timeout};
use picored_testkit::wait::{CEILING, until_done};

use super::{Host, NOBODY, PAUSE, Server, action, is_root, process_state, put, run};

#[test]
fn action_gets_its_arguments_without_a_shell_and_inherits_nothing() {
    let host = Host::new(
        r#"[action.echo]
        command = ["/bin/echo", "$HOME;", "*"]
        arguments = ["{word}", "--port={number}"]
        [action.env]
        command = ["/usr/bin/env"]
        [action.context]
        command = ["/bin/sh", "-c", "pwd; umask; readlink /proc/self/fd/0; ls /proc/self/fd"]
        "#,
    );
    assert_eq!(host.ok(&run("echo", &["v2", "--port=80"])), "$HOME; * v2 --port=80");
    let (direct, mut wrapped) = (host.command(), Command::new("/bin/sh"));
    wrapped.args(["-c", "umask 077; exec \"$@\" 7< /dev/null", "sh"]).arg(direct.get_program()).args(direct.get_args());
    let mut server = Server::spawn(wrapped, UnixStream::pair().unwrap());
    server.send(run("context", &[]).to_string().as_bytes());
    // Descriptor 3 is the directory that `ls` reads.
    assert_eq!(server.response().unwrap(), "/\n0022\n/dev/null\n0\n1\n2\n3");
    let env = host.ok(&run("env", &[]));
    let names: BTreeSet<_> = env.as_str().unwrap().lines().map(|line| line.split_once('=').unwrap().0).collect();
    assert!(names.contains("PATH") && names.is_subset(&["HOME", "LANG", "LOGNAME", "PATH", "USER"].into()), "{env}");
}

#[test]
fn action_gets_its_env_and_any_shape_of_an_argument() {
    let keys = "env = { STAGE = \"live\", LANG = \"C.UTF-8\" }\narguments = [[\"--all\", \"{value}\"]]\n";
    let host = Host::new(&(action("a", "echo $STAGE $LANG $1") + keys));
    for argument in ["--all", "host/acme/redis:7.2"] {
        assert_eq!(host.ok(&run("a", &[argument])), format!("live C.UTF-8 {argument}"));
    }
    host.fails(&run("a", &["acme/../redis"]), Shape, &["does not match \"--all\" or \"{value}\""]);
}

#[test]
fn action_runs_as_its_user_with_that_users_groups() {
    let as_user = |user: &str| action("a", "id -u; id -G; echo $HOME $USER") + &format!("user = \"{user}\"\n");
    let mut host = Host::new(&as_user("no-such-user"));
    host.fails(&run("a", &[]), Failed, &["/etc/passwd has no user no-such-user"]);
    if !is_root() {
        host.configure(&as_user("root"));
        return host.fails(&run("a", &[]), Denied, &["cannot run a command as root", "remove `user`"]);
    }
    host.configure(&as_user("deploy"));
    host.write("passwd", "deploy:x:1234:2000::/srv/deploy:/bin/false\n");
    host.write("group", "deploy:x:2000:\nwww:x:2001:ci,deploy\nother:x:2002:deploy2\n");
    if host.bind_mount("passwd", "/etc/passwd") && host.bind_mount("group", "/etc/group") {
        assert_eq!(host.ok(&run("a", &[])), "1234\n2000 2001\n/srv/deploy deploy");
    }
}

#[test]
fn failure_has_the_printable_end_of_the_output() {
    let flood = action("flood", r"yes | head -c 1000000; printf 'last \033[2J' >&2; exit 3");
    let host = Host::new(&(flood + &action("signal", "kill -TERM $$")));
    let error = host.start(&run("flood", &[])).response().unwrap_err();
    assert_eq!(error.kind, Failed);
    assert!(error.reason.starts_with("/bin/sh exited with 3: ...y\ny\n"), "{error}");
    assert!(error.reason.ends_with("y\nlast \\u{1b}[2J") && error.reason.len() < 4200, "{error}");
    host.fails(&run("signal", &[]), Failed, &["was ended by signal 15"]);
}

#[test]
fn timeout_kills_the_process_group() {
    let host = Host::new(&(action("a", "trap '' TERM; sleep 600 & echo $!; wait") + "timeout = \"2s\"\n"));
    let error = host.start(&run("a", &[])).response().unwrap_err();
    assert_eq!(error.kind, Timeout, "{error}");
    assert!(error.reason.contains("raise `timeout` in [action.a]"), "{error}");
    let background: u32 = error.reason.rsplit(' ').next().unwrap().parse().unwrap();
    until_done(CEILING, "the background process ends", || process_state(background).is_none());
}

#[test]
fn background_process_neither_delays_a_run_nor_is_killed() {
    let host = Host::new(&action("a", &format!("({PAUSE}; : > survived) & echo done")));
    assert_eq!(host.ok(&run("a", &[])), "done");
    assert_eq!(host.ok(&run("a", &[])), "done");
    host.write("go", "");
    host.wait_for("survived");
}

#[test]
fn second_run_waits_for_the_first_even_if_its_server_is_killed() {
    for is_killed in [false, true] {
        let slow = action("a", &format!("echo start-$1 >> log; {PAUSE}; echo end-$1 >> log"));
        let host = Host::new(&(slow + "arguments = [\"{number}\"]\n" + &action("other", "echo other >> log")));
        let mut first = host.start(&run("a", &["1"]));
        host.wait_for("started");
        if is_killed {
            first.child.kill().unwrap();
        }
        let second = host.start(&run("a", &["2"]));
        host.wait_until_blocked(&second);
        host.ok(&run("other", &[]));
        host.write("go", "");
        second.response().unwrap();
        assert_eq!(host.take_log(), "start-1 other end-1 start-2 end-2", "killed: {is_killed}");
    }
}

#[test]
fn next_request_enforces_the_timeout_of_an_orphaned_run() {
    let script = "[ -e pid ] && exit; echo $$ > pid; kill -9 $PPID; exec sleep 600";
    let host = Host::new(&(action("a", script) + "timeout = \"2s\"\n"));
    host.start(&run("a", &[])).child.wait().unwrap();
    host.ok(&run("a", &[]));
    assert_eq!(process_state(host.read("pid").trim().parse().unwrap()), None);
}

#[test]
fn value_names_only_files_below_the_actions_directory() {
    let section = "[action.a]\ncommand = [\"/bin/cat\"]\narguments = [\"{value}\"]\n";
    let host = Host::new(section);
    host.write("private", "private");
    host.write("etc/public", "public");
    let outside = run("a", &[&host.expand("$D/private")[1..]]);
    assert_eq!(host.ok(&outside), "private", "released configs still run in /");

    host.configure(&format!("{section}directory = \"$D/etc\"\n"));
    assert_eq!(host.ok(&run("a", &["public"])), "public");
    host.fails(&outside, Failed, &["No such file"]);
    host.chmod("etc", 0o777);
    host.fails(&run("a", &["public"]), Denied, &["cannot use `directory`", "other users can write"]);
}

#[test]
fn secret_reaches_the_command_and_is_redacted_from_its_output() {
    let keys =
        "arguments = [\"{number}\"]\nenv = { TOKEN = { secret = \"t\" } }\n[secrets]\nt = { file = \"$D/token\" }\n";
    let host = Host::new(&(action("a", "echo $TOKEN > seen; echo sent $TOKEN; exit $1") + keys));
    host.fails(&run("a", &["0"]), Failed, &["cannot use the secret t", "does not exist"]);
    for token in ["first-token\n", "rotated-token\n"] {
        host.write("token", token);
        assert_eq!(host.ok(&run("a", &["0"])), "sent [secret]");
        assert_eq!(host.read("seen"), token);
    }
    host.fails(&run("a", &["1"]), Failed, &["exited with 1: sent [secret]"]);
    host.chmod("token", 0o666);
    host.fails(&run("a", &["0"]), Denied, &["cannot use the secret t", "other users can write"]);
}

#[test]
fn secret_is_redacted_from_the_output_of_other_commands() {
    let host = Host::new(&format!(
        "{}env = {{ TOKEN = {{ secret = 't' }} }}\n{}env = {{ TOKEN = {{ secret = 'absent' }} }}\n{}\
         [file.a]\npath = '$D/etc/a'\nlines = ['{{word}}']\ncheck = ['/bin/sh', '-c', 'cat $D/stored; false']\n\
         [secrets]\nt.file = '$D/token'\nabsent.file = '$D/absent'\n",
        action("deploy", "echo has $TOKEN > stored"),
        action("broken", "true"),
        action("health", "cat stored"),
    ));
    host.write("token", "first-token");
    host.ok(&run("deploy", &[]));
    assert_eq!(host.ok(&run("health", &[])), "has [secret]");
    host.fails(&put("a", "x"), Check, &["has [secret]"]);
    host.fails(&run("broken", &[]), Failed, &["cannot use the secret absent"]);
}

#[test]
fn directory_is_entered_with_the_rights_of_the_user() {
    if !is_root() {
        return;
    }
    let host = Host::new("[action.a]\ncommand = ['/bin/cat', 'dump']\nuser = 'nobody'\ndirectory = '$D/current'\n");
    host.mkdir("etc/backup");
    host.write("etc/backup/dump", "text");
    symlink("etc/backup", host.path("current")).unwrap();
    lchown(host.path("current"), Some(NOBODY), None).unwrap();
    assert_eq!(host.ok(&run("a", &[])), "text");
    host.chmod("etc", 0o700);
    host.fails(&run("a", &[]), Failed, &["nobody may not enter $D/current"]);
}

/// An upgrade replaces the program under a running daemon, whose helper then has no file either.
#[test]
fn action_can_run_picored_itself_after_its_file_is_gone() {
    let host = Host::new("[action.own]\ncommand = [\"/proc/self/exe\", \"--version\"]");
    let direct = host.command();
    let copy = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let program = copy.path().join("picored");
    std::fs::hard_link(direct.get_program(), &program).unwrap();

    let mut command = Command::new(&program);
    command.args(direct.get_args());
    let mut server = Server::spawn(command, UnixStream::pair().unwrap());
    std::fs::remove_file(&program).unwrap();

    server.send(run("own", &[]).to_string().as_bytes());
    assert!(server.response().unwrap().as_str().unwrap().starts_with("picored "));
}
