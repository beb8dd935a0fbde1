//! Tags and ports: they spread after a reload, and a handler sees only the tags that it is granted.

use picored_core::config::Pattern;
use picored_core::types::event::EventKind;
use picored_core::types::tag::Tags;

use crate::net::{Net, node_name, www};
use crate::reload::as_started;

pub(crate) fn tags(list: &[(&str, &str)]) -> Tags {
    list.iter().map(|(key, text)| (key.parse().unwrap(), text.parse().unwrap())).collect()
}

#[test]
fn reload_spreads_tags_and_port_and_handlers_see_the_granted_tags() {
    let mut net = Net::settled(1, 3);
    let mut new = as_started(&mut net, 2);
    new.tags = tags(&[("zone", "fra"), ("rack", "7")]);
    (new.apps[0].tags, new.apps[0].port) = (tags(&[("weight", "5"), ("owner", "shop")]), Some(8080));
    net.reconfigure(2, new.clone()).unwrap();
    net.run(2000);
    let member = net.node(0).status().members.remove(2);
    assert_eq!((&member.tags, &member.apps[0].tags), (&new.tags, &new.apps[0].tags));
    assert_eq!((member.apps[0].port, member.apps[0].state.as_str()), (Some(8080), "up"));

    let mut snapshot_with = |granted: &[&str]| {
        let mut config = as_started(&mut net, 0);
        config.handlers[0].tags = granted.iter().map(|pattern| Pattern::new(pattern)).collect();
        let (name, now) = (config.handlers[0].name.clone(), net.now());
        net.reconfigure(0, config).unwrap();
        net.node_mut(0).dry_run(now, &name, EventKind::Reconcile, None).unwrap().1
    };
    let (without, with) = (snapshot_with(&[]), snapshot_with(&["zone", "w*"]));
    assert!(without.members[2].tags.is_empty() && without.app_tags.is_empty());
    assert_eq!(with.members[2].tags, tags(&[("zone", "fra")]));
    assert_eq!(with.app_tags, [((www(), node_name(2)), tags(&[("weight", "5")]))].into());
    assert_eq!(with.apps[&www()].endpoints[2].port, 8080);
    assert_ne!(with.revision, without.revision);
}

#[test]
fn changed_tag_reconciles_only_the_handlers_that_may_see_it() {
    let mut net = Net::new(1);
    net.settle_with(3, |_, settings| settings.handlers[0].tags = vec![Pattern::new("zone")]);
    for (key, runs) in [("rack", 0), ("zone", 1)] {
        let mut new = net.running_config(2);
        new.tags = tags(&[(key, "a")]);
        net.reconfigure(2, new).unwrap();
        net.run(3000);
        assert_eq!(net.runs().len(), runs, "{key}");
    }
}
