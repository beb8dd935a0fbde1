//! Several handlers that write to one zone.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, Response};
use picored_testkit::http;
use picored_testkit::site::Site;
use picored_testkit::wait::{CEILING, found};
use picored_testkit::website::{Answer, Website};
use tokio::sync::{Barrier, Mutex};

const RECORDS: [&str; 3] = ["www", "@", "*"];

/// PowerDNS with SQLite and an empty zone: a write that overlaps another is refused.
struct Api {
    /// Holds back the last read before each write, so that all handlers want to write at the same moment.
    readers: Barrier,
    database: Mutex<()>,
    accepted: AtomicUsize,
    refused: AtomicUsize,
}

impl Api {
    fn start() -> (Arc<Self>, SocketAddr) {
        let (readers, database) = (Barrier::new(RECORDS.len()), Mutex::new(()));
        let api = Arc::new(Self { readers, database, accepted: 0.into(), refused: 0.into() });
        (api.clone(), http::serve(move |request| api.clone().answer(request)).address())
    }

    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Response<Full<Bytes>> {
        if request.method() == Method::GET {
            if request.uri().query().is_none() {
                self.readers.wait().await;
            }
            return Response::builder().body(r#"{"name": "example.org.", "rrsets": []}"#.into()).unwrap();
        }
        request.collect().await.unwrap();
        let Ok(_transaction) = self.database.try_lock() else {
            self.refused.fetch_add(1, Ordering::SeqCst);
            return Response::builder().status(500).body("database is locked".into()).unwrap();
        };
        // Nothing is waited for: a write that takes a moment is what this server stands for.
        tokio::time::sleep(Duration::from_millis(100)).await;
        self.accepted.fetch_add(1, Ordering::SeqCst);
        Response::builder().status(204).body(Full::default()).unwrap()
    }
}

#[tokio::test]
async fn writes_of_several_handlers_do_not_overlap() {
    let site = Site::new();
    let ((api, address), website) = (Api::start(), Website::start(|_| Answer::Good).await);
    let mut setup = site.setup("n1", "127.0.0.1:0").app(&website, "192.0.2.1", "interval = \"200ms\"\nrise = 1");
    for (number, record) in RECORDS.iter().enumerate() {
        let section = format!(
            "timeout = \"{}s\"\nconfig = {{ api = \"http://{address}\", zone = \"example.org\", record = \"{record}\" }}\n\
             [[handler.http]]\nallow = \"http://{address}\"\nmethods = [\"GET\", \"PATCH\"]\n\
             allow_private = [\"127.0.0.1/32\"]",
            CEILING.as_secs()
        );
        setup = setup.handler_from(&format!("dns{number}"), "builtin:dns-powerdns", &section);
    }
    let _node = site.start(&setup);
    let (accepted, refused) = (|| api.accepted.load(Ordering::SeqCst), || api.refused.load(Ordering::SeqCst));
    site.until("all handlers write", found(async || (accepted() + refused() >= RECORDS.len()).then_some(()))).await;
    assert_eq!(refused(), 0);
}
