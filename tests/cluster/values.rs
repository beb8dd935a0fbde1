//! Tags and cluster-wide values on real nodes.
