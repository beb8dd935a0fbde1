//! The demo in a real pseudo-terminal, which `script` provides: narrow, resized while it runs, or dumb.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use picored_testkit::paths;
use picored_testkit::process::{Process, isolate};

/// What the demo writes to a terminal until its third step has ended. The terminal has 80 columns during the first step,
/// and 40 from the second on.
fn output(term: &str) -> [String; 2] {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new("script");
    command.args(["-qfc", r#"stty cols 80 rows 24; tty; exec "$PICORED" demo"#, "/dev/null"]);
    command.env("PICORED", paths::picored()).env("SHELL", "/bin/sh").env("TERM", term).env("TMPDIR", folder.path());
    isolate(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
    let mut script = Process::new(command.spawn().expect("apt-get install bsdutils"));
    let mut lines = BufReader::new(script.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
    let terminal = lines.next().unwrap();
    let mut until = |word: &str| {
        let mut text = String::new();
        while !text.contains(" ok ") || !text.rsplit(" ok ").next().unwrap().contains(word) {
            text += &(lines.next().unwrap_or_else(|| panic!("no {word} in {text}")) + "\n");
        }
        text
    };
    let wide = until("started");
    assert!(Command::new("stty").args(["-F", &terminal, "cols", "40"]).status().unwrap().success());
    // The second step may have ended before the resize.
    until("demo.example");
    [wide, until("left DNS")]
}

/// The longest part of a line, without escape codes.
fn width(text: &str) -> usize {
    let mut parts = text.split('\x1b');
    let first = parts.next().unwrap().to_owned();
    let plain = parts.fold(first, |all, it| all + it.split_once(char::is_alphabetic).unwrap().1);
    plain.split(['\r', '\n']).map(|line| line.chars().count()).max().unwrap()
}

#[test]
fn all_lines_fit_the_terminal_and_a_dumb_one_gets_no_progress() {
    for (term, is_live) in [("xterm", true), ("dumb", false)] {
        let [wide, narrow] = output(term);
        assert!((41..=80).contains(&width(&wide)) && width(&narrow) <= 40, "{wide:?}\n{narrow:?}");
        let all = wide + &narrow;
        assert_eq!([all.contains('\x1b'), all.contains('\r'), all.contains(" .. ")], [is_live; 3], "{all:?}");
    }
}
