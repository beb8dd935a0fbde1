//! Value types that every other module uses: names, time, events, and what handlers and operators see.

pub mod address;
pub mod certificate;
pub mod digest;
pub mod dns_report;
pub mod drill;
pub mod dry_run;
pub mod event;
pub mod failure;
pub mod instance;
pub mod lookup;
pub mod maintenance;
pub mod name;
pub mod proven;
pub mod redact;
pub mod rejection;
pub mod role;
pub mod rollout;
pub mod site_names;
pub mod snapshot;
pub mod status;
pub mod tag;
pub mod text;
pub mod time;
pub mod uptime;
pub mod value_status;
pub mod visit;
