//! Warns about managed files that are dangerous or shared. `apply::inspect` looks at their paths and programs.

use picored_core::config::{Config, Content};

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
    }
    warnings
}
