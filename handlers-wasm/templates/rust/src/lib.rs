//! Tells a URL how many addresses of an application are up.

use picored_handler::http::Request;
use picored_handler::{Description, Event, Failure, Handler, Outcome, Want, cluster, config};
use serde_json::json;

struct Component;

picored_handler::export!(Component);

impl Handler for Component {
    /// What it is and asks for. Called with nothing granted.
    fn describe() -> Description {
        Description {
            name: env!("CARGO_PKG_NAME").to_string(),
            version: env!("CARGO_PKG_VERSION").to_string(),
            summary: "Tells a URL how many addresses are up".to_string(),
            wants: vec![
                Want::new("event", "app-*", "What there is to tell"),
                Want::new("http", "POST {url}", "Where to tell it"),
                Want::new("config", "url", "That URL"),
            ],
            attributes: Vec::new(),
        }
    }

    /// One event. Every error is already the failure it should be: permanent, to be retried, or to be retried later.
    fn handle(event: Event) -> Result<Outcome, Failure> {
        let app = cluster::app("app")?;
        let set = cluster::endpoints(&app).map_err(Failure::Retry)?;
        let text = format!("{app}: {} published after {}", set.endpoints.len(), event.kind);
        let body = json!({ "text": text }).to_string();
        Request::new("POST", &config::required("url")?).body("application/json", body.into_bytes()).send()?;
        Ok(Outcome::changed(text))
    }
}
