//! `picored drill` with two real daemons, a real handler and a name server: its findings, its safeguards and its signals.

mod lab;
mod verdict;

use std::fs;
use std::process::Stdio;

use picored::demo::zone::{Edit, NewSet};
use picored_core::types::status::DrillResult;
use picored_testkit::wait::found;
use rustix::process::{Pid, Signal, kill_process_group};

use self::lab::{CACHED, HEALTH, Lab, address, last_drill, until_idle};
use super::record::RECORD;

#[tokio::test]
async fn good_site_passes_and_the_result_outlasts_a_restart() {
    let lab = Lab::new().await;
    let nodes = lab.start(HEALTH, ["", ""]).await;
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Untested, false));

    lab.drill(&nodes[0], &[], "partial").await;
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Partial, false));
    lab.assert_restored(&nodes).await;

    let [stop, start] = lab.commands();
    let lines = lab.drill(&nodes[0], &[&stop, &start], "passed").await;
    assert!(lines.contains("DNS answers 127.0.0.2 for www.example.org") && lines.contains("status 502"), "{lines}");
    assert!(lines.contains("Visitors who stay connected") && lines.contains("such as its database"), "{lines}");
    assert!(!lines.contains("renewal") && !lines.contains("second-site"), "{lines}");
    lab.assert_restored(&nodes).await;

    let [web1, web2] = nodes;
    web1.signal(Signal::TERM);
    web1.end().await;
    let nodes = [lab.site.start(&lab.setup(1, HEALTH, "")), web2];
    until_idle(&nodes).await;
    let (_, status, _) = nodes[0].told(&["status"]).await;
    assert!(status.contains("\n  drill of web1: passed at ") && !status.contains("; not tested"), "{status}");
    assert_eq!(last_drill(&nodes[1]).await, (DrillResult::Untested, false));
}

#[tokio::test]
async fn blind_check_is_a_warning_until_the_check_changes() {
    let lab = Lab::new().await;
    let nodes = lab.start(CACHED, ["", ""]).await;

    let [stop, start] = lab.commands();
    let lines = lab.drill(&nodes[0], &[&stop, &start], "failed").await;
    assert!(lines.contains("the check of www still passes"), "{lines}");
    lab.assert_restored(&nodes).await;

    let lines = lab.drill(&nodes[0], &[], "partial").await;
    assert!(lines.contains("Not tested:\n- the failure of an earlier drill of www"), "{lines}");
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Failed, true));
    lab.assert_restored(&nodes).await;

    // The cache hides the death of web2 from its check, but not from the drill. That refusal leaves the warning in place.
    fs::write(lab.dead(2), "").unwrap();
    let lines = lab.drill(&nodes[0], &[], "refused").await;
    assert!(lines.contains("at 127.0.0.2 gives status 502"), "{lines}");
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Failed, true));

    lab.site.write(&lab.setup(1, HEALTH, ""));
    assert_eq!(nodes[0].reload(&[]).await.0, Some(0));
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Outdated, false));
    assert_eq!(last_drill(&nodes[1]).await, (DrillResult::Untested, true));
}

/// Sends `signal` to the drill's process group while the stop command runs, as a terminal does. Nothing reads its output.
async fn interrupt(signal: Signal) {
    let lab = Lab::new().await;
    let nodes = lab.start(HEALTH, ["", ""]).await;
    let (signalled, survived) = (lab.site.path("signalled"), lab.site.path("survived"));
    let [stop, start] = lab.commands();
    let stop = format!("{stop}; until [ -e {signalled:?} ]; do sleep 0.05; done; echo >&2; touch {survived:?}");

    let mut command = nodes[0].command(&["drill", &lab.config_flag(&nodes[0]).await, &stop, &start]);
    let mut child = command.process_group(0).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    lab.site.until("the application stops", found(async || lab.dead(1).exists().then_some(()))).await;
    assert_eq!(lab.record(), [address(2)].into());

    drop((child.stdout.take(), child.stderr.take()));
    kill_process_group(Pid::from_raw(child.id().unwrap().cast_signed()).unwrap(), signal).unwrap();
    fs::write(signalled, "").unwrap();

    assert_eq!(lab.site.until("the drill ends", child.wait()).await.unwrap().code(), Some(1));
    assert!(survived.exists(), "the signal has reached the stop command");
    lab.assert_restored(&nodes).await;
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Untested, false));
}

#[tokio::test]
async fn ctrl_c_restores_the_site() {
    interrupt(Signal::INT).await;
}

#[tokio::test]
async fn lost_terminal_restores_the_site() {
    interrupt(Signal::HUP).await;
}

#[tokio::test]
async fn failed_commands_leave_no_turn_while_the_application_runs() {
    let lab = Lab::new().await;
    let nodes = lab.start(HEALTH, ["", ""]).await;

    let lines = lab.drill(&nodes[0], &["--stop=echo no such unit >&2; false", "--start=false"], "failed").await;
    assert!(lines.contains("the stop command failed (exit status: 1): no such unit"), "{lines}");
    lab.assert_restored(&nodes).await;

    let [stop, start] = lab.commands();
    lab.drill(&nodes[0], &[&stop, &start], "passed").await;
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Passed, false));
}

