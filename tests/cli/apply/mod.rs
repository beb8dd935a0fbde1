//! `picored apply`: managed files and actions.
