//! A second site that is added to the config, fails, and is removed again while its alert is open.
//!
//! The alert must stay open while a server has the failing part. The usual judge then demands that it ends.

use picored_core::config::{App, Handler, Pattern};
use picored_core::node::{Reconfiguration, Settings};
use picored_sim::node_name;

use super::events::{Event, Life, MINUTE};
use super::layout::Layout;

/// The name of its application and of its DNS handler.
const SHOP: &str = "shop";

/// How the operator applies the config without that site.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    Reload,
    Restart,
    /// All daemons restart at once, but the last one returns late and with its old config.
    Straggler,
}

pub(super) fn add_shop(settings: &mut Settings) {
    settings.apps.push(App { name: SHOP.parse().unwrap(), ..settings.apps[0].clone() });

    let mut handler =
        Handler { name: SHOP.parse().unwrap(), apps: vec![Pattern::new(SHOP)], ..settings.handlers[0].clone() };
    handler.config.insert("record".into(), "shop.example.org".into());
    settings.handlers.push(handler);
}

impl Life {
    pub(super) fn draw_method(&mut self) -> Method {
        // A fleet would forget the straggler.
        let count = if self.site.layout == Layout::Fleet { 2 } else { 3 };
        [Method::Reload, Method::Restart, Method::Straggler][self.draw(0..count) as usize]
    }

    pub(super) fn retire(&mut self, event: Event, method: Method) {
        self.await_repairs();
        let servers = self.site.servers.clone();
        let (&last, others) = servers.split_last().unwrap();
        self.site.with_shop.clone_from(&servers);
        for machine in &servers {
            self.reload(*machine);
        }
        self.site.run(MINUTE);

        let incident = if event == Event::RetiredZone {
            self.site.simulation.handlers.failing.insert(SHOP.parse().unwrap());
            "dns".to_owned()
        } else {
            self.site.simulation.checks.failing.insert((last, SHOP.parse().unwrap()));
            format!("server/{}", node_name(last))
        };
        self.site.shop_trouble = Some(incident.clone());
        self.site.run(12 * MINUTE);

        self.remove_shop(others, last, method);
        if !self.site.pager.has_alert(&incident) {
            self.site.fail(&format!("false all-clear: {incident}"));
        }
        if method == Method::Straggler {
            self.site.start(last);
            self.wait(20..40);
        }

        self.site.with_shop.clear();
        self.site.shop_trouble = None;
        self.apply(last, method);
        self.site.simulation.handlers.failing.clear();
        self.site.simulation.checks.failing.clear();
    }

    /// Removes the site from all servers but the last.
    fn remove_shop(&mut self, others: &[usize], last: usize, method: Method) {
        self.site.with_shop = vec![last];
        if method == Method::Straggler {
            self.site.servers.iter().for_each(|machine| self.site.simulation.kill(*machine));
            others.iter().for_each(|machine| self.site.start(*machine));
        } else {
            others.iter().for_each(|machine| self.apply(*machine, method));
        }
        self.site.run(2 * MINUTE);
    }

    fn apply(&mut self, machine: usize, method: Method) {
        match method {
            Method::Reload => self.reload(machine),
            Method::Restart | Method::Straggler => self.restart(machine),
        }
    }

    fn reload(&mut self, machine: usize) {
        let Settings { apps, handlers, .. } = self.site.settings(machine);
        let config = Reconfiguration { apps, handlers, ..self.site.simulation.running_config(machine) };
        self.site.simulation.reconfigure(machine, config).unwrap();
        self.wait(2..20);
    }
}
