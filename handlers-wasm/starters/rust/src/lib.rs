//! Posts the number of an application's published addresses to a URL.

use picored_handler::http::Request;
use picored_handler::{Description, Event, Failure, Handler, Outcome, Want, cluster, config};
use serde_json::json;

struct Component;

picored_handler::export!(Component);

impl Handler for Component {
    /// Describes the handler and the permissions that it requests. It runs without any.
    fn describe() -> Description {
        Description {
            name: env!("CARGO_PKG_NAME").to_string(),
            version: env!("CARGO_PKG_VERSION").to_string(),
            summary: "Posts the number of published addresses to a URL".to_string(),
            wants: vec![
                Want::new("event", "app-*", "The events to report"),
                Want::new("http", "POST {url}", "Sends the report"),
                Want::new("config", "url", "The receiver's URL"),
            ],
            attributes: Vec::new(),
        }
    }

    /// Handles one event. `?` turns each SDK error into the right failure: permanent, retry or retry-after.
    fn handle(event: Event) -> Result<Outcome, Failure> {
        let app = cluster::app("app")?;
        let set = cluster::endpoints(&app).map_err(Failure::Retry)?;
        let text = format!("{app}: {} published after {}", set.endpoints.len(), event.kind);
        let body = json!({ "text": text }).to_string();
        Request::new("POST", &config::required("url")?).body("application/json", body.into_bytes()).send()?;
        Ok(Outcome::changed(text))
    }
}
