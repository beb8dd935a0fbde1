//! A file with its owner and mode, and the replacement of several files.
//!
//! All new files are written under other names first, and then renamed in one go. So a full disk changes nothing, and only a
//! crash between two renames leaves old and new files side by side.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use picored_core::types::digest::Digest;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::drafts;
use crate::handler::MAX_COMPONENT_BYTES;
use crate::sys::xattrs::Xattrs;
use crate::sys::{accounts, replace, small_file};

/// The owner, group and mode of each directory.
pub(super) type Directories = BTreeMap<PathBuf, Access>;

/// The owner, group and mode of a file or a directory. Users and groups go by name, because their numbers differ between servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Access {
    pub(super) mode: u32,
    pub(super) owner: Option<String>,
    pub(super) group: Option<String>,
}

impl Access {
    /// For a file that all users may read.
    pub(super) const PUBLIC: Self = Self { mode: 0o644, owner: None, group: None };

    pub(super) fn of(found: &Metadata) -> io::Result<Self> {
        let owner = accounts::users()?.into_iter().find(|user| user.uid == found.uid());
        let group = accounts::groups()?.into_iter().find(|group| group.gid == found.gid());
        Ok(Self { mode: found.mode() & 0o777, owner: owner.map(|it| it.name), group: group.map(|it| it.name) })
    }

    /// A name that this server lacks leaves the owner or the group as it is. In a container, a group may have only a number.
    fn apply(&self, file: &File) -> io::Result<()> {
        let owner = accounts::users()?.into_iter().find(|user| Some(&user.name) == self.owner.as_ref());
        let group = accounts::groups()?.into_iter().find(|group| Some(&group.name) == self.group.as_ref());
        let gid = group.map(|it| it.gid).or_else(|| self.group.as_ref()?.parse().ok());
        fchown(file, owner.map(|it| it.uid), gid)?;
        file.set_permissions(Permissions::from_mode(self.mode & 0o777))
    }
}

/// A regular file.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Content {
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    pub(super) bytes: Vec<u8>,
    pub(super) access: Access,
}

fn to_base64<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&STANDARD.encode(bytes))
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    STANDARD.decode(String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}

impl Content {
    /// `None` if there is no such file.
    pub(super) fn read(path: &Path) -> anyhow::Result<Option<Self>> {
        let unreadable = || format!("cannot read {}", path.display());
        let found = match fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            found => found.with_context(unreadable)?,
        };
        ensure!(found.is_file(), "{} is not a regular file", path.display());

        let file = File::open(path).with_context(unreadable)?;
        let bytes = small_file::read_limited(file, MAX_COMPONENT_BYTES as usize).with_context(unreadable)?;
        Ok(Some(Self { bytes, access: Access::of(&found)? }))
    }

    pub(super) fn digest(&self) -> Digest {
        Digest::of(&self.bytes)
    }

    pub(super) fn text(&self) -> Option<&str> {
        small_file::decode(&self.bytes).ok()
    }

    pub(super) fn is_script(&self) -> bool {
        self.text().is_some_and(|text| text.starts_with("#!"))
    }
}

/// One file's step from its old content to its new one. `None` is a file that does not exist.
#[derive(Clone)]
pub(super) struct Change {
    pub(super) path: PathBuf,
    pub(super) old: Option<Content>,
    pub(super) new: Option<Content>,
}

/// The changes that undo `changes`.
pub(super) fn reversed(changes: &[Change]) -> Vec<Change> {
    let undo = |change: &Change| Change { path: change.path.clone(), old: change.new.clone(), new: change.old.clone() };
    changes.iter().rev().map(undo).collect()
}

/// Makes the `changes` in their order. A missing directory is created as `directories` describes it.
pub(super) fn write(changes: &[Change], directories: &Directories) -> anyhow::Result<()> {
    let unwritable = |path: &Path| format!("cannot write {}", path.display());

    let mut drafts = Vec::new();
    for Change { path, new, .. } in changes {
        let draft = new.as_ref().map(|new| {
            create_directories_of(path, directories)?;
            replace::draft(path, drafts::PREFIX, 0o600, |file| fill(file, path, new))
        });
        drafts.push((path, draft.transpose().with_context(|| unwritable(path))?));
    }

    for (path, draft) in drafts {
        let done = match draft {
            Some(draft) => draft.persist(path).map(drop).map_err(io::Error::from),
            None if path.exists() => fs::remove_file(path),
            None => Ok(()),
        };
        done.with_context(|| unwritable(path))?;
    }

    for Change { path, .. } in changes {
        File::open(path.with_file_name(".")).and_then(|folder| folder.sync_all()).with_context(|| unwritable(path))?;
    }
    Ok(())
}

/// A file that exists keeps its ACL and its SELinux label.
fn fill(draft: &mut File, path: &Path, new: &Content) -> io::Result<()> {
    match File::open(path) {
        Ok(old) => replace::copy_access(&old, draft)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Xattrs::default().apply(draft)?,
        Err(error) => return Err(error),
    }
    new.access.apply(draft)?;
    draft.write_all(&new.bytes)
}

/// A secret may be protected by its directory alone, so a new directory is as closed as it is on the source.
pub(super) fn create_directories_of(path: &Path, directories: &Directories) -> io::Result<()> {
    let missing: Vec<_> = path.ancestors().skip(1).take_while(|folder| !folder.exists()).collect();
    for folder in missing.into_iter().rev() {
        DirBuilder::new().mode(0o700).create(folder)?;
        let usual = Access { mode: 0o755, ..Access::PUBLIC };
        directories.get(folder).unwrap_or(&usual).apply(&File::open(folder)?)?;
    }
    Ok(())
}
