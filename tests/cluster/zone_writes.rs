//! Several handlers that write to one zone.
