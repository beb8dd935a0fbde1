//! The handler `floating-digitalocean`: keeps a Reserved IP at DigitalOcean assigned to the one published server.
//!
//! `floating_common` decides; this file has DigitalOcean's requests. It polls the address and not the action, because
//! the API has answered 404 for the actions of addresses that customers brought themselves. The host adds the token.

use std::net::Ipv4Addr;

use floating_common::{Floating, WANTS, Wait, follow};
use picored_handler::http::{Explained, Request, encoded, json};
use picored_handler::{Description, Event, Failure, Handler, Outcome, config};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const DEFAULT_API: &str = "https://api.digitalocean.com/v2";

struct DigitalOcean {
    api: String,
    address: Ipv4Addr,
}

picored_handler::export!(DigitalOcean);

impl Handler for DigitalOcean {
    fn describe() -> Description {
        let wants = [
            ("http", "GET {api=https://api.digitalocean.com/v2}/droplets", "Finds the Droplet by its name"),
            ("http", "GET {api=https://api.digitalocean.com/v2}/reserved_ips/{reserved_ip}", "Reads the assignment"),
            (
                "http",
                "POST {api=https://api.digitalocean.com/v2}/reserved_ips/{reserved_ip}/actions",
                "Moves the address",
            ),
            ("secret", "bearer", "A token with the scopes reserved_ip:read, reserved_ip:update and droplet:read"),
            ("config", "reserved_ip", "The Reserved IPv4 address"),
            ("config", "api", "Optional: another address of the API than https://api.digitalocean.com/v2"),
        ];
        picored_handler::describe!(WANTS.into_iter().chain(wants))
            .with_optional("config", &["app", "servers", "api"])
            .with_floating_address()
            // A run waits up to 45 s for the provider to move the address.
            .with_default_timeout(60)
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        let address = config::required("reserved_ip")?;
        let address = address
            .parse()
            .map_err(|_| config::invalid("reserved_ip", format_args!("`{address}` is no IPv4 address")))?;
        let api = config::optional("api")?.as_deref().unwrap_or(DEFAULT_API).trim_end_matches('/').to_string();
        follow(&event, &Self { api, address })
    }
}

#[derive(Deserialize)]
struct Droplets {
    droplets: Vec<NamedDroplet>,
}

#[derive(Deserialize)]
struct NamedDroplet {
    id: u64,
    name: String,
}

#[derive(Deserialize)]
struct Read {
    reserved_ip: ReservedIp,
}

#[derive(Deserialize)]
struct ReservedIp {
    droplet: Option<Droplet>,
    /// Whether an action is pending.
    #[serde(default)]
    locked: bool,
}

#[derive(Deserialize)]
struct Droplet {
    id: u64,
}

#[derive(Serialize)]
struct Assign {
    r#type: &'static str,
    droplet_id: u64,
}

#[derive(Deserialize)]
struct ApiError {
    id: String,
    message: String,
}

impl Floating for DigitalOcean {
    const PROVIDER: &str = "DigitalOcean";

    fn search(&self, name: &str) -> Request {
        self.request("GET", &format!("droplets?name={}", encoded(name)))
    }

    fn found(answer: &[u8]) -> Result<Vec<(u64, String)>, Failure> {
        let Droplets { droplets } = json(answer, Self::PROVIDER)?;
        Ok(droplets.into_iter().map(|droplet| (droplet.id, droplet.name)).collect())
    }

    fn server(&self, id: u64) -> Request {
        self.request("GET", &format!("droplets/{id}"))
    }

    /// A pending action may be about to move the address away, so its end is awaited.
    fn read(&self, wait: &Wait) -> Result<(String, Option<u64>), Failure> {
        Ok((self.address.to_string(), wait.until(|| self.settled_holder())?))
    }

    fn assign(&self, server: u64, wait: &Wait) -> Result<(), Failure> {
        let request = self.request("POST", &format!("reserved_ips/{}/actions", self.address));
        if request.json(&Assign { r#type: "assign", droplet_id: server })?.send()?.is_silent() {
            return Ok(());
        }
        let mut has_started = false;
        wait.until(|| match self.settled_holder()? {
            Some(holder) if holder == Some(server) => Ok(Some(())),
            Some(_) if has_started => Err(Failure::Retry(
                "DigitalOcean did not move the address, or the token lacks droplet:read".to_string(),
            )),
            holder => {
                has_started |= holder.is_none();
                Ok(None)
            }
        })
    }
}

impl DigitalOcean {
    fn request(&self, method: &str, path: &str) -> Request {
        Request::new(method, &format!("{}/{path}", self.api)).header("accept", "application/json").explained_by(explain)
    }

    fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        json(&self.request("GET", path).send()?.body, Self::PROVIDER)
    }

    /// The Droplet that has the address, if any. `None` while an action is pending.
    fn settled_holder(&self) -> Result<Option<Option<u64>>, Failure> {
        let Read { reserved_ip } = self.get(&format!("reserved_ips/{}", self.address))?;
        Ok((!reserved_ip.locked).then(|| reserved_ip.droplet.map(|droplet| droplet.id)))
    }
}

fn explain(body: &[u8]) -> Option<Explained> {
    let ApiError { id, message } = json(body, DigitalOcean::PROVIDER).ok()?;
    let remedy = match id.to_ascii_lowercase().as_str() {
        "unauthorized" | "forbidden" => ": the token needs reserved_ip:read, reserved_ip:update and droplet:read",
        _ => "",
    };
    // A busy Droplet or address has no error ID of its own.
    Some(Explained { passing: message.contains("pending event"), text: format!("{message} ({id}){remedy}") })
}
