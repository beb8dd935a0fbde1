//! Names the files whose text `handler publish` is about to push, because an interpreter's `args` can name a key file as
//! easily as a script.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use anyhow::ensure;
use picored_core::types::text::printable;

use super::cluster::confirm;
use super::describe;
use crate::cli::common::output;

/// The part of a Python project that picored has written.
const PRELUDE: &str = "prelude.py";
const SCRIPT_EXTENSIONS: [&str; 7] = ["py", "js", "mjs", "rb", "lua", "php", "pl"];

/// The files whose text is among the `args` of `program`, as far as the description beside it names them.
pub(super) fn described_files(program: &Path, args: &[String]) -> Vec<PathBuf> {
    // The program may have been packed elsewhere.
    let mut files = describe::named_files(&program.with_file_name("description.json")).unwrap_or_default();
    files.retain(|file| std::fs::read_to_string(file).is_ok_and(|text| args.contains(&text)));
    files
}

/// Names `handler` and the `files` in it. If they are more than a script, a user at a terminal must agree.
pub(super) fn review(handler: &Path, files: &[PathBuf], has_agreed: bool) -> anyhow::Result<()> {
    output::note(&format!("publishing {}\n", printable(&handler.to_string_lossy())));
    for file in files {
        output::note(&format!("  with the text of {}\n", printable(&file.to_string_lossy())));
    }
    if has_agreed || is_only_script(files) || !io::stdin().is_terminal() {
        return Ok(());
    }

    let is_confirmed = confirm("Everybody who can pull the handler can read these files. Push them?")?;
    ensure!(is_confirmed, "nothing was pushed: take private files out of `args`");
    Ok(())
}

fn is_only_script(files: &[PathBuf]) -> bool {
    let own: Vec<_> = files.iter().filter(|file| !file.ends_with(PRELUDE)).collect();
    match own[..] {
        [] => true,
        [file] => file.extension().is_some_and(|extension| SCRIPT_EXTENSIONS.iter().any(|known| extension == *known)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_script_and_the_prelude_need_no_question() {
        for (names, expected) in [
            ("", true),
            ("a/prelude.py a/handler.py", true),
            ("dns.py live.key", false),
            ("dns.py secrets.py", false),
            ("live.key", false),
        ] {
            let files: Vec<_> = names.split_whitespace().map(PathBuf::from).collect();
            assert_eq!(is_only_script(&files), expected, "{names}");
        }
    }
}
