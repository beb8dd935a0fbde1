//! The handler `floating-hetzner`: keeps a Floating IP at Hetzner Cloud assigned to the one published server.
//!
//! `floating_common` decides; this file has Hetzner's requests. The host adds the token.

use floating_common::{Floating, WANTS, Wait, follow};
use picored_handler::http::{Explained, Request, encoded, json};
use picored_handler::{Description, Event, Failure, Handler, Outcome, config};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

const DEFAULT_API: &str = "https://api.hetzner.cloud/v1";
/// Error codes that are transient, although their status blames the request. With `floating_ip_assigned`, an earlier
/// request has finished since this run read the assignment.
const TRANSIENT: [&str; 5] = ["conflict", "floating_ip_assigned", "locked", "maintenance", "resource_unavailable"];

struct Hetzner {
    api: String,
    id: u64,
}

picored_handler::export!(Hetzner);

impl Handler for Hetzner {
    fn describe() -> Description {
        let wants = [
            ("http", "GET {api=https://api.hetzner.cloud/v1}/servers", "Finds the server by its name"),
            ("http", "GET {api=https://api.hetzner.cloud/v1}/floating_ips/{floating_ip_id}", "Reads the assignment"),
            (
                "http",
                "POST {api=https://api.hetzner.cloud/v1}/floating_ips/{floating_ip_id}/actions/assign",
                "Moves the address",
            ),
            ("http", "GET {api=https://api.hetzner.cloud/v1}/floating_ips/actions", "Polls until it has moved"),
            ("secret", "bearer", "An API token of the project that has the address, with Read & Write"),
            ("config", "floating_ip_id", "The ID of the Floating IP, from `hcloud floating-ip list`"),
            ("config", "api", "Optional: another address of the API than https://api.hetzner.cloud/v1"),
        ];
        picored_handler::describe!(WANTS.into_iter().chain(wants))
            .with_optional("config", &["app", "servers", "api"])
            .with_floating_address()
            // A run waits up to 45 s for the provider to move the address.
            .with_default_timeout(60)
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        let id = config::required("floating_ip_id")?;
        let id = id.parse().map_err(|_| {
            config::invalid("floating_ip_id", format_args!("`{id}` is no number: see `hcloud floating-ip list`"))
        })?;
        let api = config::optional("api")?.as_deref().unwrap_or(DEFAULT_API).trim_end_matches('/').to_string();
        follow(&event, &Self { api, id })
    }
}

#[derive(Deserialize)]
struct Servers {
    servers: Vec<Server>,
}

#[derive(Deserialize)]
struct Server {
    id: u64,
    name: String,
}

#[derive(Deserialize)]
struct Read {
    floating_ip: FloatingIp,
}

#[derive(Deserialize)]
struct FloatingIp {
    ip: String,
    /// Null if it is unassigned, but never missing.
    #[serde(deserialize_with = "Option::deserialize")]
    server: Option<u64>,
}

#[derive(Serialize)]
struct Assign {
    server: u64,
}

#[derive(Deserialize)]
struct Running {
    actions: Vec<IgnoredAny>,
}

#[derive(Deserialize)]
struct Started {
    action: Action,
}

#[derive(Deserialize)]
struct Action {
    id: u64,
    status: String,
    error: Option<ApiError>,
}

#[derive(Deserialize)]
struct Refusal {
    error: ApiError,
}

#[derive(Deserialize)]
struct ApiError {
    code: String,
    message: String,
}

impl Floating for Hetzner {
    const PROVIDER: &str = "Hetzner";

    fn search(&self, name: &str) -> Request {
        self.request("GET", &format!("servers?name={}", encoded(name)))
    }

    fn found(answer: &[u8]) -> Result<Vec<(u64, String)>, Failure> {
        let Servers { servers } = json(answer, Self::PROVIDER)?;
        Ok(servers.into_iter().map(|server| (server.id, server.name)).collect())
    }

    fn server(&self, id: u64) -> Request {
        self.request("GET", &format!("servers/{id}"))
    }

    /// A running action may be about to move the address away, so its end is awaited.
    fn read(&self, wait: &Wait) -> Result<(String, Option<u64>), Failure> {
        let running = format!("floating_ips/{}/actions?status=running", self.id);
        wait.until(|| Ok(self.get::<Running>(&running)?.actions.is_empty().then_some(())))?;
        let Read { floating_ip } = self.get(&format!("floating_ips/{}", self.id))?;
        Ok((floating_ip.ip, floating_ip.server))
    }

    fn assign(&self, server: u64, wait: &Wait) -> Result<(), Failure> {
        let request = self.request("POST", &format!("floating_ips/{}/actions/assign", self.id));
        let response = request.json(&Assign { server })?.send()?;
        if response.is_silent() {
            return Ok(());
        }
        let Started { action } = json(&response.body, Self::PROVIDER)?;
        let path = format!("floating_ips/actions/{}", action.id);
        match action.finished()? {
            Some(()) => Ok(()),
            None => wait.until(|| self.get::<Started>(&path)?.action.finished()),
        }
    }
}

impl Hetzner {
    fn request(&self, method: &str, path: &str) -> Request {
        Request::new(method, &format!("{}/{path}", self.api)).header("accept", "application/json").explained_by(explain)
    }

    fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        json(&self.request("GET", path).send()?.body, Self::PROVIDER)
    }
}

impl Action {
    /// `None` while it runs.
    fn finished(self) -> Result<Option<()>, Failure> {
        match self.status.as_str() {
            "success" => Ok(Some(())),
            "running" => Ok(None),
            _ => {
                let detail = self.error.map_or(self.status, |error| error.text());
                Err(Failure::Retry(format!("Hetzner did not move the address: {detail}")))
            }
        }
    }
}

impl ApiError {
    fn text(&self) -> String {
        format!("{} ({})", self.message, self.code)
    }
}

fn explain(body: &[u8]) -> Option<Explained> {
    let Refusal { error } = json(body, Hetzner::PROVIDER).ok()?;
    let remedy = match error.code.as_str() {
        "unauthorized" | "forbidden" | "token_readonly" => ": use a token of the address's project, with Read & Write",
        _ => "",
    };
    Some(Explained { text: error.text() + remedy, passing: TRANSIENT.contains(&error.code.as_str()) })
}
