//! Runs `picored handler` against a node whose handler is called `told`.

use std::path::Path;
use std::process::{Output, Stdio};

use crate::components::version;
use crate::node::Node;
use crate::paths;

/// Runs `picored handler ...` with this config.
pub async fn handler(config: &Path, arguments: &[&str]) -> Output {
    let mut command = tokio::process::Command::new(paths::picored());
    command.arg("handler").args(arguments).arg("--config").arg(config).stdin(Stdio::null()).kill_on_drop(true);
    command.output().await.unwrap()
}

/// The standard error of a command that must have exited with code 1.
pub fn refused(output: &Output) -> String {
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Waits until the handler is ready with this component.
pub async fn runs(node: &Node<'_>, component: &[u8]) {
    let version = version(component);
    node.shows_handler("told", "the version", |shown| {
        shown.state == "ready" && shown.version.as_ref() == Some(&version)
    })
    .await;
}
