//! `picored check` warns about the files, actions and templates that would fail at the next write.

use std::fs;
use std::os::unix::fs::{chown, symlink};
use std::process::Command;

use super::{Host, SERVICE_ID, is_root};
use crate::cli::command;

const TEMPLATE: &str = "[[handler]]\nname = \"t\"\nsource = \"builtin:template\"\nfiles = [\"a\"]\n";

fn configure(host: &Host, sections: &str) {
    host.configure(sections);
    let state = host.expand("[node]\nstate_dir = \"$D/state\"\nadmin_socket = \"$D/admin.sock\"\n");
    host.write("picored.toml", &host.read("picored.toml").replace("[node]\n", &state));
}

/// The exit code and the standard error of `picored check`, with `$D` for the host's directory.
fn check(host: &Host, flags: &[&str]) -> (i32, String) {
    let output = command(&["check", "--config"]).arg(host.path("picored.toml")).args(flags).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap().replace(&host.expand("$D"), "$D"))
}

fn file(name: &str, path: &str) -> String {
    format!("[file.{name}]\npath = \"$D/{path}\"\nlines = [\"{{word}}\"]\n")
}

#[test]
fn all_refused_paths_and_programs_are_listed_and_only_strict_fails() {
    let host = Host::new("");
    configure(&host, &file("a", "etc/a"));
    assert_eq!(check(&host, &["--strict"]), (0, String::new()));

    symlink("a", host.path("etc/link")).unwrap();
    host.mkdir("shared");
    host.chmod("shared", 0o777);
    host.write("etc/hosts", "# END picored c\n");
    for (name, text, mode) in
        [("plain", "#!/bin/sh\n", 0o644), ("dos", "#!/bin/sh\r\n", 0o755), ("orphan", "#!/no/shell\n", 0o755)]
    {
        host.write(name, text);
        host.chmod(name, mode);
    }
    let sections = [
        file("a", "etc/link") + "check = [\"$D/absent\"]\nreload = [\"$D/plain\"]\n",
        file("b", "shared/b"),
        file("c", "etc/hosts") + "block = true\n",
        file("d", "etc/d") + "group = \"no-such-group\"\n",
        "[action.dos]\ncommand = [\"$D/dos\"]\n[action.orphan]\ncommand = [\"$D/orphan\"]\n".to_owned(),
    ];
    configure(&host, &sections.concat());
    let expected = [
        "file a: $D/etc/link is a symlink",
        "file a: cannot run $D/absent: $D/absent does not exist",
        "`chmod +x $D/plain`",
        "file b: other users can write to $D/shared",
        "file c: $D/etc/hosts: the markers are damaged",
        "file d: /etc/group has no group no-such-group",
        "action dos: cannot run $D/dos: it has CRLF line ends",
        "action orphan: cannot run $D/orphan: its interpreter does not exist: install /no/shell",
    ];
    let (code, said) = check(&host, &[]);
    assert_eq!((code, said.lines().count()), (0, expected.len()), "{said}");
    assert!(
        said.lines().zip(expected).all(|(line, part)| line.starts_with("warning: ") && line.contains(part)),
        "{said}"
    );
    let (code, strict) = check(&host, &["--strict"]);
    assert!(code == 1 && strict.starts_with(&said), "{strict}");
    assert_eq!(host.listing(), ["hosts", "link"]);
}

#[test]
fn files_are_inspected_with_the_rights_of_the_user_that_writes_them() {
    if !is_root() {
        return;
    }
    let host = Host::new("");
    configure(&host, &file("a", "etc/a"));
    host.mkdir("state");
    host.chmod("state", 0o700);
    chown(host.path("state"), Some(SERVICE_ID), None).unwrap();
    // The daemon's user must be able to reach the program.
    let copy = Command::new("cp").arg(env!("CARGO_BIN_EXE_picored")).arg(host.path("picored")).status();
    assert!(copy.unwrap().success());
    let strict = |socket: &str| {
        let mut check = Command::new(host.path("picored"));
        check.args(["check", "--strict", "--config"]).arg(host.path("picored.toml"));
        let output = check.env("PICORED_APPLY_SOCKET", host.expand(socket)).output().unwrap();
        (output.status.success(), String::from_utf8(output.stderr).unwrap())
    };
    let (is_ok, said) = strict("");
    assert!(!is_ok && said.contains("and the file to user id 1,"), "{said}");
    assert_eq!(strict("$D/apply.sock"), (true, String::new()));

    host.mkdir("picored.d");
    host.write("picored.d/more.toml", "");
    for name in ["picored.toml", "picored.d/more.toml"] {
        host.chmod(name, 0o664);
    }
    let (is_ok, said) = strict("$D/apply.sock");
    assert!(!is_ok && said.matches("cannot trust the config: other users can write").count() == 2, "{said}");
}

