//! The stock handlers, built and in the real host, against the files of cases beside their sources: what each makes of
//! its provider's answers, and whether it would be noticed if one of their fields had another name.

use std::fs;
use std::time::Duration;

use picored::handler::Limits;
use picored::handler::case::Cases;
use picored_core::config::Handler;
use picored_testkit::cases::{cases_in, pass_all, sources};
use picored_testkit::support::{fixture, guest, handler, host};

#[tokio::test]
async fn every_stock_handler_passes_its_cases_and_would_miss_each_field() {
    let built = fs::read_dir(sources().join("dist")).unwrap().map(|entry| entry.unwrap().path());
    let mut tried = 0;
    for component in built.filter(|path| path.extension().is_some_and(|extension| extension == "wasm")) {
        let name = component.file_stem().unwrap().to_str().unwrap();
        if name == "script-engine" {
            continue;
        }
        let loaded = host(Limits::default()).load(&handler(guest(name))).await.unwrap();
        // Handlers whose cases others share have a file of their own besides.
        let files = fs::read_dir(sources().join(name)).unwrap().map(|entry| entry.unwrap().path());
        for file in files.filter(|path| path.to_str().unwrap().ends_with("cases.toml")) {
            let cases = cases_in(&file);
            pass_all(&loaded, name, &cases).await;
            assert_eq!(loaded.test_fields(&cases).await, [], "{}", file.display());
            tried += 1;
        }
    }
    assert!(tried >= 10, "{tried} files");
}

#[tokio::test]
async fn what_answers_take_counts_against_the_time_of_the_run() {
    let case = |end: &str| {
        let http = "{ request = \"GET {url}\", delay = \"14s\" }";
        let text = format!(
            "[config]\nurl = \"http://192.0.2.1/\"\ntimes = 2\n[[case]]\nname = \"slow\"\ngrants = [\"GET {{url}}\"]\n\
             expect = {{ {end} }}\nhttp = [{http}, {http}]"
        );
        Cases::parse(&text).unwrap_or_else(|errors| panic!("{text}\n{errors}")).cases.remove(0)
    };
    for (timeout, end) in [(60, "done = \"unchanged\""), (21, "stopped = \"timeout\"")] {
        let handler = Handler { timeout: Duration::from_secs(timeout), ..handler(fixture("fetch")) };
        let loaded = host(Limits::default()).load(&handler).await.unwrap();
        assert_eq!(loaded.test(&case(end)).await, [], "{timeout} s");
    }
}
