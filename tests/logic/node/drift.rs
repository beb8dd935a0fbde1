//! The warning `drift`: every server names the one that a change has missed, and intended differences cause no alarm.

use picored_core::types::status::{ProblemKind, ProblemStatus};
use picored_sim::{Files, run_with_problems};

use crate::incidents::Change;
use crate::net::Net;

const NONE: [&str; 0] = [];
const OLD_TOKEN: &str = "web3 still has the secret token that web1 and web2 have replaced";
const OLD_CHECK: &str = "web3 lacks a change of the shared config that web1 and web2 have, in [[app]] www";
const SHOP: &str = "[[app]]\nname = \"shop\"\ncheck = { ttl = \"1m\" }\n";
const OWN_TOKEN: &str = "secrets.token.file = \"/etc/picored/local/token\"\n";

fn new_token(files: &mut Files) {
    files.token = "a new token that is long enough".into();
}

fn new_check(files: &mut Files) {
    files.shared = files.shared.replace("fall = 3", "fall = 4");
}

/// Three servers with a chat, whose files were written by `install`.
fn site_with(change: Change, install: impl Fn(usize, &mut Files)) -> Net {
    let mut net = Net::with_chat(1, change);
    for machine in 0..3 {
        apply(&mut net, [machine], |files| install(machine, files));
    }
    net.run(5000);
    net
}

fn site() -> Net {
    site_with(|_, _| {}, |_, _| {})
}

/// Edits the files of the `machines`, and reloads them.
fn apply(net: &mut Net, machines: impl IntoIterator<Item = usize>, edit: impl Fn(&mut Files)) {
    for machine in machines {
        net.edit_files(machine, &edit);
        net.reload_files(machine);
    }
}

fn problems(net: &Net, machine: usize) -> Vec<ProblemStatus> {
    net.node(machine).status().problems.into_iter().filter(|it| it.kind == ProblemKind::Drift).collect()
}

/// The warnings after `seconds`. All running servers must show the same.
#[track_caller]
fn shown(net: &mut Net, seconds: u64) -> Vec<String> {
    net.run(seconds * 1000);
    let texts = |machine| Vec::from_iter(problems(net, machine).into_iter().map(|it| it.text));
    let mut views: Vec<_> = (0..net.len()).filter(|machine| net.goes_on(*machine)).map(texts).collect();
    views.dedup();
    assert_eq!(views.len(), 1, "{views:?}");
    views.remove(0)
}

/// The messages to the chat in the next `seconds`.
fn heard(net: &mut Net, seconds: u64) -> Vec<String> {
    run_with_problems(net, seconds, &[]);
    net.messages(0)
}

#[test]
fn forgotten_token_is_named_after_two_minutes_and_until_it_is_pushed() {
    let mut net = site();
    (0..2).for_each(|machine| net.edit_files(machine, new_token));
    assert_eq!(shown(&mut net, 115), NONE);
    assert_eq!(shown(&mut net, 10), [OLD_TOKEN]);
    assert!(problems(&net, 1)[0].remedy.contains("`sh picored-push web1 web3`"));

    net.edit_files(2, new_token);
    assert_eq!(shown(&mut net, 3), NONE);
}

#[test]
fn chat_hears_once_after_ten_minutes_and_gets_the_all_clear() {
    let mut net = site();
    apply(&mut net, [0, 1], new_check);
    assert_eq!(heard(&mut net, 595), NONE);
    let messages = heard(&mut net, 80);
    assert!(matches!(&messages[..], [it] if it.starts_with("Warning from web3: the shared config")), "{messages:?}");
    assert_eq!(heard(&mut net, 900), NONE);

    apply(&mut net, [2], new_check);
    assert_eq!(heard(&mut net, 700), ["All clear: no server has the warning `drift` any more."]);
}

#[test]
fn slow_push_sends_nothing_to_the_chat() {
    let mut net = site();
    net.edit_files(0, new_check);
    net.edit_files(0, new_token);
    for machine in [1, 2, 0] {
        assert_eq!(heard(&mut net, 150), NONE);
        apply(&mut net, [machine], new_token);
        apply(&mut net, [machine], new_check);
    }
    assert_eq!(heard(&mut net, 900), NONE);
    assert_eq!(shown(&mut net, 0), NONE);
}

#[test]
fn one_changed_server_leaves_the_majority_behind() {
    let mut net = site();
    apply(&mut net, [2], |files| files.shared += "[turns]\nhealthy_for = \"5s\"\n");
    let lacks = |server| format!("{server} lacks a change of the shared config that web3 has, in [turns]");
    assert_eq!(shown(&mut net, 130), [lacks("web1"), lacks("web2")]);

    apply(&mut net, [2], |files| *files = Files::default());
    assert_eq!(shown(&mut net, 3), NONE);
}

#[test]
fn edit_without_a_reload_is_named_whether_or_not_the_others_have_it() {
    for others in [vec![], vec![0, 1]] {
        let mut net = site();
        apply(&mut net, others, new_check);
        net.edit_files(2, new_check);
        assert_eq!(shown(&mut net, 130), ["the config of web3 was edited, but not reloaded"]);

        apply(&mut net, 0..3, new_check);
        assert_eq!(shown(&mut net, 3), NONE);
    }
}

