//! What the program offers, taken from the code itself: for the tests that hold the docs and the promises to it.

use std::collections::{BTreeMap, BTreeSet};

use picored_core::config::Config;

/// Every verb, such as `handler run`, with the flags that it takes. The program itself has the empty name.
pub(crate) fn verbs() -> BTreeMap<String, BTreeSet<String>> {
    fn collect(command: &clap::Command, name: &str, found: &mut BTreeMap<String, BTreeSet<String>>) {
        let arguments = command.get_arguments().filter(|it| !it.is_hide_set());
        let flags = arguments.filter_map(|it| it.get_long()).filter(|long| !["help", "version"].contains(long));
        found.insert(name.to_owned(), flags.map(|long| format!("--{long}")).collect());
        for verb in command.get_subcommands().filter(|verb| !verb.is_hide_set() && verb.get_name() != "help") {
            collect(verb, format!("{name} {}", verb.get_name()).trim_start(), found);
        }
    }
    let mut command = picored::cli::command();
    command.build();
    let mut found = BTreeMap::new();
    collect(&command, "", &mut found);
    found
}

/// Whether the program takes this command line.
pub(crate) fn parse(line: &str) -> Result<(), clap::error::ErrorKind> {
    use clap::error::ErrorKind::{DisplayHelp, DisplayVersion};
    let words = words(line);
    if matches!(&words[1..], [help, topic] if help == "help" && (topic.chars().all(|it| it.is_ascii_uppercase()) || picored::cli::manual::has_topic(topic)))
    {
        return Ok(());
    }
    match picored::cli::command().try_get_matches_from(words).map_err(|error| error.kind()) {
        Ok(_) | Err(DisplayHelp | DisplayVersion) => Ok(()),
        Err(kind) => Err(kind),
    }
}

/// The words of a command as a shell splits them, up to a pipe, a comment or the next command.
pub(crate) fn words(line: &str) -> Vec<String> {
    let (mut words, mut word, mut quote): (_, Option<String>, _) = (Vec::new(), None, None);
    for letter in line.chars() {
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (Some(_), _) => word.get_or_insert_default().push(letter),
            (None, '\'' | '"') => (quote, word) = (Some(letter), Some(word.unwrap_or_default())),
            (None, ' ') => words.extend(word.take()),
            (None, '|' | '&' | ';' | '>' | ')') => break,
            (None, '#') if word.is_none() => break,
            (None, _) => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    words
}

/// Every route, such as `GET /v1/status`.
pub(crate) fn routes() -> BTreeSet<String> {
    picored::admin::routes().map(|(method, path)| format!("{method} {path}")).collect()
}

/// The kind of everything that can happen.
pub(crate) fn events() -> BTreeSet<String> {
    picored::telemetry::events::kinds().map(ToOwned::to_owned).collect()
}

/// Every metric with its labels, such as `picored_held{app,reason}`.
pub(crate) fn metrics() -> BTreeSet<String> {
    let named = |(name, labels): (String, Vec<String>)| match labels.is_empty() {
        true => name,
        false => format!("{name}{{{}}}", labels.join(",")),
    };
    picored::telemetry::metrics::Metrics::default().names().into_iter().map(named).collect()
}

/// A sound config with a section of each kind, in which the section `section` also has `lines`: `key = value`, with `; `
/// between several.
pub(crate) fn config_with(section: &str, lines: &str) -> Result<Config, String> {
    const BASE: [(&str, &str, &str); 21] = [
        ("node", "[node]", "name = \"web1\"\nadvertise = \"203.0.113.5:7946\""),
        ("cluster", "[cluster]", "name = \"example\"\nkey_file = \"key\""),
        ("governor", "[governor]", ""),
        ("turns", "[turns]", ""),
        ("metrics", "[metrics]", "listen = \"127.0.0.1:9946\""),
        ("web", "[web]", "listen = \"127.0.0.1:9947\""),
        ("secrets", "[secrets]", "key = { file = \"secret\" }"),
        ("registry", "[[registry]]", "prefix = \"127.0.0.1:5000\""),
        ("file", "[file.backends]", "path = \"/etc/backends\"\nlines = [\"{ip}\"]"),
        ("action", "[action.deploy]", "command = [\"/bin/true\"]"),
        ("app", "[[app]]", "name = \"www\"\npublish = [\"203.0.113.5\"]\nfallback = [\"198.51.100.9\"]"),
        ("app.check", "[app.check]", "http = \"https://127.0.0.1/\""),
        ("app.check.auth", "[app.check.auth]", "header = \"X-API-Key\"\nsecret = \"key\""),
        ("handler", "[[handler]]", "name = \"dns\"\nsource = \"file:dns.wasm\""),
        ("handler.http", "[[handler.http]]", "allow = \"https://api.example.org\""),
        ("handler.http.auth", "[handler.http.auth]", "header = \"X-API-Key\"\nsecret = \"key\""),
        ("handler.dns", "[[handler.dns]]", DNS_GRANT),
        ("operator", "[operator]", "keys = [\"RWQAAQIDBAUGBwgJCgsMDQ4PEBESExQVFhcYGRobHB0eHyAhIiMkJSYn\"]"),
        ("operator.http", "[[operator.http]]", "allow = \"https://api.example.org\""),
        ("operator.http.auth", "[operator.http.auth]", "header = \"X-API-Key\"\nsecret = \"key\""),
        ("operator.dns", "[[operator.dns]]", DNS_GRANT),
    ];
    const DNS_GRANT: &str = "server = \"ns1.example.org\"\nzone = \"example.org\"\nnames = [\"www\"]\nsecret = \"key\"";
    /// Of these an application's check has one.
    const KINDS: [&str; 5] = ["http", "grpc", "tcp", "exec", "ttl"];
    let lines: Vec<&str> = lines.split("; ").filter(|line| !line.is_empty()).collect();
    let key = |line: &str| line.split(" = ").next().unwrap_or_default().to_owned();
    let keys: Vec<String> = lines.iter().map(|line| key(line)).collect();
    let has_kind = keys.iter().any(|key| KINDS.contains(&key.as_str()));
    let mut text = String::new();
    for (name, header, base) in BASE {
        let is_given = keys.iter().any(|key| name == format!("{section}.{key}"));
        if is_given || ((name.ends_with(".auth") || name.ends_with(".dns")) && name != section) {
            continue;
        }
        let is_other = |line: &str| {
            let key = key(line);
            let is_replaced = keys.contains(&key) || (key == "source" && keys.iter().any(|key| key == "provider"));
            name != section || !(is_replaced || (has_kind && KINDS.contains(&key.as_str())))
        };
        let own = lines.iter().copied().filter(|_| name == section);
        let all: Vec<&str> = base.lines().filter(|line| is_other(line)).chain(own).collect();
        text += &format!("{header}\n{}\n", all.join("\n"));
    }
    Config::parse(&text).map_err(|errors| format!("{errors}\n{text}"))
}
