use anyhow::anyhow;
use picored_core::config::App;

use super::*;

const MAIN: &str = "/etc/picored.toml";

/// The main file that `init` writes on server `number`.
fn of_init(number: u8) -> String {
    format!(
        "[node]\nname = \"web{number}\"\nbind = \"0.0.0.0:7946\"\nadvertise = \"192.0.2.{number}:7946\"\n\
         [cluster]\nname = \"site\"\nseeds = [\"192.0.2.9:7946\"]\nkey_file = \"/etc/picored/key\"\n\
         [[app]]\nname = \"www\"\npublish = [\"192.0.2.{number}\"]\ncheck = {{ http = \"http://192.0.2.{number}/\" }}\n"
    )
}

/// The drop-in that `join-script` writes on web2, beside the main file of web1.
const JOINED: &str = "[node]\nname = \"web2\"\nbind = \"0.0.0.0:7946\"\nadvertise = \"192.0.2.2:7946\"\n\n\
    [cluster]\nseeds = [\"192.0.2.1:7946\"]\n\n\
    [[app]]\nname = \"www\"\npublish = [\"192.0.2.2\"]\ncheck = { http = \"http://192.0.2.2/\" }\n";
const SHOP: &str = "[[app]]\nname = \"shop\"\ncheck.tcp = \"127.0.0.1:81\"\n";

fn file(name: &str, text: &str) -> ConfigFile {
    ConfigFile { name: name.into(), text: text.into() }
}

/// A main file, and perhaps one shared drop-in.
fn files(texts: &[&str]) -> Files {
    let names = [MAIN, "/etc/picored.d/shop.toml"];
    Files { shared: names.into_iter().zip(texts).map(|(name, text)| file(name, text)).collect(), own: Vec::new() }
}

fn parse(files: Vec<ConfigFile>) -> anyhow::Result<Config> {
    Config::from_files(&files, "host2").map_err(|errors| anyhow!("{errors}"))
}

/// Gives the `new` files of web1 to a server with the `old` ones. Returns its new `local.toml` and its config.
fn push(old: &[&str], local: &str, new: &[&str]) -> anyhow::Result<(String, Config)> {
    push_from(&parse(files(new).shared)?, old, local, new)
}

fn push_from(source: &Config, old: &[&str], local: &str, new: &[&str]) -> anyhow::Result<(String, Config)> {
    let old = files(old);
    let new = files(new);
    let local = file("/etc/picored.d/local.toml", local);
    let before = parse(old.with(&old.without_orphans(&local)?))?;
    let here = Server::new(&before, std::iter::empty());
    let source = Server::new(source, std::iter::empty());
    let is_own_seed = |seed: &Seed| *seed == Seed::Address(here.gossip);

    let receiver = Receiver {
        before: &before,
        here: &here,
        source: &source,
        old: &old,
        new: &new,
        earlier_values: &addresses::addressed([&file(MAIN, &of_init(1))]),
        parse: &parse,
        is_own_file: &|path| shared::is_own_path(Path::new(MAIN), path),
        is_own_seed: &is_own_seed,
    };
    let pinned = pin(&receiver, &local)?;
    let after = parse(new.with(&pinned))?;

    let again = Receiver { before: &after, here: &Server::new(&after, std::iter::empty()), old: &new, ..receiver };
    assert_eq!(pin(&again, &pinned).unwrap(), pinned, "a second push changes nothing");
    Ok((pinned.text, after))
}

fn config(text: &str) -> Config {
    parse(vec![file(MAIN, text)]).unwrap()
}

fn own_values(app: &App) -> (String, u8) {
    let Instance { publish, priority } = Instance::of(app);
    (publish.join(" "), priority)
}

#[test]
fn server_from_init_keeps_its_name_and_addresses_and_gets_the_edit() {
    let edit = "interval = \"3s\"\n";
    let (local, after) = push(&[&of_init(2)], "", &[&(of_init(1) + edit)]).unwrap();
    assert_eq!(after, config(&(of_init(2) + edit)));
    assert!(!local.contains("bind") && !local.contains("seeds"), "equal values need no pin: {local}");
}

#[test]
fn values_that_no_file_sets_are_kept_too() {
    let old =
        "node.bind = \"192.0.2.2:7946\"\ncluster = { name = \"site\", key_file = \"/k\", seeds = [\"192.0.2.1\"] }\n";
    let new = old.replace(
        "node.bind = \"192.0.2.2:7946\"",
        "node = { name = \"web1\", advertise = \"192.0.2.1:7946\", \
        state_dir = \"/srv/state\", admin_socket = \"/srv/socket\" }",
    );
    let (_, after) = push(&[old], "", &[&new]).unwrap();

    let mut expected = config(old);
    expected.node.advertise = Some(expected.node.bind);
    assert_eq!(after, expected);
}

