//! Part of the build script: turns the folders in `handlers-wasm/starters` into the constants that `mod.rs` includes.
//! The README there documents the format.
//!
//! Each key of a `language.toml` becomes the field of the same name, so the compiler rejects unknown keys and wrong
//! types. Files are packed into a few long strings: a table of them would need relocations, which cost every daemon
//! memory.

use std::fmt::Write as _;
use std::path::Path;
use std::{env, fs};

use toml::de::{DeTable, DeValue};

/// A symlink to `handlers-wasm/starters`, because Cargo packages nothing below another `Cargo.toml`.
const TEMPLATES: &str = "src/cli/handler/starters";
const METADATA: &str = "language.toml";

/// A file's path and content.
type File = (String, String);

/// Writes `languages.rs` to `OUT_DIR`.
pub(crate) fn generate() {
    let templates = Path::new(TEMPLATES);
    let common = files(&templates.join("common"), "", &[]);
    // Build output that a project's git ignores is not embedded either.
    let (_, gitignore) = common.iter().find(|(path, _)| path == ".gitignore").expect("common/ has a .gitignore");
    let ignored: Vec<&str> = gitignore.lines().filter_map(|line| line.strip_suffix('/')).collect();

    let names = entries(templates).into_iter().filter(|name| templates.join(name).join(METADATA).is_file());
    let mut languages: Vec<_> = names.map(|name| language(&name, &ignored)).collect();
    languages.sort();
    let languages: String = languages.into_iter().map(|(_, code)| code + ",\n").collect();
    let code = format!(
        "#[allow(clippy::needless_update, reason = \"a language may set every field\")]\n\
         const LANGUAGES: &[Language] = &[\n{languages}];\nconst COMMON: Archive = {};\nconst WIT: Archive = {};\n",
        archive(&common),
        archive(&files(Path::new("wit"), "wit/", &["frozen"])),
    );
    let out = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    fs::write(Path::new(&out).join("languages.rs"), code).expect("OUT_DIR is writable");
}

/// The language's `order`, and its `Language` as Rust code.
fn language(name: &str, ignored: &[&str]) -> (u32, String) {
    let mut files = files(&Path::new(TEMPLATES).join(name), "", ignored);
    let (_, text) = files.extract_if(.., |(path, _)| path == METADATA).next().expect("the caller found it");
    let mut table = DeTable::parse(&text).unwrap_or_else(|error| panic!("{name}/{METADATA}: {error}")).into_inner();
    let order = table.remove("order").and_then(|order| order.get_ref().as_integer()?.as_str().parse().ok());
    let order = order.unwrap_or_else(|| panic!("{name}/{METADATA}: `order` must be a number"));

    let mut dns: Vec<_> = files.extract_if(.., |(path, _)| path.starts_with("dns/")).collect();
    rename(&mut dns, "dns", "");
    let mut examples: Vec<_> = files.extract_if(.., |(path, _)| path.starts_with("examples/")).collect();
    rename(&mut examples, "examples", "");

    let (mut sdk, mut template): (Vec<_>, Vec<_>) = files.into_iter().partition(|(path, _)| path.starts_with("sdk/"));
    if let Some(renames) = table.remove("rename") {
        let renames = renames.get_ref().as_table();
        for (from, to) in renames.unwrap_or_else(|| panic!("{name}/{METADATA}: `rename` must be a table")) {
            let to = to.get_ref().as_str().unwrap_or_else(|| panic!("{name}/{METADATA}: `{from}` must be a path"));
            let count = rename(&mut sdk, from.get_ref(), to) + rename(&mut template, from.get_ref(), to);
            assert!(count > 0, "{name}/{METADATA}: there is no `{from}` to rename");
        }
    }
    let (template, dns, sdk, fields) = (archive(&template), archive(&dns), archive(&sdk), fields(&table));
    let files = format!("template: {template}, dns: {dns}, examples: {}, sdk: {sdk}", archive(&examples));
    (order, format!("Language {{ name: {name:?}, {files}, {fields} ..Language::DEFAULT }}"))
}

/// Moves the file or folder `from` to `to`, and returns the number of files moved.
fn rename(files: &mut [File], from: &str, to: &str) -> usize {
    let mut count = 0;
    for (path, _) in files {
        if let Some(rest) = path.strip_prefix(from).filter(|rest| rest.is_empty() || rest.starts_with('/')) {
            *path = format!("{to}{rest}").trim_start_matches('/').to_owned();
            count += 1;
        }
    }
    count
}

/// A table as the fields of a struct expression.
fn fields(table: &DeTable<'_>) -> String {
    table.iter().fold(String::new(), |mut code, (key, value)| {
        let field = if key.get_ref() == "tool" { "tools" } else { key.get_ref() };
        write!(code, "{field}: {}, ", expression(value.get_ref())).expect("writing to a String cannot fail");
        code
    })
}

fn expression(value: &DeValue<'_>) -> String {
    match value {
        DeValue::String(text) => format!("{text:?}"),
        DeValue::Boolean(value) => value.to_string(),
        DeValue::Array(items) => {
            format!("&[{}]", items.iter().map(|item| expression(item.get_ref())).collect::<Vec<_>>().join(", "))
        }
        DeValue::Table(table) => format!("Tool {{ {} ..Tool::DEFAULT }}", fields(table)),
        other => panic!("{METADATA} has no key of type {}", other.type_str()),
    }
}

fn archive(files: &[File]) -> String {
    format!("Archive({:?})", files.iter().flat_map(|(path, text)| [path, "\0", text, "\0"]).collect::<String>())
}

/// All files below `folder`, following symlinks. Their paths start with `prefix`.
fn files(folder: &Path, prefix: &str, ignored: &[&str]) -> Vec<File> {
    let mut found = Vec::new();
    for name in entries(folder).into_iter().filter(|name| !ignored.contains(&name.as_str())) {
        let path = folder.join(&name);
        if path.is_dir() {
            found.extend(files(&path, &format!("{prefix}{name}/"), ignored));
        } else {
            let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            assert!(!text.contains('\0'), "{} is not a text file", path.display());
            found.push((format!("{prefix}{name}"), text));
        }
    }
    found
}

/// The sorted names in a folder. Cargo runs the build script again when the folder changes.
fn entries(folder: &Path) -> Vec<String> {
    println!("cargo::rerun-if-changed={}", folder.display());
    let entries = fs::read_dir(folder).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = entries.unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let mut names: Vec<_> = entries.iter().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}
