//! Tests of what the state directory persists and how it handles damage.

use std::net::SocketAddr;

use super::*;
use picored_core::node::MAX_REMEMBERED;
use picored_core::protocol::restart::RestartNote;
use picored_core::types::name::NodeName;
use picored_core::types::time::Wall;

/// Returns a path for a state directory, and the guard of its temporary parent.
pub(super) fn place() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("lib/picored");
    (dir, path)
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().mode() & 0o7777
}

#[tokio::test]
async fn members_are_remembered_and_a_damaged_list_is_forgotten() {
    let (_dir, path) = place();
    let state = StateDir::open(&path).unwrap();
    assert_eq!(state.remembered(), []);
    let place = |name: &str, address: &str| (NodeName::new(name).unwrap(), address.parse::<SocketAddr>().unwrap());
    let long = |i| place(&format!("{i:x<63}"), &format!("[{}ffff]:{i}", "ffff:".repeat(7)));
    let many: Vec<_> = (65_000..65_000 + MAX_REMEMBERED).map(long).collect();
    let few = [place("web1", "192.0.2.1:7946"), place("web2", "[2001:db8::1]:7946")];
    for members in [&many[..], &few, &[]] {
        state.remember(members);
        state.written().await;
        assert_eq!(state.remembered(), members);
    }
    // A truncated port would parse as a different port.
    fs::write(path.join("members"), b"web1 192.0.2.1:7946\nweb2 192.0.2.2:79").unwrap();
    assert_eq!(state.remembered(), []);
    fs::write(path.join("members"), b"web1 192.0.2.1:7946\nno address\n").unwrap();
    assert_eq!(state.remembered(), []);
}

#[test]
fn interrupted_write_is_harmless() {
    let (_dir, path) = place();
    let first = StateDir::open(&path).unwrap().next_generation(50);
    fs::write(path.join("generation.new"), "1").unwrap();
    fs::set_permissions(path.join("generation.new"), PermissionsExt::from_mode(0o666)).unwrap();
    fs::write(path.join("uploads/upload-0"), "half").unwrap();
    assert!(StateDir::open(&path).unwrap().next_generation(50) > first);
    assert_eq!(mode(&path.join("generation")), 0o600);
    assert_eq!(fs::read_dir(path.join("uploads")).unwrap().count(), 0);
}

#[test]
fn second_daemon_is_refused_by_name() {
    let (_dir, path) = place();
    let first = StateDir::open(&path).unwrap();
    let error = StateDir::open(&path).unwrap_err();
    assert!(matches!(error, StateError::InUse { pid: Some(pid), .. } if pid == std::process::id()), "{error}");
    assert!(error.to_string().contains(&format!("process {}", std::process::id())), "{error}");
    drop(first);
    StateDir::open(&path).unwrap();
}

#[test]
fn node_key_is_made_once_and_kept_private() {
    let (_dir, path) = place();
    let state = StateDir::open(&path).unwrap();
    let key = state.node_key();
    assert_ne!(key, [0; 32]);
    assert_eq!(mode(&path.join("node.key")), 0o600);
    assert!(!path.join("node.key").starts_with(state.cache_dir()));
    drop(state);
    assert_eq!(StateDir::open(&path).unwrap().node_key(), key);
}

#[test]
fn directory_is_private() {
    let (_dir, path) = place();
    let state = StateDir::open(&path).unwrap();
    assert_eq!((mode(&path), mode(state.cache_dir())), (0o700, 0o700));
    drop(state);

    fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).unwrap();
    drop(StateDir::open(&path).unwrap());
    assert_eq!(mode(&path), 0o700, "one that others may read is closed to them");

    for writable in [0o720, 0o702] {
        fs::set_permissions(&path, PermissionsExt::from_mode(writable)).unwrap();
        let error = StateDir::open(&path).unwrap_err();
        assert!(matches!(error, StateError::WritableByOthers { mode, .. } if mode == writable), "{error}");
        assert!(StateDir::check(&path).is_err());
    }
}

