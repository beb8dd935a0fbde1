//! An application that takes a backup server's priority together with its addresses.

use picored_core::config::Selection;

use crate::net::{Net, names};

const PRIMARY: (u8, Option<u8>) = (1, None);
const INHERITS: (u8, Option<u8>) = (1, Some(2));
/// A section that ranks this server for this application alone, or any backup server of 0.11.0.
const WRITTEN: (u8, Option<u8>) = (2, None);
/// What `join-script --backup` writes.
const REPEATED: (u8, Option<u8>) = (2, Some(2));

fn start(net: &mut Net, machine: usize, (priority, inherited_priority): (u8, Option<u8>)) {
    net.start_with(machine, |it| {
        it.apps[0].selection = Selection { priority, inherited_priority, ..Selection::default() }
    });
}

fn site(ranks: &[(u8, Option<u8>)]) -> Net {
    let mut net = Net::new(1);
    net.set_witness(true);
    for (machine, rank) in ranks.iter().enumerate() {
        start(&mut net, machine, *rank);
    }
    net.run(60_000);
    net
}

#[test]
fn it_applies_unless_the_operator_has_ranked_the_servers_for_the_application() {
    for (ranks, published) in [
        (&[PRIMARY, INHERITS][..], &[0][..]),
        (&[INHERITS, PRIMARY, INHERITS], &[1]),
        (&[PRIMARY, INHERITS, REPEATED], &[0]),
        (&[WRITTEN, INHERITS], &[1]),
        (&[WRITTEN, INHERITS, PRIMARY], &[1, 2]),
        (&[REPEATED, INHERITS], &[1]),
    ] {
        assert_eq!(site(ranks).record(), names(published.iter().copied()), "{ranks:?}");
    }
}

#[test]
fn the_backup_takes_over_and_its_restart_moves_no_visitors() {
    for (ranks, primary) in [([PRIMARY, INHERITS], 0), ([WRITTEN, INHERITS], 1)] {
        let mut net = site(&ranks);
        net.trace.lines.clear();
        net.stop_for_restart(1);
        start(&mut net, 1, ranks[1]);
        net.run(60_000);
        crate::survivor::assert_no_writes(&net);

        net.set_apps(primary, false);
        net.run_until("the backup is published", 30_000, |net| net.record() == names([1 - primary]));
    }
}