#[tokio::test]
async fn server_that_depends_on_this_one_fails_the_drill() {
    let lab = Lab::new().await;
    let nodes = [lab.setup(1, HEALTH, ""), lab.setup(2, CACHED, "")].map(|it| lab.site.start(&it));
    until_idle(&nodes).await;

    let [stop, start] = lab.commands().map(|flag| format!("{flag} {:?}", lab.dead(2)));
    let lines = lab.drill(&nodes[0], &[&stop, &start], "failed").await;
    assert!(lines.contains("at 127.0.0.2 has stopped working"), "{lines}");
    lab.assert_restored(&nodes).await;
}

#[tokio::test]
async fn application_that_does_not_start_stays_out_and_no_drill_repairs_its_turn() {
    let lab = Lab::new().await;
    let nodes = lab.start(CACHED, ["", ""]).await;
    let config = lab.site.path("web1.toml");
    let impatient = fs::read_to_string(&config).unwrap().replace("[turns]", "[turns]\nrecover_within = '2s'");
    fs::write(config, impatient).unwrap();

    // The check passes, so only the drill's own visit can keep web1 out.
    let stop = format!("{}; false", lab.commands()[0]);
    let lines = lab.drill(&nodes[0], &[&stop, "--start=true"], "failed").await;
    assert!(lines.contains("web1 stays out of DNS"), "{lines}");

    let lines = lab.drill(&nodes[0], &[], "refused").await;
    assert!(lines.contains("the turn of web1 has failed"), "{lines}");
    assert_eq!(lab.record(), [address(2)].into());
}

#[tokio::test]
async fn visitors_move_to_a_backup_only_with_consent() {
    let lab = Lab::new().await;
    let [primary, backup] = &lab.start(HEALTH, ["", "priority = 2"]).await;

    let lines = lab.drill(primary, &[], "refused").await;
    assert!(lines.contains("Drill web2 first"), "{lines}");
    assert_eq!(last_drill(primary).await, (DrillResult::Refused, false));

    lab.drill(primary, &["--yes"], "partial").await;
    assert_eq!(lab.record(), [address(1)].into());

    let lines = lab.drill(backup, &[], "partial").await;
    assert!(lines.contains("web2 is on standby again"), "{lines}");
}

#[tokio::test]
async fn redirect_to_a_name_that_is_fixed_on_this_server_is_refused() {
    let lab = Lab::new().await;
    let [web1, web2] = &lab.start(HEALTH, ["", ""]).await;
    lab.point("shop.example.org", address(1));
    lab.redirect_to("http://shop.example.org/");

    let lines = lab.drill(web1, &[], "refused").await;
    assert!(lines.contains("visitors also need shop.example.org"), "{lines}");

    let lines = lab.drill(web2, &[], "partial").await;
    assert!(lines.contains("the site to which www redirects"), "{lines}");
}

#[tokio::test]
async fn welcome_page_proves_nothing_about_the_other_server() {
    let lab = Lab::new().await;
    for title in ["title1", "title2"] {
        fs::write(lab.site.path(title), "Welcome to nginx!").unwrap();
    }
    let nodes = [lab.setup(1, HEALTH, ""), lab.setup(2, CACHED, "")].map(|it| lab.site.start(&it));
    until_idle(&nodes).await;

    let lines = lab.drill(&nodes[1], &[], "refused").await;
    assert!(lines.contains("the web server's welcome page"), "{lines}");

    fs::write(lab.dead(2), "").unwrap();
    let lines = lab.drill(&nodes[0], &[], "refused").await;
    assert!(lines.contains("/health at 127.0.0.2 gives status 502"), "{lines}");
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Failed, true));

    // The check of web2 has missed that failure, so repairing the site is not enough.
    fs::remove_file(lab.dead(2)).unwrap();
    lab.drill(&nodes[0], &[], "partial").await;
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Failed, true));
}

#[tokio::test]
async fn check_that_fails_a_moment_later_is_not_called_blind() {
    let lab = Lab::new().await;
    let nodes = lab.start(HEALTH, ["", ""]).await;
    let config = lab.site.path("web2.toml");
    let slow = fs::read_to_string(&config).unwrap().replace("fall = 1", "fall = 10\nretry_interval = '1s'");
    fs::write(config, slow.replace("\"100ms\"", "'1s'")).unwrap();
    assert_eq!(nodes[1].reload(&[]).await.0, Some(0));
    until_idle(&nodes).await;

    fs::write(lab.dead(2), "").unwrap();
    let lines = lab.drill(&nodes[0], &[], "refused").await;
    assert!(lines.contains("gives status 502") && !lines.contains("no check has noticed"), "{lines}");
    assert_eq!(last_drill(&nodes[1]).await, (DrillResult::Untested, false));
}

#[tokio::test]
async fn single_mode_is_only_looked_at_and_a_foreign_address_is_refused() {
    let lab = Lab::new().await;
    let [web1, _web2] = &lab.start(HEALTH, ["mode = 'single'"; 2]).await;

    let lines = lab.drill(web1, &["--stop=false", "--start=false"], "partial").await;
    assert!(lines.contains("the drill only looks") && !lines.contains("remove"), "{lines}");

    let set = NewSet { ttl: 1, records: vec![("::1".into(), false)] };
    lab.zone.apply(&[Edit { name: RECORD.into(), kind: "AAAA".into(), set: Some(set) }]).unwrap();
    let lines = lab.drill(web1, &[], "refused").await;
    assert!(lines.contains("are sent to ::1, which no failover removes"), "{lines}");
}