#[test]
fn check_modifies_nothing() {
    let (dir, path) = place();
    StateDir::check(&path).unwrap();
    assert!(!path.exists() && !path.parent().unwrap().exists());

    let file = dir.path().join("file");
    fs::write(&file, "").unwrap();
    for bad in [file.clone(), file.join("below")] {
        assert!(matches!(StateDir::check(&bad), Err(StateError::NotADirectory(_))), "{}", bad.display());
        assert!(StateDir::open(&bad).is_err());
    }

    let state = StateDir::open(&path).unwrap();
    StateDir::check(&path).unwrap();
    drop(state);
}

/// A directory with something in each file.
async fn filled(path: &Path) -> [u8; 32] {
    let state = StateDir::open(path).unwrap();
    state.next_generation(1_000);
    state.remember(&[(NodeName::new("web1").unwrap(), "192.0.2.1:7946".parse().unwrap())]);
    state.keep_maintenance(&[("www".parse().unwrap(), Default::default())]);
    state.keep_holds(&[("www".parse().unwrap(), None), ("web2".parse().unwrap(), None)]);
    state.persist_orders(&Default::default());
    state.write_json(&files::FORGOTTEN, &serde_json::json!({}));
    state.write_json(&files::FILE_INPUTS, &serde_json::json!({}));
    state.write_json(&files::INCIDENTS, &serde_json::json!([]));
    state.write_json(&files::FEEDS, &serde_json::json!([]));
    state.written().await;
    let (journal, _) = state.journal().unwrap();
    journal.write("a".into(), Some(b"owed".to_vec())).wait().await;
    fs::write(path.join("history"), "{}\n").unwrap();
    state.node_key()
}

fn damage_it(file: &Path, how: &str) {
    let whole = fs::read(file).unwrap();
    fs::remove_file(file).unwrap();
    match how {
        "missing" => {}
        "empty" => fs::write(file, "").unwrap(),
        "cut short" => fs::write(file, &whole[..whole.len() * 2 / 3]).unwrap(),
        "random" => fs::write(file, [0x9c, 0, b'\n', 0xff, 7, b'\n'].repeat(100)).unwrap(),
        "a folder" => fs::create_dir_all(file.join("with/something")).unwrap(),
        _ => {
            fs::write(file, &whole).unwrap();
            fs::set_permissions(file, PermissionsExt::from_mode(0o666)).unwrap();
        }
    }
}

#[tokio::test]
async fn no_damaged_file_keeps_a_daemon_from_starting() {
    let (_dir, whole) = place();
    let key = filled(&whole).await;
    for name in files::ALL.map(|file| file.name).into_iter().chain([inventory::FILE, "lock", "cache", "uploads"]) {
        for how in ["missing", "empty", "cut short", "random", "a folder", "open to others"] {
            let (_dir, path) = place();
            DirBuilder::new().recursive(true).mode(0o700).create(&path).unwrap();
            for file in fs::read_dir(&whole).unwrap().flatten().filter(|file| file.path().is_file()) {
                fs::copy(file.path(), path.join(file.file_name())).unwrap();
            }
            match whole.join(name).is_dir() {
                true => fs::write(path.join(name), "").unwrap(),
                false => damage_it(&path.join(name), how),
            }
            let state = StateDir::open(&path).unwrap_or_else(|error| panic!("{name} {how}: {error}"));
            state.next_generation(2_000);
            let owed = state.journal().unwrap().1.len();
            let found = (state.remembered().len(), state.maintenance().ends.len(), state.holds().ends.len(), owed);
            let is_whole = how == "open to others" || whole.join(name).is_dir();
            let expected = match name {
                _ if is_whole => (1, 1, 2, 1),
                "members" => (0, 1, 2, 1),
                "maintenance" => (1, 0, 2, 1),
                "holds" => (1, 1, 0, 1),
                "journal" | "node.key" => (1, 1, 2, 0),
                _ => (1, 1, 2, 1),
            };
            assert_eq!(found, expected, "{name} {how}");
            assert_eq!(state.node_key() == key, name != "node.key" || is_whole, "{name} {how}");
            // The directory is repaired and stays intact.
            drop(state);
            let state = StateDir::open(&path).unwrap();
            state.retain_components(&[]).unwrap();
            let left =
                files::ALL.iter().map(|file| file.name).find(|file| damage::unusable(&path.join(file)).is_some());
            assert_eq!(left, None, "{name} {how}");
        }
    }
}

