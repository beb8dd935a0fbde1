//! The one definition of which parts of a config the servers share, and which are a server's own.
//!
//! The commands that copy a config leave a server's own parts alone, and the warning `drift` does not compare them. If the
//! two disagreed, a push could leave a warning behind that nothing ends. The shell's `own_files` adds the rules that need the
//! disk: it resolves the paths, and a symlink is a server's own too.

mod digests;
mod overrides;
mod references;

use std::path::{Component, Path};

pub(crate) use self::digests::title;
pub use self::digests::{Comparison, Section};
pub use self::overrides::{IgnoredEdit, Overrides, handler_sections};
pub use self::references::{named_only_by_own, with_paths};
use super::ConfigFile;

/// The drop-in for a server's own settings.
pub const LOCAL_DROP_IN: &str = "local.toml";
/// The drop-ins that are a server's own, whatever they set. The others follow from its firewall and its role.
const OWN_DROP_INS: [&str; 4] = [LOCAL_DROP_IN, "refuse.toml", "standby.toml", "standby-pages.toml"];
/// The directory for a server's own secrets and other files.
pub const LOCAL_DIRECTORY: &str = "/etc/picored/local";

/// Whether a drop-in is a server's own. The main file is always shared, although it may have [own keys](is_own_key).
pub fn is_own_drop_in(file: &ConfigFile) -> bool {
    is_own_by_name(file) || is_per_server(file)
}

/// Whether a drop-in is a server's own, whatever it sets.
pub fn is_own_by_name(file: &ConfigFile) -> bool {
    let name = Path::new(&file.name).file_name().unwrap_or_default();
    OWN_DROP_INS.iter().any(|own| name == *own)
}

/// Whether a drop-in has a value that two servers cannot share.
pub fn is_per_server(file: &ConfigFile) -> bool {
    file.keys().iter().any(|key| is_identity_key(key))
}

/// Whether the key sets a server's name or one of its addresses. Keys are paths, as [`ConfigFile::keys`] returns them.
pub fn is_identity_key(key: &[String]) -> bool {
    matches!(parts(key)[..], ["node", "name" | "bind" | "advertise"] | ["app", _, "publish"])
}

/// Whether each server keeps its own value of the key, even if a shared file sets it.
pub fn is_own_key(key: &[String]) -> bool {
    let is_kept = matches!(
        parts(key)[..],
        ["node", "state_dir" | "admin_socket" | "tags", ..]
            | ["cluster", "seeds"]
            | ["app", _, "priority" | "tags", ..]
    );
    is_kept || is_identity_key(key)
}

/// Whether the key's value may contain an address of the server. That address is the server's own, and the rest of the value
/// is shared.
pub fn is_address_key(key: &[String]) -> bool {
    matches!(parts(key)[..], ["app", _, "check", "http" | "grpc" | "tcp" | "exec"] | ["metrics" | "web", "listen"])
}

/// Whether a file that the config at `main` names is a server's own. It is under [`LOCAL_DIRECTORY`], or under `NAME/local`
/// beside a config `NAME.toml`.
pub fn is_own_path(main: &Path, path: &Path) -> bool {
    let is_below = path.starts_with(LOCAL_DIRECTORY) || path.starts_with(main.with_extension("").join("local"));
    is_below && path.components().all(|part| part != Component::ParentDir)
}

fn parts(key: &[String]) -> Vec<&str> {
    key.iter().map(String::as_str).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drop_in_is_own_by_its_name_or_by_an_address() {
        for (name, text, is_own) in [
            ("local.toml", "", true),
            ("refuse.toml", "", true),
            ("standby-pages.toml", "", true),
            ("local-2.toml", "node.name = \"web2\"", true),
            ("shop.toml", "[[app]]\nname = \"shop\"\npublish = [\"192.0.2.1\"]", true),
            ("shop.toml", "[[app]]\nname = \"shop\"\npriority = 2", false),
            ("seeds.toml", "cluster.seeds = []", false),
        ] {
            let file = ConfigFile { name: format!("/etc/picored.d/{name}"), text: text.into() };
            assert_eq!(is_own_drop_in(&file), is_own, "{name}: {text}");
        }
    }

    #[test]
    fn path_is_own_only_below_the_local_directory() {
        for (main, path, is_own) in [
            ("/etc/picored.toml", "/etc/picored/local/token", true),
            ("/etc/picored/picored.toml", "/etc/picored/local/dns/token", true),
            ("/srv/site.toml", "/srv/site/local/token", true),
            ("/etc/picored.toml", "/etc/picored/local-token", false),
            ("/etc/picored.toml", "/etc/picored/local/../token", false),
            ("/etc/picored.toml", "/usr/local/token", false),
        ] {
            assert_eq!(is_own_path(Path::new(main), Path::new(path)), is_own, "{path}");
        }
    }
}
