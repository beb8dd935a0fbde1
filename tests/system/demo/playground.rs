//! Follows the suggestions of `picored demo --keep`. `end_to_end` calls this with a demo that it runs anyway.

use std::fs;
use std::process::Command;

use super::end_to_end::{Demo, until};

/// The suggested command that contains `words`.
fn suggestion(demo: &Demo, words: &str) -> String {
    let text = demo.stderr();
    let line = text.lines().find(|line| line.starts_with("  ") && line.contains(words));
    line.unwrap_or_else(|| panic!("no {words} in {text}")).to_owned()
}

fn shell(command: &str) -> String {
    let output = Command::new("sh").args(["-c", command]).env("EDITOR", "printf %s").output().unwrap();
    assert!(output.status.success(), "{command}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Waits until the demo has printed all of `news` after `action`.
fn expect_after<T>(demo: &Demo, action: impl FnOnce() -> T, news: &[&str]) {
    let known = demo.stderr().len();
    action();
    for text in news {
        until(text, || demo.stderr()[known..].contains(text));
    }
}

pub(super) fn try_everything(demo: &Demo) {
    until("the suggestions are printed", || demo.stderr().contains("/alert.js\n"));
    for words in ["dig @127.0.0.1 -p ", "kill -9 ", " run --config "] {
        suggestion(demo, words);
    }

    let ask = |verb: &str| shell(&suggestion(demo, " status ").replace(" status ", &format!(" {verb} --json ")));
    let handlers: Vec<serde_json::Value> = serde_json::from_str(&ask("handler list")).unwrap();
    assert_eq!(Vec::from_iter(handlers.iter().map(|it| it["name"].as_str().unwrap())), ["dns", "alert"]);
    let dead = ask("deliveries --dead");
    assert!(!dead.contains("deploy") && handlers[1]["dead"] == 0, "a step left a dead letter: {dead}");

    let path = shell(&suggestion(demo, "EDITOR"));
    let edited = fs::read_to_string(&path).unwrap().replace("Hello", "Ahoy\\x1b");
    expect_after(demo, || fs::write(&path, "export default (").unwrap(), &["alert keeps its version", "SyntaxError"]);
    expect_after(demo, || fs::write(&path, edited).unwrap(), &["alert now runs version", "chat  Ahoy"]);
    assert!(!demo.stderr().contains('\x1b'), "a script must not control the terminal");

    let [stop, resume] = ["kill -STOP", "kill -CONT"].map(|words| suggestion(demo, words));
    expect_after(demo, || shell(&stop), &["app-down on web1", "DNS   127.0.0.12 127.0.0.13"]);
    expect_after(demo, || shell(&resume), &["app-up on web1", "DNS   127.0.0.11 127.0.0.12 127.0.0.13"]);

    shell(&suggestion(demo, " drill "));
}