#[tokio::test]
async fn each_file_names_its_loss_and_a_missing_optional_one_is_expected_only_once() {
    let (_dir, path) = place();
    drop(StateDir::open(&path).unwrap());
    let is_expected = |name: &str| Inventory::open(&path).0.has(name);
    assert!(!is_expected("file-inputs"), "a server without managed files has lost nothing");
    filled(&path).await;
    for name in fs::read_dir(&path).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap()) {
        assert!(!is_expected(&name) || files::ALL.iter().any(|file| file.name == name), "{name}");
    }
    fs::remove_file(path.join("file-inputs")).unwrap();
    assert!(is_expected("file-inputs"));
    drop(StateDir::open(&path).unwrap());
    assert!(!is_expected("file-inputs"));
}

#[test]
fn an_emptied_history_is_noticed_once() {
    let (_dir, path) = place();
    drop(StateDir::open(&path).unwrap());
    assert_eq!(lost(&path, HISTORY), None, "nothing has happened yet");
    fs::write(path.join(HISTORY), "").unwrap();
    assert_eq!(lost(&path, HISTORY), Some("it is empty"));
    drop(StateDir::open(&path).unwrap());
    assert_eq!(lost(&path, HISTORY), None);
}

#[tokio::test]
async fn a_file_that_lost_whole_lines_is_noticed_once() {
    let (_dir, path) = place();
    filled(&path).await;
    let holds = fs::read_to_string(path.join("holds")).unwrap();
    fs::write(path.join("holds"), holds.split_inclusive('\n').next().unwrap()).unwrap();
    let state = StateDir::open(&path).unwrap();
    let bytes = fs::read(path.join("holds")).unwrap();
    assert_eq!(state.writer.find("holds", &bytes), None, "it is not what was written");
    assert_eq!(state.holds().ends.len(), 1);
    assert_eq!(state.writer.find("holds", &bytes), Some(None));
}

#[tokio::test]
async fn directory_without_an_inventory_opens_intact() {
    let (_dir, path) = place();
    let key = filled(&path).await;
    for new in [inventory::FILE, "receipts", "claimed", "picored.lock"] {
        fs::remove_file(path.join(new)).unwrap();
    }
    let state = StateDir::open(&path).unwrap();
    assert_eq!((state.node_key(), state.journal().unwrap().1.len()), (key, 1));
    assert_eq!((state.remembered().len(), state.maintenance().ends.len(), state.holds().ends.len()), (1, 1, 2));
    let damaged =
        fs::read_dir(&path).unwrap().flatten().filter(|it| it.path().extension().is_some_and(|it| it == "damaged"));
    assert_eq!(damaged.count(), 0);
}

#[tokio::test]
async fn restart_note_is_returned_once_and_only_if_complete() {
    let (_dir, path) = place();
    let state = StateDir::open(&path).unwrap();
    let (node, lease) = (NodeName::new("web1").unwrap(), Default::default());
    let note =
        RestartNote { node, ended: Wall(1), lease, silent: Vec::new(), checks: Vec::new(), observed: Vec::new() };
    state.leave_note(note.clone()).await;
    let bytes = fs::read(path.join("restart")).unwrap();
    assert_eq!([state.take_note(), state.take_note()], [Some(note), None]);
    for length in 0..bytes.len() {
        fs::write(path.join("restart"), &bytes[..length]).unwrap();
        assert_eq!(state.take_note(), None);
        assert!(!path.join("restart").exists());
    }
}
