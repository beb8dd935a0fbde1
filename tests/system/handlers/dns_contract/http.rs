//! Serves an imitated HTTP API on loopback, and checks a stock handler against it.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use picored::handler::{Host, Limits, Loaded};
use picored_core::config::Handler;
use picored_testkit::http::{read, response};
use picored_testkit::live::erase;
use picored_testkit::script_engine;
use picored_testkit::support::{grant, guest, handler, host};
use picored_testkit::tcp::Listener;
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::errors::error;
use super::writer::Writers;
use super::zone::{Provider, Refused, State, Zone};
use super::{CONFIG, LARGE_ZONE, Writes, anchor, check, check_duplicates, check_large_zone, two_writers};

/// Records on a page, few enough that every listing has several.
const PAGE_SIZE: usize = 5;

pub(super) struct Request {
    pub(super) method: String,
    /// Not decoded.
    pub(super) path: String,
    query: BTreeMap<String, String>,
    pub(super) text: String,
    /// Null if the body is not JSON.
    pub(super) json: Value,
}

/// The body of a success. A string is sent as it is.
pub(super) type Answer = Result<Value, Refused>;

impl Request {
    fn parse(request: &str) -> Self {
        let (head, text) = request.split_once("\r\n\r\n").unwrap();
        let mut words = head.split(' ');
        let (method, target) = (words.next().unwrap().to_owned(), words.next().unwrap());
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let query = url::form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        let json = serde_json::from_str(text).unwrap_or_default();
        Self { method, path: path.to_owned(), query, text: text.to_owned(), json }
    }

    /// The segments of the path after `prefix`.
    pub(super) fn below(&self, prefix: &str) -> Vec<&str> {
        let rest = self.path.strip_prefix(prefix).unwrap_or_else(|| self.unknown());
        rest.split('/').filter(|segment| !segment.is_empty()).collect()
    }

    pub(super) fn query(&self, key: &str) -> Option<&str> {
        self.query.get(key).map(String::as_str)
    }

    /// The page of `items` whose number is in the query under `key`, and the number of the next one.
    pub(super) fn page<T>(&self, key: &str, items: impl Iterator<Item = T>) -> (Vec<T>, Option<usize>) {
        let page: usize = self.query(key).map_or(1, |page| page.parse().unwrap());
        let all: Vec<_> = items.collect();
        let size = self.page_size(all.len());
        let mut items = all.into_iter().skip((page - 1) * size);
        (items.by_ref().take(size).collect(), items.next().map(|_| page + 1))
    }

    /// The size of the pages of a listing with `total` items. Only a large one gets the size that the query asks for.
    pub(super) fn page_size(&self, total: usize) -> usize {
        let asked = self.query("per_page").or(self.query("page_size")).filter(|_| total >= LARGE_ZONE);
        asked.map_or(PAGE_SIZE, |size| size.parse().unwrap())
    }

    pub(super) fn unknown(&self) -> ! {
        panic!("the API has no {} {}", self.method, self.path)
    }
}

pub(super) fn decoded(segment: &str) -> String {
    percent_decode_str(segment).decode_utf8().unwrap().into_owned()
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

pub(super) fn seconds(value: &Value) -> Option<u32> {
    value.as_u64().map(|number| number.try_into().unwrap())
}

pub(super) fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// An imitation of an API.
pub(super) type Api = fn(&mut Zone, &Request) -> Answer;

/// Checks the contract for the handler `name`, which has `more` config. An example's name is its path.
pub(super) async fn fulfils(name: &str, more: &[(&str, &str)], writes: Writes, api: Api) {
    against(name, more, api, async |host, loaded, provider| {
        check(name, loaded, provider, writes, &mut Writers::load(host, loaded, provider).await).await;
        can_be_erased(loaded, provider).await;
    })
    .await;
}

/// Like [`fulfils`], for an API that has one record with an id for each address.
pub(super) async fn fulfils_with_ids(name: &str, more: &[(&str, &str)], writes: Writes, api: Api) {
    against(name, more, api, async |host, loaded, provider| {
        let mut writers = Writers::load(host, loaded, provider).await;
        check(name, loaded, provider, writes, &mut writers).await;
        two_writers::check_with_ids(&mut writers).await;
        anchor::check(&writers, writes).await;
        check_duplicates(loaded, provider).await;
        check_large_zone(loaded, provider).await;
        can_be_erased(loaded, provider).await;
    })
    .await;
}

/// Runs `test` with the handler `name`, which talks to `api`.
pub(super) async fn against(
    name: &str,
    more: &[(&str, &str)],
    api: Api,
    test: impl AsyncFnOnce(&Host, &Arc<Loaded>, &Provider),
) {
    let listener = Listener::new();
    let (origin, provider) = (listener.origin(), Provider::default());
    let config = CONFIG.iter().chain(more).copied().chain([("api", origin.as_str())]);
    let config = config.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let http = vec![grant(&origin, &["GET", "POST", "PUT", "PATCH", "DELETE"], &["/"], &["127.0.0.1/32"])];
    let (host, source) = match name.ends_with(".js") || name.ends_with(".wasm") {
        true => (script_engine::host(Limits::default()), Path::new(env!("CARGO_MANIFEST_DIR")).join(name)),
        false => (host(Limits::default()), guest(name)),
    };
    let loaded = host.load(&Handler { config, http, ..handler(source) }).await.unwrap();
    let server = listener.serve_inline(async |stream| serve(stream, name, &provider, api).await);
    tokio::select! {
        () = test(&host, &loaded, &provider) => {}
        () = server => {}
    }
}

/// The live test of a provider must be able to delete its scratch name.
async fn can_be_erased(loaded: &Arc<Loaded>, provider: &Provider) {
    *provider.state() = State::default();
    erase::by_api(&script_engine::host(Limits::default()), loaded, &erase::BOTH_FAMILIES).await.unwrap();
    let state = provider.state();
    assert!(state.history.iter().any(|zone| !zone.records.is_empty()));
    assert_eq!(state.zone.served(), []);
}

async fn serve(mut stream: TcpStream, name: &str, provider: &Provider, api: Api) {
    let Some(request) = read(&mut stream).await else { return };
    let request = Request::parse(&request);
    let text = format!("{} {} {:?} {}", request.method, request.path, request.query, request.text);
    let (status, body) = match provider.request(text, move |zone| api(zone, &request)) {
        None => return,
        Some(Err(refused)) => error(name, refused),
        Some(Ok(Value::String(body))) => (200, body),
        Some(Ok(body)) => (200, body.to_string()),
    };
    // Cloudflare's own SDK parses only what is declared as JSON.
    let headers = if body.starts_with('{') { "content-type: application/json\r\n" } else { "" };
    // The run may have ended.
    _ = stream.write_all(response(status, headers, &body).as_bytes()).await;
}
