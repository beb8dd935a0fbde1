//! `[file.NAME]` and `[action.NAME]`: what handlers may change on this machine.
//!
//! A handler knows only the names. The path, the shape of the content and the commands are the operator's.
//! `permissions::shape` checks a handler's text against them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use crate::permissions::policy::Cidr;
use crate::permissions::shape::Shape;
use crate::types::name::SecretName;

/// The maximum number of managed files on one node.
pub const MAX_FILES: usize = 32;
/// The maximum number of actions on one node.
pub const MAX_ACTIONS: usize = 32;

/// `[file.NAME]`: a file, or a block in one, that handlers may write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManagedFile {
    /// An absolute path without `..`.
    pub path: PathBuf,
    /// The text that it may have.
    pub content: Content,
    /// The ranges that every address in a placeholder must be in. Empty: any.
    pub addresses: Vec<Cidr>,
    /// Whether the text may be empty.
    pub allow_empty: bool,
    /// If only a marked block of the file is managed: the comment prefix of the marker lines.
    pub block: Option<String>,
    /// The service's user, if it may control the directory. The file is then written and checked as this user.
    pub user: Option<String>,
    /// The user that owns the file, if it is set.
    pub owner: Option<String>,
    /// The file's group, if it is set.
    pub group: Option<String>,
    /// The permission bits, at most `0o777`, if they are set.
    pub mode: Option<u32>,
    /// The command that must accept the new file.
    pub check: Option<Command>,
    /// The command that makes the service use the new file.
    pub reload: Option<Command>,
    /// The longest time that each of the two commands may take.
    pub timeout: Duration,
}

/// The text that a managed file may have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// Each line that is not empty has one of these shapes.
    Lines(Vec<Shape>),
    /// Any text without a zero byte.
    AnyText,
}

/// `[action.NAME]`: a command that handlers may run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Action {
    /// The fixed start of the command line.
    pub command: Command,
    /// The allowed shapes of each argument that the handler appends.
    pub arguments: Vec<Vec<Shape>>,
    /// The ranges that every address in a placeholder must be in. Empty: any.
    pub addresses: Vec<Cidr>,
    /// The user that runs it, if it is set.
    pub user: Option<String>,
    /// Its working directory instead of `/`: an absolute path without `..`.
    pub directory: Option<PathBuf>,
    /// Variables that are added to its environment.
    pub env: BTreeMap<String, String>,
    /// Further variables, whose values are secrets in files.
    pub secret_env: BTreeMap<String, SecretName>,
    /// The longest time that it may take.
    pub timeout: Duration,
    /// Whether it runs only in this server's turn.
    pub is_rolling: bool,
    /// Whether the handlers that may run it may also read its standard output.
    pub shares_output: bool,
}

/// A command that is run without a shell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The absolute path of the program.
    pub program: PathBuf,
    /// Its arguments, without zero bytes.
    pub arguments: Vec<String>,
}
