//! Which files are a server's own, once symlinks are resolved. `config::shared` has the rules that need no disk.
//!
//! A push and the digests of `drift` both ask here, so that a push leaves alone exactly what `drift` does not compare.

use std::path::{Component, Path, PathBuf};

use picored_core::config::{ConfigFile, shared};

/// Whether a drop-in of the config at `main` is this server's own.
pub(crate) fn is_own_drop_in(main: &Path, file: &ConfigFile) -> bool {
    shared::is_own_drop_in(file) || is_own_path(main, Path::new(&file.name))
}

/// Whether a file of the config at `main` is this server's own by its place, whichever file names it.
pub(crate) fn is_own_path(main: &Path, path: &Path) -> bool {
    if shared::is_own_path(main, path) || path.is_symlink() {
        return true;
    }
    if path.is_relative() {
        return false;
    }

    // With `tokens` as a symlink to `local/tokens`, a push would otherwise write through it.
    let folder = main.with_extension("");
    if is_within(path, Path::new(shared::LOCAL_DIRECTORY)) || is_within(path, &folder.join("local")) {
        return true;
    }
    is_plain(path) && path.starts_with(&folder) && !is_within(path, &folder)
}

/// Whether `path` leads into `directory`, or to it. Neither needs to exist, but a broken symlink leads nowhere.
pub(crate) fn is_within(path: &Path, directory: &Path) -> bool {
    resolve(path).zip(resolve(directory)).is_some_and(|(path, directory)| path.starts_with(directory))
}

/// Whether `path` is absolute, and has no `..`.
pub(crate) fn is_plain(path: &Path) -> bool {
    path.is_absolute() && path.components().all(|part| part != Component::ParentDir)
}

/// `path` without symlinks, as far as it exists. `None` if one of them is broken.
pub(crate) fn resolve(path: &Path) -> Option<PathBuf> {
    for ancestor in path.ancestors() {
        if let Ok(real) = ancestor.canonicalize() {
            return Some(real.join(path.strip_prefix(ancestor).ok()?));
        }
        if ancestor.is_symlink() {
            return None;
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn linked_directory_is_own_unless_it_leads_to_a_shared_one() {
        let root = tempfile::tempdir().unwrap();
        for directory in ["real/local/tokens", "real/v2", "elsewhere"] {
            fs::create_dir_all(root.path().join(directory)).unwrap();
        }
        for (link, target) in [
            ("site", "real"),
            ("site/tokens", "local/tokens"),
            ("site/current", "v2"),
            ("site/outside", "../elsewhere"),
            ("site/broken", "nowhere"),
            ("site/link", "v2/token"),
        ] {
            symlink(target, root.path().join(link)).unwrap();
        }

        for (path, is_own) in [
            ("site/token", false),
            ("site/new/token", false),
            ("site/current/token", false),
            ("elsewhere/token", false),
            ("site/../elsewhere/token", false),
            ("site/link", true),
            ("site/tokens/token", true),
            ("site/tokens/new/token", true),
            ("site/v2/../local/token", true),
            ("real/local/token", true),
            ("site/outside/token", true),
            ("site/broken/token", true),
        ] {
            assert_eq!(is_own_path(&root.path().join("site.toml"), &root.path().join(path)), is_own, "{path}");
        }
    }
}