#[test]
fn server_that_was_off_is_named_when_it_returns_and_after_a_power_cut() {
    let mut net = site();
    net.kill(2);
    net.run(20_000);
    apply(&mut net, [0, 1], new_check);
    assert_eq!(shown(&mut net, 300), NONE, "nobody can push to a server that is off");

    (0..2).for_each(|machine| net.kill(machine));
    (0..2).for_each(|machine| net.start(machine));
    net.run(100_000);
    net.start(2);
    assert_eq!(shown(&mut net, 160), [OLD_CHECK]);
}

#[test]
fn declaring_the_difference_ends_the_warning() {
    let keep_old_check: fn(&mut Files) = |files| {
        files.shared = files.shared.replace("fall = 3\n", "");
        files.local = "[[app]]\nname = \"www\"\nfall = 3".into();
    };
    let move_new_site: fn(&mut Files) = |files| {
        files.shared = files.shared.replace(SHOP, "");
        files.local = SHOP.into();
    };
    let move_token: fn(&mut Files) =
        |files| files.shared = files.shared.replace("picored/token", "picored/local/token");
    let add_site: fn(&mut Files) = |files| files.shared += SHOP;

    for (edit, declaring, declare) in [
        (new_check as fn(&mut Files), vec![2], keep_old_check),
        (add_site, vec![0, 1], move_new_site),
        (new_token, vec![2], move_token),
        (new_token, vec![2], |files| files.local = OWN_TOKEN.into()),
    ] {
        let mut net = site();
        apply(&mut net, [0, 1], edit);
        net.run(130_000);
        assert_eq!(problems(&net, 0).len(), 1);

        apply(&mut net, declaring, declare);
        assert_eq!(shown(&mut net, 3), NONE);
        assert_eq!(shown(&mut net, 200), NONE);

        apply(&mut net, [0, 1], |files| files.shared = files.shared.replace("expect = 3", "expect = 4"));
        assert_eq!(shown(&mut net, 130), [OLD_CHECK.replace("[[app]] www", "[cluster]")], "the rest is still compared");
    }
}

#[test]
fn differences_that_were_always_there_cause_no_alarm() {
    let mut net = site_with(
        |_, _| {},
        |machine, files| {
            files.token += &machine.to_string();
            files.shared = files.shared.replace("fall = 3", &format!("fall = {}", machine + 5));
            files.shared += if machine == 0 { SHOP } else { "" };
        },
    );
    assert_eq!(shown(&mut net, 200), NONE);

    apply(&mut net, [0], |files| {
        new_token(files);
        files.shared = files.shared.replace("fall = 5", "fall = 9") + "[turns]\nhealthy_for = \"5s\"\n";
    });
    assert_eq!(shown(&mut net, 200), NONE);
    assert_eq!(heard(&mut net, 700), NONE);
}

#[test]
fn server_without_a_common_application_shares_only_secrets_but_shows_all() {
    let tiebreaker: Change = |machine, settings| settings.apps.retain(|_| machine != 2);
    let backend: Change = |machine, settings| {
        settings.apps.iter_mut().filter(|_| machine == 2).for_each(|app| app.name = "api".parse().unwrap());
    };
    for layout in [tiebreaker, backend] {
        let mut net = site_with(layout, |_, _| {});
        apply(&mut net, [0], new_check);
        assert_eq!(shown(&mut net, 130), ["web2 lacks a change of the shared config that web1 has, in [[app]] www"]);

        apply(&mut net, [1], new_check);
        assert_eq!(shown(&mut net, 130), NONE);
        apply(&mut net, [0, 1], new_token);
        assert_eq!(shown(&mut net, 130), [OLD_TOKEN]);
    }
}

#[test]
fn server_of_an_older_release_is_ignored_until_it_has_been_equal() {
    let mut net = Net::with_chat(1, |_, _| {});
    apply(&mut net, [0, 1], |_| {});
    net.run(5000);
    apply(&mut net, [0, 1], new_check);
    assert_eq!(shown(&mut net, 200), NONE);

    apply(&mut net, [2], |_| {});
    assert_eq!(shown(&mut net, 200), NONE);
}

#[test]
fn server_that_has_left_is_named_only_if_it_returns() {
    let mut net = site();
    apply(&mut net, [0, 1], new_check);
    assert_eq!(shown(&mut net, 130), [OLD_CHECK]);

    net.leave(2);
    assert_eq!(shown(&mut net, 150), NONE);
    net.start(2);
    assert_eq!(shown(&mut net, 160), [OLD_CHECK]);
}

#[test]
fn server_that_has_lost_its_disk_learns_the_warning_from_the_others() {
    let mut net = site();
    apply(&mut net, [0, 1], new_check);
    net.kill(2);
    net.lose_disk(2);
    net.start_with_chat(2, |_, _| {});
    net.run(160_000);
    let [problem] = &problems(&net, 2)[..] else { panic!("{:?}", problems(&net, 2)) };
    assert_eq!(problem.text, "web3 lacks a change of the shared config or of a secret");
    assert_eq!(problem.remedy, "Run `picored status` on web1 for details.");

    apply(&mut net, [2], new_check);
    assert_eq!(shown(&mut net, 3), NONE);
}

#[test]
fn unchanged_files_are_not_gossiped_or_persisted_again() {
    let mut net = site();
    net.run(60_000);
    net.disk_mut(0).agreements.clear();
    let sequence = |net: &Net| net.node(0).node_state(&"web1".parse().unwrap()).unwrap().sequence;
    let before = sequence(&net);

    net.reload_files(0);
    net.run(120_000);
    assert_eq!((sequence(&net), net.disk(0).agreements.len()), (before, 0));
}