#[test]
fn local_file_of_join_script_stays_byte_for_byte() {
    let local = format!("\u{feff}# mine\r\n{}", JOINED.replace('\n', "\r\n"));
    let (pinned, _) = push(&[&of_init(1)], &local, &[&(of_init(1) + "fall = 5\n")]).unwrap();
    assert_eq!(pinned, local);
}

#[test]
fn pinned_check_follows_a_new_path_and_a_new_kind() {
    for check in [
        "http = \"http://@/health\"",
        "tcp = \"@:80\"",
        "exec = [\"/bin/probe\", \"-h\", \"@\"]",
        "tcp = \"localhost:80\"",
    ] {
        let edit = |number: u8| {
            let old = format!("http = \"http://192.0.2.{number}/\"");
            of_init(number).replace(&old, &check.replace('@', &format!("192.0.2.{number}")))
        };
        let (local, after) = push(&[&of_init(1)], &format!("# mine\n{JOINED}"), &[&edit(1)]).unwrap();
        assert_eq!(after.apps, config(&edit(2)).apps, "{check}");
        assert!(local.starts_with("# mine\n"), "{local}");
    }
}

#[test]
fn check_with_a_third_servers_address_is_moved_too() {
    let source = config(&of_init(3));
    let new = of_init(1).replace("192.0.2.1/\"", "192.0.2.1/health\"");
    let (_, after) = push_from(&source, &[&of_init(1)], JOINED, &[&new]).unwrap();
    assert_eq!(after.apps, config(&of_init(2).replace("192.0.2.2/\"", "192.0.2.2/health\"")).apps);
}

#[test]
fn pinned_check_follows_an_edit_on_its_own_server() {
    let edited = of_init(1).replace("192.0.2.1/\"", "192.0.2.1/health\"");
    let (local, _) = push_from(&config(&of_init(2)), &[&edited], JOINED, &[&edited]).unwrap();
    assert_eq!(local, JOINED.replace("192.0.2.2/\"", "192.0.2.2/health\""));
}

#[test]
fn own_check_that_differs_on_purpose_stays() {
    let local = JOINED.replace("192.0.2.2/\"", "192.0.2.2:8080/own\"");
    let (pinned, _) =
        push(&[&of_init(1)], &local, &[&of_init(1).replace("192.0.2.1/\"", "192.0.2.1/health\"")]).unwrap();
    assert_eq!(pinned, local);
}

#[test]
fn address_that_only_looks_like_the_sources_is_left_alone() {
    let database = "[[app]]\nname = \"db\"\ncheck.tcp = \"192.0.2.10:5432\"\n";
    let (local, _) = push(&[&of_init(1)], JOINED, &[&(of_init(1) + database)]).unwrap();
    assert_eq!(local, JOINED);
}

#[test]
fn listener_gets_the_servers_own_address() {
    let metrics = |number: u8| format!("[metrics]\nlisten = \"192.0.2.{number}:9100\"\n");
    let (_, after) = push(&[&of_init(1)], JOINED, &[&(of_init(1) + &metrics(1))]).unwrap();
    assert_eq!(after.metrics, Some("192.0.2.2:9100".parse().unwrap()));

    let local = format!("{JOINED}{}", metrics(2));
    for address in ["127.0.0.1", "0.0.0.0", "198.51.100.1"] {
        let new = of_init(1) + &metrics(1).replace("192.0.2.1", address);
        let (pinned, _) = push(&[&(of_init(1) + &metrics(1))], &local, &[&new]).unwrap();
        assert_eq!(pinned, JOINED, "{address}");
    }
}

#[test]
fn backup_is_a_backup_for_a_new_application_however_that_is_written() {
    let backup = format!("{JOINED}priority = 2\n");
    for lines in ["", "publish = [\"192.0.2.1\"]\n", "priority = 1\n"] {
        let (_, after) = push(&[&of_init(1)], &backup, &[&format!("{}{SHOP}{lines}", of_init(1))]).unwrap();
        let values: Vec<_> = after.apps.iter().map(own_values).collect();
        assert_eq!(values, [("192.0.2.2".to_owned(), 2), ("192.0.2.2".to_owned(), 2)], "{lines}");
    }
}

#[test]
fn primary_stays_one_after_a_push_from_its_backup() {
    let new = format!("{}priority = 2\n{SHOP}priority = 2\n", of_init(1));
    let (_, after) = push(&[&of_init(2)], "", &[&new]).unwrap();
    assert!(after.apps.iter().all(|app| own_values(app) == ("192.0.2.2".to_owned(), 1)), "{after:?}");
}

