//! `args`: the arguments of a plain program, in its section or in a test case. One of them is usually a script.
//!
//! An argument can name a file. The core opens nothing, so the reader of the config puts the file's text in its place with
//! [`Arguments::read_files`]. From then on only that text counts: it is compared, hashed and signed, and the path is not.

use std::path::{Path, PathBuf};

use toml::Spanned;
use toml::de::DeValue;

use super::error::{Findings, Reported, all};
use super::raw::{Table, as_text, wrong_type};
use super::section::string;
use crate::permissions::policy::quoted;

/// The maximum number of arguments.
const MAX_ARGUMENTS: usize = 64;
/// The maximum size of all arguments together. An order must have room for those of two versions.
pub const MAX_ARGUMENT_BYTES: usize = 16 << 10;

/// The arguments that follow a program's name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Arguments(Vec<Argument>);

#[derive(Clone, Debug, Eq)]
struct Argument {
    /// `None` until its file is read.
    text: Option<String>,
    file: Option<PathBuf>,
}

impl PartialEq for Argument {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text && (self.text.is_some() || self.file == other.file)
    }
}

impl Arguments {
    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Their texts, in order. A file that has not been read is left out.
    pub fn texts(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|argument| argument.text.as_deref())
    }

    /// The files that they name.
    pub fn files(&self) -> impl Iterator<Item = &PathBuf> {
        self.0.iter().filter_map(|argument| argument.file.as_ref())
    }

    /// Whether the text of each is known.
    pub fn is_complete(&self) -> bool {
        self.0.iter().all(|argument| argument.text.is_some())
    }

    /// Gives each argument that names a file the text that `read` returns for it.
    ///
    /// # Errors
    /// If `read` fails, or its text cannot be an argument.
    pub fn read_files(&mut self, mut read: impl FnMut(&Path) -> Result<String, String>) -> Result<(), String> {
        for Argument { text, file } in &mut self.0 {
            let Some(path) = file else { continue };
            let found = read(path)?;
            // An interpreter runs an empty script successfully, so a truncated file would silence an alert.
            if found.trim().is_empty() {
                return Err(format!("{} is empty: put the script into it", path.display()));
            }
            *text = Some(found);
        }
        self.check().map_err(|(message, help)| format!("{message}: {help}"))
    }

    /// The line of a section, in printable ASCII; nothing if there are no arguments. A file that has not been read keeps
    /// its path, so that a signed section with it is refused.
    pub fn to_line(&self) -> String {
        let item = |argument: &Argument| match (&argument.text, &argument.file) {
            (None, Some(path)) => format!("{{ file = {} }}", string(path.display())),
            (text, _) => string(text.as_deref().unwrap_or_default()),
        };
        let items: Vec<String> = self.0.iter().map(item).collect();
        if items.is_empty() { String::new() } else { format!("args = [{}]\n", items.join(", ")) }
    }

    /// Reads the key `args` of `table`.
    pub fn parse(table: &Table<'_>, findings: &mut Findings) -> Result<Self, Reported> {
        let Some(value) = table.get("args") else { return Ok(Self::default()) };
        let Some(items) = value.get_ref().as_array() else {
            let help = "write each argument in quotes, or name its file: args = [\"-c\", { file = \"alert.py\" }]";
            return Err(wrong_type("args", value, "a list", help, findings));
        };
        let arguments = Self(all(items.iter().map(|item| Argument::parse(item, findings)))?);
        arguments.check().map_err(|(message, help)| findings.report(value.span(), message, help))?;
        Ok(arguments)
    }

    /// The first limit that they break, and the remedy.
    fn check(&self) -> Result<(), (String, &'static str)> {
        let (count, size) = (self.0.len(), self.texts().map(str::len).sum::<usize>());
        if count > MAX_ARGUMENTS {
            Err((format!("there are {count} arguments, the limit is {MAX_ARGUMENTS}"), "leave some out"))
        } else if size > MAX_ARGUMENT_BYTES {
            let help = "shorten the script, or build it into the program";
            Err((format!("the arguments have {size} bytes together, the limit is {MAX_ARGUMENT_BYTES}"), help))
        } else if self.texts().any(|text| text.contains('\0')) {
            Err(("an argument has a zero byte".into(), "leave it out, because the argument would end there"))
        } else {
            Ok(())
        }
    }
}

