//! Handlers that write files and run actions on real nodes.