#[test]
fn renamed_application_takes_the_servers_values_along() {
    let renamed = of_init(1).replace("\"www\"", "\"site\"");
    let without_addresses = renamed.replace("publish = [\"192.0.2.1\"]\n", "");
    for new in [&renamed, &without_addresses] {
        let (local, after) =
            push_from(&config(&renamed), &[&of_init(1)], &format!("{JOINED}priority = 2\n"), &[new]).unwrap();
        assert_eq!(after.apps, config(&format!("{}priority = 2\n", of_init(2).replace("\"www\"", "\"site\""))).apps);
        assert!(!local.contains("www"), "{local}");
    }
}

#[test]
fn addresses_that_cannot_be_derived_are_asked_for() {
    let new = format!("{}{SHOP}publish = [\"192.0.2.101\"]\n", of_init(1));
    let error = push(&[&of_init(1)], JOINED, &[&new]).unwrap_err().to_string();
    assert!(error.starts_with("/etc/picored.toml, line 16, has the addresses of web1 for shop"), "{error}");

    let local = format!("{JOINED}[[app]]\nname = \"shop\"\npublish = [\"192.0.2.102\"]\n");
    let (_, after) = push(&[&of_init(1)], &local, &[&new]).unwrap();
    assert_eq!(own_values(&after.apps[1]).0, "192.0.2.102");
}

#[test]
fn value_that_the_local_file_cannot_keep_is_refused_with_its_line() {
    let tagged = of_init(1).replace("[cluster]", "tags.zone = \"fra\"\n[cluster]");
    let error = push(&[&of_init(2)], "", &[&tagged]).unwrap_err().to_string();
    assert!(error.starts_with("/etc/picored.toml, line 5, would give this server the tag `zone`"), "{error}");

    let (_, after) = push(&[&tagged.replace("fra", "ams")], "", &[&tagged]).unwrap();
    assert_eq!(after.node.tags, config(&tagged.replace("fra", "ams")).node.tags);
}

#[test]
fn own_values_override_a_shared_drop_in_too() {
    let shop = |address: &str| SHOP.replace("127.0.0.1", address);
    let (local, after) = push(&[&of_init(1)], JOINED, &[&of_init(1), &shop("192.0.2.1")]).unwrap();
    assert_eq!(after.apps, config(&(of_init(2) + &shop("192.0.2.2"))).apps);

    let (local, _) = push(&[&of_init(1), &shop("192.0.2.1")], &format!("{local}fall = 5\n"), &[&of_init(1)]).unwrap();
    assert_eq!(local, JOINED, "a deleted application leaves nothing behind");
}

#[test]
fn list_of_all_servers_replaces_the_own_seeds() {
    let with_seeds = |seeds: &str| of_init(1).replace("[\"192.0.2.9:7946\"]", seeds);
    let all = with_seeds("[\"192.0.2.1\", \"192.0.2.2\"]");
    let (local, after) = push(&[&of_init(1)], JOINED, &[&all]).unwrap();
    assert_eq!(after.cluster.seeds, config(&all).cluster.seeds);
    assert!(!local.contains("cluster"), "{local}");

    for seeds in ["[]", "[\"192.0.2.2\"]", "[\"192.0.2.1\", \"192.0.2.3\"]"] {
        assert_eq!(push(&[&of_init(1)], JOINED, &[&with_seeds(seeds)]).unwrap().0, JOINED, "{seeds}");
        assert_eq!(push(&[&of_init(2)], "", &[&with_seeds(seeds)]).unwrap().1, config(&of_init(2)), "{seeds}");
    }
}

#[test]
fn first_server_gets_the_source_as_its_seed() {
    let first = of_init(2).replace("[\"192.0.2.9:7946\"]", "[]");
    let (_, after) = push(&[&first], "", &[&of_init(1).replace("192.0.2.9", "192.0.2.2")]).unwrap();
    assert_eq!(after.cluster.seeds, [Seed::Address("192.0.2.1:7946".parse().unwrap())]);
}

#[test]
fn own_token_is_kept_or_the_push_is_refused() {
    let secret = |path: &str| format!("[secrets]\napi.file = \"/etc/picored/{path}\"\n");
    let old = of_init(2) + &secret("local/token");
    let (_, after) = push(&[&old], "", &[&(of_init(1) + &secret("token"))]).unwrap();
    assert_eq!(after.secrets, config(&old).secrets);

    let handler = |path: &str| {
        format!(
            "[[handler]]\nprovider = \"hetzner\"\nzone = \"example.org\"\nrecord = \"www\"\ntoken_file = \"/etc/picored/{path}\"\n"
        )
    };
    let error = push(&[&(of_init(2) + &handler("local/token"))], "", &[&(of_init(1) + &handler("token"))]).unwrap_err();
    assert!(error.to_string().starts_with("this server's own secret dns-token"), "{error}");
}
