//! The site that the scenarios about turns share, and short ways to ask about it.

use std::time::Duration;

use picored_core::config::{Handler, RunOn, Source};
use picored_core::node::Settings;
use picored_core::types::name::ValueKey;
use picored_core::types::status::{TurnPhase, TurnStatus};
use picored_core::types::value_status::ResultState;
use picored_sim::{Command, Template};

use crate::net::{Net, chat, node_name};

pub(crate) fn release() -> ValueKey {
    "release".parse().unwrap()
}

/// A website with a notifier and a rolling deploy, before its first machine.
pub(crate) fn site(seed: u64, change: impl FnOnce(&mut Template)) -> Net {
    let mut net = Net::new(seed);
    net.configure(|template| {
        let deploy = Handler {
            name: "deploy".parse().unwrap(),
            source: Source::Builtin("on-change".into()),
            run_on: RunOn::Every,
            actions: vec!["deploy".parse().unwrap()],
            values: vec![release()],
            ..chat().without_grants()
        };
        template.turns.rolling.extend(deploy.actions.clone());
        template.handlers.extend([chat(), deploy]);
        (template.turns.healthy_for, template.turns.drain.wait) =
            (Duration::from_secs(10), Some(Duration::from_secs(5)));
        change(template);
    });
    net
}

/// A site with `count` servers. `change` adjusts each server.
pub(crate) fn start(mut net: Net, count: usize, change: impl Fn(usize, &mut Settings)) -> Net {
    (0..count).for_each(|machine| net.start_with(machine, |settings| change(machine, settings)));
    net.run(40_000);
    net.trace.lines.clear();
    net.handlers.chat.clear();
    net
}

pub(crate) fn settled(seed: u64, count: usize) -> Net {
    start(site(seed, |_| {}), count, |_, _| {})
}

/// Three servers that run `v1`.
pub(crate) fn deployed(seed: u64) -> Net {
    let mut net = settled(seed, 3);
    net.deploy("v1");
    net.finish("v1", 3);
    net
}

impl Net {
    pub(crate) fn deploy(&mut self, text: &str) {
        let machine = (0..self.len()).find(|machine| self.goes_on(*machine)).unwrap();
        self.set_value(machine, &release(), text.parse().ok()).unwrap();
    }

    pub(crate) fn deploy_bad(&mut self, text: &str) {
        self.turns.bad_releases.insert(text.parse().unwrap());
        self.deploy(text);
    }

    /// The machines on which this release or command has started, in order.
    pub(crate) fn reached(&self, job: &str) -> Vec<usize> {
        self.turns.started.iter().filter(|(_, started)| started == job).map(|(machine, _)| *machine).collect()
    }

    pub(crate) fn turns_on(&self, machine: usize) -> Vec<TurnStatus> {
        self.node(machine).status().turns
    }

    /// The phase of the turn of `holder`, as `machine` shows it.
    pub(crate) fn phase(&self, machine: usize, holder: usize) -> Option<TurnPhase> {
        self.turns_on(machine).iter().find(|turn| turn.node == node_name(holder).as_str()).map(|turn| turn.phase)
    }

    /// The phase in the node state of `machine`. Unlike its status, this is cheap to ask for.
    pub(crate) fn own_phase(&self, machine: usize) -> Option<TurnPhase> {
        Some(self.node(machine).node_state(&node_name(machine))?.turn?.phase)
    }

    #[track_caller]
    pub(crate) fn await_phase(&mut self, machine: usize, phase: TurnPhase) {
        self.run_until(phase.as_str(), 200_000, |net| net.own_phase(machine) == Some(phase));
    }

    /// Waits until `job` has started `count` times and no turn is left, and asserts that no rule was broken.
    #[track_caller]
    pub(crate) fn finish(&mut self, job: &str, count: usize) {
        let is_idle = |net: &Self| (0..net.len()).all(|it| !net.is_running(it) || net.turns_on(it).is_empty());
        let end = self.ms() + 900_000;
        while self.reached(job).len() < count || !is_idle(self) {
            assert!(self.ms() < end, "{job} has reached {:?}", self.reached(job));
            self.run(1000);
        }
        self.run(2000);
        assert_eq!(self.reached(job).len(), count);
        self.assert_no_mistakes();
    }

    #[track_caller]
    pub(crate) fn assert_no_mistakes(&self) {
        let report = self.report();
        assert_eq!((self.violations(), report.wrong_removals(), report.empty_records), (&[][..], 0, 0));
    }

    /// Asserts that a command on `machine` still waits after a minute, and says this. Returns its caller.
    #[track_caller]
    pub(crate) fn assert_waits(&mut self, machine: usize, text: &str) -> usize {
        let caller = self.run_in_turn(machine, Command::Restart);
        self.run(60_000);
        let state = &self.turns.callers[caller];
        assert_eq!((state.started, state.shown.as_str()), (None, text));
        caller
    }

    pub(crate) fn exit(&self, caller: usize) -> Option<Result<(), &str>> {
        self.turns.callers[caller].exit.as_ref().map(|exit| exit.as_ref().copied().map_err(String::as_str))
    }

    pub(crate) fn chat(&self) -> Vec<&str> {
        self.handlers.chat.iter().map(|message| message.text.as_str()).collect()
    }

    /// What `picored set --wait` shows on `machine` for each server.
    pub(crate) fn results(&mut self, machine: usize) -> Vec<ResultState> {
        let ask = |net: &mut Self| net.with_node(machine, |node, now| node.value_results(now, &release())).unwrap();
        ask(self);
        self.run(250);
        ask(self).results.into_iter().map(|it| it.result.state).collect()
    }
}