#[test]
fn all_template_lines_without_a_shape_are_listed_once() {
    let host = Host::new("");
    let shapes = r#"[file.a]
        path = "$D/etc/a"
        lines = ["server {endpoint};", "color blue", "key {base64} at {ip}"]
        "#;
    configure(&host, &format!("{shapes}{TEMPLATE}tags = [\"*\"]\nvalues = [\"color\"]\ntemplate_file = \"$D/a.j2\""));
    let good = "\u{feff}color {{ value('color') }}\r\n{% for e in endpoints('api') %}\r\nserver {{ e }};\r\n\
                key {{ e.tags.key }} at {{ e.tags['vpn-ip'] }}\r\n{% endfor %}\r\n";
    host.write("a.j2", good);
    assert_eq!(check(&host, &[]), (0, String::new()));

    let bad = "# managed\n{% for m in members %}\n  zone {{ m.tags.zone }}\n{% endfor %}\n";
    host.write("a.j2", &format!("{good}{bad}"));
    let (code, said) = check(&host, &[]);
    assert!(code == 0 && said.contains("match no shape of the file a"), "{said}");
    assert_eq!(said.lines().skip(1).collect::<Vec<_>>(), ["  \"# managed\"", "  \"  zone …\""]);

    host.write("a.j2", "{% for app in apps %}\nupstream {{ app }}\n{% endfor %}\n");
    assert!(check(&host, &[]).1.ends_with("\n  \"upstream …\"\n"));
}

#[test]
fn template_file_is_needed_by_check_but_not_by_the_privileged_part() {
    let host = Host::new("");
    configure(&host, &format!("{}{TEMPLATE}template_file = \"$D/a.j2\"", file("a", "etc/a")));
    let (code, said) = check(&host, &[]);
    assert!(code == 1 && said.contains("`template_file` of handler t: cannot read the template $D/a.j2"), "{said}");
    assert_eq!(host.ok(&super::put("a", "x")), true);
    fs::write(host.path("a.j2"), "x".repeat(8193)).unwrap();
    assert!(check(&host, &[]).1.contains("$D/a.j2: it is larger than 8 KiB"));
}

#[test]
fn join_script_copies_the_template_file() {
    let host = Host::new("");
    configure(&host, &format!("{}{TEMPLATE}template_file = \"$D/a.j2\"", file("a", "etc/a")));
    host.write("a.j2", "x");
    let mut join = command(&["join-script", "127.0.0.2", "--name", "web2", "--config"]);
    let output = join.arg(host.path("picored.toml")).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("/a.j2"), "{output:?}");
}

#[test]
fn value_without_a_directory_gets_a_note_that_strict_accepts() {
    let host = Host::new("");
    for (keys, is_noted) in [
        ("arguments = ['{value}']", true),
        ("arguments = [['all', '--file={value}']]", true),
        ("arguments = ['{value}']\ndirectory = '$D/etc'", false),
        ("arguments = ['/srv/{value}', '{word}']", false),
    ] {
        configure(&host, &format!("[action.a]\ncommand = ['/bin/cat']\n{keys}\n"));
        let said = crate::cli::said(&["check", "--strict", "--config", &host.expand("$D/picored.toml")]);
        assert_eq!(said.contains("note: action a runs in /"), is_noted, "{keys}: {said}");
    }
}

#[test]
fn missing_directory_and_unusable_secret_are_warnings() {
    let host = Host::new("");
    host.write("token", "short");
    configure(
        &host,
        "[action.a]\ncommand = ['/bin/cat']\ndirectory = '$D/none'\n\
         [action.b]\ncommand = ['/bin/cat']\nenv = { T = { secret = 't' } }\n[secrets]\nt = { file = '$D/token' }\n",
    );
    let (_, warnings) = check(&host, &[]);
    assert!(warnings.contains("action a: cannot use `directory`: $D/none does not exist"), "{warnings}");
    assert!(warnings.contains("action b: the secret t in $D/token cannot be used"), "{warnings}");
}
