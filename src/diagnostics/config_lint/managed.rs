//! Warns about managed files and actions that are dangerous or cannot work.

use std::path::Path;

use picored_core::config::{Command, Config, Content};

pub(super) fn warnings(config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, file) in &config.files {
        if file.content == Content::AnyText {
            warnings.push(format!(
                "file {name} has `any_text`, which can amount to root: a handler, or whoever controls the daemon, can \
                 write any directive into {}. List the allowed shapes in `lines` unless you trust both that far",
                file.path.display()
            ));
        }
        let writers = config.handlers.iter().filter(|handler| handler.files.contains(name));
        if let [first, second, ..] = writers.map(|handler| &handler.name).collect::<Vec<_>>()[..] {
            warnings.push(format!(
                "the handlers {first} and {second} both write the file {name}, and each replaces the other's text: give \
                 each its own [file.NAME], with block = true if they share a path"
            ));
        }
        if let Some(directory) = file.path.parent().filter(|directory| is_missing(directory)) {
            warnings.push(format!("file {name}: the directory {} does not exist: create it", directory.display()));
        }
        let commands = [("check", &file.check), ("reload", &file.reload)];
        let missing = commands.into_iter().filter_map(|(key, command)| missing_program(key, command.as_ref()?));
        warnings.extend(missing.map(|warning| format!("file {name}: {warning}")));
    }
    for (name, action) in &config.actions {
        warnings.extend(missing_program("command", &action.command).map(|warning| format!("action {name}: {warning}")));
    }
    warnings
}

fn missing_program(key: &str, command: &Command) -> Option<String> {
    let program = command.program.to_string_lossy();
    let remedy = match program.contains(' ') {
        true => "write each argument as its own entry of the list",
        false => "install it, or correct the path",
    };
    is_missing(&command.program).then(|| format!("the program \"{program}\" in `{key}` does not exist: {remedy}"))
}

/// A path that this user may not look at is not missing: the privileged part may see it.
fn is_missing(path: &Path) -> bool {
    path.try_exists().is_ok_and(|exists| !exists)
}
