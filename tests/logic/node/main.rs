//! Scenarios for each feature of a node, on the simulator. The tests in `tests/storms` draw their faults instead.
//!
//! A failing test prints what happened, and the command that replays its seed.

// Only builds with debug assertions let tests look inside a node.
#![cfg(debug_assertions)]
#![allow(clippy::unwrap_used, reason = "clippy knows tests, not the functions that they share")]

mod accuracy;
mod addresses;
mod away;
mod basics;
mod beat;
mod certificates;
mod clock;
mod dns_reports;
mod drain;
mod drills;
mod election;
mod families;
mod fleet;
mod followers;
mod foreign;
mod govern;
mod hold;
mod hostile;
mod incidents;
mod instances;
mod intermittent;
mod keys;
mod local_faults;
mod lost_majority;
mod maintenance;
mod name_conflict;
mod net;
mod notify_after;
mod observe;
mod own_seed;
mod pair;
mod persist;
mod primary;
mod probation;
mod problems;
mod protection;
mod queues;
mod reachability;
mod reboots;
mod rebuilt;
mod receipts;
mod recheck;
mod refusals;
mod refused_name;
mod refusing;
mod rejoin;
mod reload;
mod remote_maintenance;
mod removed;
mod removed_config;
mod roles;
mod rollouts;
mod runner;
mod saved_pages;
#[path = "../seeds.rs"]
mod seeds;
mod served;
mod shared_failure;
mod signed_values;
mod signed_values_recovery;
mod single_scope;
mod split;
mod stand_in;
mod standby;
mod stopped_peer;
mod stream;
mod survivor;
mod tags;
mod trouble;
mod turns;
mod turns_commands;
mod turns_deploys;
mod turns_failures;
mod turns_health;
mod turns_sizes;
mod turns_standby;
mod turns_stuck;
mod turns_work;
mod unusable;
mod unwritten;
mod upgrade;
mod values;
mod verify;
mod visits;
mod warnings;
mod witness;