impl Argument {
    fn parse(item: &Spanned<DeValue<'_>>, findings: &mut Findings) -> Result<Self, Reported> {
        let Some(entries) = item.get_ref().as_table() else {
            return as_text("args", item, findings)
                .map(|text| Self { text: Some((*text.get_ref()).into()), file: None });
        };
        let table = Table::open("an argument", entries, item.span(), &["file"], findings);
        let path = table.required("file", "\"/etc/picored/alert.py\"", findings)?;
        if path.get_ref().is_empty() || path.get_ref().contains('\0') {
            let message = format!("`file` is not a path: \"{}\"", quoted(path.get_ref()));
            return Err(findings.report(path.span(), message, "name the file that has the argument's text"));
        }
        Ok(Self { text: None, file: Some((*path.get_ref()).into()) })
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, Handler};

    const HEAD: &str = "[[handler]]\nname = 'a'\nsource = 'oci://a.example/python:3'\n";

    fn with_script(path: &str, text: &str) -> Result<Handler, String> {
        let mut handler = Handler::parse_draft(&format!("{HEAD}args = ['-c', {{ file = '{path}' }}]")).unwrap();
        handler.args.read_files(|_| Ok(text.into())).map(|()| handler)
    }

    #[test]
    fn only_the_text_of_a_file_is_compared_hashed_and_signed() {
        let [one, moved, edited] = [("/a", "f(\"ä\")\n"), ("/b", "f(\"ä\")\n"), ("/a", "g()")]
            .map(|(path, text)| with_script(path, text).unwrap());
        assert!(one == moved && one.digest() == moved.digest());
        assert!(one != edited && one.digest() != edited.digest());
        assert_eq!(Handler::parse_section(&one.to_section()).unwrap(), one);
    }

    #[test]
    fn signed_section_cannot_name_a_file() {
        let draft = Handler::parse_draft(&format!("{HEAD}args = [{{ file = '/etc/picored/key' }}]")).unwrap();
        let error = Handler::parse_section(&draft.to_section()).unwrap_err().to_string();
        assert!(error.contains("a signed section cannot name a file of the server"), "{error}");
    }

    #[test]
    fn mistakes_are_named() {
        for (value, words) in [
            ("'-c x'".to_owned(), "a list"),
            ("[1]".into(), "`args`"),
            ("[{ path = 'a' }]".into(), "`path` is not a key of an argument"),
            ("[{ file = '' }]".into(), "is not a path"),
            ("[\"a\\u0000\"]".into(), "zero byte"),
            (format!("{:?}", ["a"; 65]), "the limit is 64"),
        ] {
            let error = Handler::parse_draft(&format!("{HEAD}args = {value}")).unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
        assert!(with_script("/a", &"x".repeat(16_382)).is_ok());
        for (text, words) in [("x".repeat(16_383), "16385 bytes"), (" \n".into(), "/a is empty"), ("\0".into(), "zero")]
        {
            assert!(with_script("/a", &text).unwrap_err().contains(words), "{words}");
        }
        let error =
            Handler::parse_section("[[handler]]\nname = 'a'\nsource = 'builtin:notify'\nargs = ['a']").unwrap_err();
        assert!(error.to_string().contains("only for a plain program"), "{error}");
    }

    #[test]
    fn args_stays_a_setting_in_a_short_section() {
        let text = "node = { name = 'a', bind = '127.0.0.1:1' }\ncluster = { name = 'c' }\n\
                    [[handler]]\nprovider = 'file:/hook.wasm'\nargs = 'x'";
        let handler = Config::parse(text).unwrap().handlers.remove(0);
        assert!(handler.config["args"] == "x" && handler.args.is_empty());
    }
}
