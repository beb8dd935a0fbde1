//! The documented alert rules, tested with `promtool test rules`.
