//! The conformance handler in Rust. The README of the conformance cases specifies it.

use std::time::{Duration, Instant, SystemTime};

use picored_handler::bindings::picored::handler::http;
use picored_handler::bindings::wasi::{config::store as settings, keyvalue::store, random::random};
use picored_handler::http::Request;
use picored_handler::{Delay, Description, Event, Failure, Handler, Outcome, cluster, config, local, log, values};

struct Component;

picored_handler::export!(Component);

impl Handler for Component {
    fn describe() -> Description {
        let wants = [
            ("http", "POST {url}", "Sends the probes"),
            ("action", "*", "Runs the probes"),
            ("output", "*", "Reads their answers"),
        ];
        Description::new(["conformance", "1.2.3", "Calls every function ✓"], wants).with_usual("ttl", &[1..=60])
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        let (probe, text) = (config::required("probe")?, config::required("text")?);
        let mut attributes = Vec::new();
        let mut report = |key: &str, value: String| attributes.push((key.to_owned(), value));
        match probe.as_str() {
            "event" => {
                let Event { id, kind, app, member, time, attempt, payload, attributes } = event;
                let (app, member, attributes) = (or_dash(app), or_dash(member), pairs(&attributes));
                report("event", format!("{id} {kind} {app} {member} {time} {attempt} {} {attributes}", payload.len()));
            }
            "cluster" => {
                for it in [cluster::node()].into_iter().chain(cluster::members()) {
                    let (addresses, attributes) = (it.addresses.join(","), pairs(&it.attributes));
                    report("member", format!("{} {} {addresses} {attributes}", it.name, it.status));
                }
                report("revision", cluster::revision());
                for app in cluster::apps() {
                    match cluster::endpoints(&app) {
                        Err(reason) => report("app", format!("{app} {reason}")),
                        Ok(set) => {
                            report("app", format!("{app} {} {}", set.revision, pairs(&set.attributes)));
                            for cluster::Endpoint { member, address, port, attributes } in set.endpoints {
                                report("endpoint", format!("{member} {address} {port} {}", pairs(&attributes)));
                            }
                        }
                    }
                }
            }
            "instances" => {
                for it in cluster::instances(&config::required("app")?).map_err(Failure::Retry)? {
                    let state = format!("{} {} {} {}", it.member, it.health, it.published, it.since());
                    let (reason, weight) = (it.reason().unwrap_or("-"), it.tag("weight").unwrap_or("-"));
                    report("instance", format!("{state} {reason} {weight} {}", pairs(&it.attributes)));
                }
            }
            "fetch" => {
                let mut body = text.clone().into_bytes();
                for index in 0..config::number("count", 1, 1..=8)? {
                    let outcome = http::fetch(&request(index, &body)?);
                    report("http", summary(index, &outcome));
                    body = outcome.map_or(body, |response| response.body);
                }
            }
            "parallel" => {
                let count = config::number("count", 1, 1..=8)?;
                for index in 0..count {
                    http::start(&request(index, text.as_bytes())?);
                }
                for done in std::iter::repeat_with(|| http::wait(1000)).flatten().take(count as usize) {
                    report("http", summary(done.id, &done.outcome));
                }
            }
            "cancel" => {
                let count = config::number("count", 1, 1..=8)?;
                for index in 0..count {
                    http::start(&request(index, text.as_bytes())?);
                }
                (0..count).for_each(http::cancel);
                report("http", summary(count, &http::fetch(&request(count, text.as_bytes())?)));
            }
            "send" => drop(Request::new("POST", &config::required("url")?).send()?),
            "local" => {
                let failed = |error: local::Error| format!("{} {}", error.kind, error.reason);
                for name in local::files() {
                    let end = local::put(&name, &text).map_or_else(failed, |changed| changed.to_string());
                    report("file", format!("{name} {end}"));
                }
                for name in local::actions() {
                    let end = local::run(&name, &["first", &text]).map_or_else(failed, |()| "ok".to_owned());
                    report("action", format!("{name} {end}"));
                }
            }
            "output" => {
                for name in local::actions() {
                    match local::output(&name, &["first", &text]) {
                        Ok(answer) => report("output", format!("{name} ok {answer}")),
                        Err(error) => report("output", format!("{name} {} {}", error.kind, error.reason)),
                    }
                }
            }
            "dns" => {
                return Ok(Outcome::unchanged(text.as_str())
                    .with_dns_record("www.example.org.", [std::net::IpAddr::from([198, 51, 100, 9])])
                    .with_dns_ttl(60 + 30)
                    .with_dns_missing([std::net::IpAddr::from([192, 0, 2, 2])])
                    .with_dns_warning(&text));
            }
            "values" => {
                for key in values::keys() {
                    let value = values::get(&key).map(|value| format!("{} {}", value.text, value.revision));
                    report("value", format!("{key} {}", or_dash(value)));
                }
            }
            "config" => {
                report("all", pairs(&settings::get_all().map_err(retry)?));
                for key in ["ascii:zone", "missing"] {
                    report("get", or_dash(config::optional(key)?));
                }
            }
            "keyvalue" => {
                let bucket = store::open("default").map_err(retry)?;
                for key in ["old", "missing"] {
                    let value = bucket.get(key).map_err(retry)?;
                    report("get", or_dash(value.map(|value| String::from_utf8_lossy(&value).into_owned())));
                }
                bucket.set("new", text.as_bytes()).and_then(|()| bucket.delete("old")).map_err(retry)?;
                for key in ["new", "old"] {
                    report("exists", bucket.exists(key).map_err(retry)?.to_string());
                }
                report("keys", bucket.list_keys(None).map_err(retry)?.keys.join(","));
            }
            "system" => {
                let start = Instant::now();
                [log::debug, log::info, log::warn, log::error].iter().for_each(|log| log(&text));
                let year_2020 = SystemTime::UNIX_EPOCH + Duration::from_secs(1_577_836_800);
                report("wall", (SystemTime::now() > year_2020).to_string());
                report("monotonic", (Instant::now() >= start).to_string());
                let bytes = random::get_random_bytes(16);
                report("random", format!("{} {}", bytes.len(), bytes != random::get_random_bytes(16)));
            }
            "retry" => return Err(Failure::Retry(text)),
            "retry-after" => return Err(Failure::RetryAfter(Delay { milliseconds: 90_000, reason: text })),
            "permanent" => return Err(Failure::Permanent(text)),
            _ => return Err(config::invalid("probe", "is unknown")),
        }
        Ok(Outcome { changed: probe == "local" || probe == "output", text, attributes })
    }
}

fn request(index: u32, body: &[u8]) -> Result<http::Request, Failure> {
    let url = format!("{}/{index}", config::required("url")?);
    let headers = vec![(config::required("header")?, "probe".to_owned())];
    Ok(http::Request { method: "POST".to_owned(), url, headers, body: body.to_vec() })
}

fn summary(index: u32, outcome: &Result<http::Response, http::Error>) -> String {
    match outcome {
        Ok(it) => format!("{index} {} {} {}", it.status, it.body.len(), it.header("x-reply").unwrap_or_default()),
        Err(error) => format!("{index} {} {}", error.kind, error.reason),
    }
}

fn pairs(pairs: &[(String, String)]) -> String {
    pairs.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}

fn retry(error: impl std::fmt::Debug) -> Failure {
    Failure::Retry(format!("{error:?}"))
}
