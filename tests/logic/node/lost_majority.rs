//! A server without a majority says so in the chat, once, and its advice works.

use picored_core::types::event::RunEnd;

use crate::net::{Net, chat, names, seeds, seeds_with_variants};

const LOST: &str = "web3 has no majority: it reaches 1 of 3 servers, but not web1 and web2. Unless the missing servers have a \
                    majority of their own, failover has stopped. At the last known update, www.example.org had web1, web2 \
                    and web3. Start them, or repair the network. If you know that they are switched off, as in a power \
                    cut, it is safe to run `picored forget web1 web2` on web3: they leave DNS, and join again by \
                    themselves when they start. Do not run it if they may only be out of reach.";

fn site(seed: u64, count: usize) -> Net {
    let mut net = Net::new(seed);
    net.configure(|template| template.handlers.push(chat()));
    net.settle(count);
    net
}

/// The messages about the majority in the next `seconds`.
fn messages(net: &mut Net, seconds: u64) -> Vec<String> {
    let is_one = |text: &String| text.contains("has no majority") || text.contains("majority again");
    net.messages(seconds).into_iter().filter(is_one).collect()
}

#[test]
fn survivor_sends_one_message_and_one_all_clear_across_its_restart() {
    for seed in seeds(2) {
        let mut net = site(seed, 3);
        (0..2).for_each(|machine| net.kill(machine));
        assert_eq!(net.messages(28), [""; 0]);
        assert_eq!(net.messages(17), [LOST]);
        assert_eq!(net.messages(200), [""; 0]);
        net.kill(2);
        net.start(2);
        assert_eq!(net.messages(100), [""; 0]);
        net.start(0);
        let clear = messages(&mut net, 100);
        assert!(
            matches!(&clear[..], [it] if it.starts_with("All clear: web3 is part of a majority again")),
            "{clear:?}"
        );
    }
}

#[test]
fn only_server_that_returns_from_a_power_cut_sends_it() {
    let mut net = site(1, 3);
    (0..3).for_each(|machine| net.kill(machine));
    net.start(2);
    assert_eq!(net.messages(60), [LOST]);
}

#[test]
fn message_waits_for_the_chat_and_is_dropped_when_it_is_no_longer_true() {
    for is_over in [false, true] {
        let mut net = site(1, 3);
        net.handlers.chat_end = Some(RunEnd::Retry("timed out".into()));
        net.isolate(2);
        net.run(1_500_000);
        if is_over {
            net.mend_all();
            net.run(60_000);
        }
        net.handlers.chat_end = None;
        assert_eq!(messages(&mut net, 400), Vec::from_iter((!is_over).then_some(LOST)));
    }
}

#[test]
fn split_of_a_large_cluster_sends_at_most_two_messages() {
    const COUNT: usize = 16;
    type Side = fn(usize) -> usize;
    let splits: [(Side, usize); 4] =
        [(|it| it / 11, 1), (|it| it % 2, 2), (|it| it, 2), (|it| usize::from(it == 7), 0)];
    for (side, expected) in splits {
        let mut net = site(1, COUNT);
        let pairs = (0..COUNT).flat_map(|a| (0..a).map(move |b| (a, b)));
        net.cut(pairs.filter(|(a, b)| side(*a) != side(*b)));
        // A server that is alone has to probe all others itself.
        let within = if (1..COUNT).all(|it| side(it) != side(0)) { 180 } else { 60 };
        let lost = [messages(&mut net, within), messages(&mut net, 120)];
        assert_eq!([lost[0].len(), lost[1].len()], [expected, 0], "{lost:#?}");
        net.mend_all();
        assert_eq!(messages(&mut net, 90).len(), expected);
    }
}

#[test]
fn broken_link_to_the_leader_is_no_lost_majority() {
    for other in 1..3 {
        let mut net = site(1, 3);
        net.kill(0);
        net.run(30_000);
        net.start(0);
        net.run(30_000);
        net.cut([(0, other)]);
        assert_eq!(messages(&mut net, 200), [""; 0]);
    }
}

#[test]
fn slow_first_setup_sends_nothing_even_if_a_server_fails() {
    let mut net = Net::new(1);
    for machine in 0..3 {
        net.start_with_chat(machine, |_, settings| settings.expect = 5);
        assert_eq!(net.messages(100), [""; 0]);
        if machine == 1 {
            net.kill(machine);
        }
    }
}

#[test]
fn servers_that_were_forgotten_in_a_power_cut_leave_dns_and_join_again_by_themselves() {
    for seed in seeds_with_variants(6, 6) {
        let (survivor, gap) = (seed as usize % 3, seed % 2 * 60_000);
        let off = [(survivor + 1) % 3, (survivor + 2) % 3];
        let mut net = Net::new(seed);
        net.configure(|template| template.handlers.push(chat()));
        net.settle_with(3, |_, settings| settings.expect = 3);

        off.into_iter().for_each(|machine| net.power_off(machine));
        net.run(60_000);
        assert_eq!(net.record(), names(0..3));

        off.into_iter().for_each(|machine| net.forget(survivor, machine).unwrap());
        net.run_until("they have left DNS", 20_000, |net| net.record() == names([survivor]));
        net.run(120_000);

        net.start_with(off[0], |settings| settings.expect = 3);
        net.run(gap);
        net.start_with(off[1], |settings| settings.expect = 3);
        for _ in 0..900 {
            net.run(100);
            assert!(net.record().contains(&names([survivor])[0]), "{}", net.trace());
        }
        assert_eq!(net.record(), names(0..3));

        net.power_off(survivor);
        net.run_until("they have their votes back", 30_000, |net| net.record().len() == 2);
    }
}
