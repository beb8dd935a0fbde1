//! Whole clusters simulated in seconds: what picored promises about its membership, under every kind of network
//! trouble.
//!
//! A failing test prints what happened, and the command that replays its seed. `PICORED_SEEDS` sets how many
//! seeds each test tries, and `PICORED_HOURS` how many node-hours the long tests simulate for each seed. With
//! `PICORED_TRACE=1` a failure prints all that the nodes reported too.

// Only builds with debug assertions let tests look inside a node.
#![cfg(debug_assertions)]
#![allow(clippy::unwrap_used, reason = "clippy knows tests, not the functions that they share")]

mod accuracy;
mod alerts;
mod confirmations;
mod controls;
mod dns_watch;
mod drift;
mod drills;
mod events;
mod files;
mod firewalls;
mod fleet;
mod governor;
mod growth;
mod healing;
mod health;
mod hearsay;
mod invariants;
mod jobs;
mod known;
mod largest;
mod leader;
mod life;
mod membership;
mod mixed;
#[expect(dead_code, unused_imports, reason = "the scenarios of the first tier use the rest")]
#[path = "../logic/node/net.rs"]
mod net;
mod newcomer;
mod oracle;
mod outage;
mod pair;
mod primary;
mod protection;
mod reboots;
mod refusing;
mod releases;
mod replacements;
mod restart;
mod rollbacks;
mod runners;
mod scale;
#[path = "../logic/seeds.rs"]
mod seeds;
mod setting;
mod standby;
mod strangers;
mod takeover;
mod troubles;
mod turns;
mod two;
mod uptime;
mod uptime_in_splits;
mod uptime_of_two;
mod visitors;
mod world;
mod writers;
