//! The start of the script, which logs in to both servers and becomes root there.
//!
//! The functions for that are taken from the script of the push, so that both scripts work on the same servers.

const PUSH: &str = include_str!("../../../examples/recipes/push.sh");
const START: &str = "# Start of the logins. The script of `picored join-script` has this part too.\n";
const END: &str = "# End of the logins.\n";

/// Defines `on_old` and `on_new`, which run their argument as root at the logins `from` and `to`. Both are shell words.
pub(super) fn text(from: &str, to: &str) -> String {
    let (_, rest) = PUSH.split_once(START).expect("the push marks the start of its logins");
    let (functions, _) = rest.split_once(END).expect("the push marks the end of its logins");

    format!(
        r#"from={from} to={to}

{functions}
on_old() {{ as_root 1 "$from" "$1"; }}
on_new() {{ as_root 2 "$to" "$1"; }}

prepare_logins
log_in 1 "$from" || fail "nothing was copied, because $from is unreachable"
log_in 2 "$to" || fail "nothing was copied, because $to is unreachable"
"#
    )
}
