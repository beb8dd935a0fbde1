//! The state of the cluster. All calls of one run see the same snapshot.
//!
//! On top of the generated functions, this module reads tags, selects the application to publish and parses its
//! addresses.

pub use crate::bindings::picored::handler::cluster::{
    Endpoint, EndpointSet, Instance, Member, apps, endpoints, instances, members, node, revision,
};
use crate::{Event, Failure, Outcome, config, record::Wanted};

impl Member {
    /// The member's tags that the handler is granted, as keys and values.
    pub fn tags(&self) -> impl Iterator<Item = (&str, &str)> {
        tags(&self.attributes)
    }

    /// The value of one of the [tags](Self::tags).
    pub fn tag(&self, key: &str) -> Option<&str> {
        tag(&self.attributes, key)
    }
}

impl Endpoint {
    /// The granted tags as keys and values: those of the member, overridden by those of the application on it.
    pub fn tags(&self) -> impl Iterator<Item = (&str, &str)> {
        tags(&self.attributes)
    }

    /// The value of one of the [tags](Self::tags).
    pub fn tag(&self, key: &str) -> Option<&str> {
        tag(&self.attributes, key)
    }

    /// Address and port as `192.0.2.1:80` or `[2001:db8::1]:80`, which is the form that the shape `{endpoint}` matches.
    pub fn socket(&self) -> String {
        let Self { address, port, .. } = self;
        if address.contains(':') { format!("[{address}]:{port}") } else { format!("{address}:{port}") }
    }
}

impl Instance {
    /// When this node first saw that health, in RFC 3339 with milliseconds, UTC.
    pub fn since(&self) -> &str {
        self.attribute("since").unwrap_or_default()
    }

    /// The error of the failed check, if this node knows it. Escape it, because it quotes the application.
    pub fn reason(&self) -> Option<&str> {
        self.attribute("reason")
    }

    /// The granted tags as keys and values: those of the member, overridden by those of the application on it.
    pub fn tags(&self) -> impl Iterator<Item = (&str, &str)> {
        tags(&self.attributes)
    }

    /// The value of one of the [tags](Self::tags).
    pub fn tag(&self, key: &str) -> Option<&str> {
        tag(&self.attributes, key)
    }

    fn attribute(&self, key: &str) -> Option<&str> {
        self.attributes.iter().find(|(found, _)| found == key).map(|(_, value)| value.as_str())
    }
}

fn tags(attributes: &[(String, String)]) -> impl Iterator<Item = (&str, &str)> {
    attributes.iter().filter_map(|(key, value)| Some((key.strip_prefix("tag:")?, value.as_str())))
}

fn tag<'a>(attributes: &'a [(String, String)], key: &str) -> Option<&'a str> {
    tags(attributes).find(|(found, _)| *found == key).map(|(_, value)| value)
}

/// The application to publish: the value of the config key `key`, or else the only application that the handler sees.
pub fn app(key: &str) -> Result<String, Failure> {
    choose(key, config::optional(key)?, apps())
}

/// Calls `publish` for [the application to publish](app), unless the event concerns another application. Only runs for
/// the same application are serialised, so such a run could undo a newer write.
pub fn publish(
    key: &str,
    event: &Event,
    publish: impl FnOnce(&str) -> Result<Outcome, Failure>,
) -> Result<Outcome, Failure> {
    let app = app(key)?;
    match &event.app {
        Some(other) if *other != app => {
            // An empty name tells the host that this run confirms no record.
            Ok(Outcome::unchanged(format!("this handler only publishes `{app}`")).with_dns_record("", []))
        }
        _ => publish(&app),
    }
}

/// The addresses to publish for `app`.
pub fn wanted(app: &str) -> Result<Wanted, Failure> {
    let set = endpoints(app).map_err(|reason| Failure::Retry(format!("application `{app}`: {reason}")))?;
    Wanted::from_endpoints(&set)
}

fn choose(key: &str, configured: Option<String>, mut seen: Vec<String>) -> Result<String, Failure> {
    match configured {
        Some(app) if seen.contains(&app) => Ok(app),
        Some(app) => Err(config::invalid(
            key,
            format_args!("this handler does not see application `{app}`; it sees {}", list(&seen)),
        )),
        None if seen.len() == 1 => Ok(seen.remove(0)),
        None if seen.is_empty() => {
            Err(Failure::Permanent("this handler sees no application: grant it one".to_string()))
        }
        None => Err(config::invalid(key, format_args!("is needed, since this handler sees {}", list(&seen)))),
    }
}

fn list(apps: &[String]) -> String {
    if apps.is_empty() {
        return "none".to_string();
    }
    apps.iter().map(|app| format!("`{app}`")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(configured: Option<&str>, seen: &[&str]) -> Result<String, String> {
        choose("app", configured.map(str::to_string), seen.iter().map(|app| app.to_string()).collect()).map_err(
            |failure| match failure {
                Failure::Permanent(reason) => reason,
                other => panic!("not permanent: {other:?}"),
            },
        )
    }

    fn endpoint(address: &str, attributes: &[(&str, &str)]) -> Endpoint {
        let attributes = attributes.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        Endpoint { member: "web1".to_string(), address: address.to_string(), port: 80, attributes }
    }

    #[test]
    fn only_tag_attributes_are_tags() {
        let endpoint = endpoint("192.0.2.1", &[("rack", "7"), ("tag:zone", "fra")]);
        assert_eq!(endpoint.tags().collect::<Vec<_>>(), [("zone", "fra")]);
        assert_eq!((endpoint.tag("zone"), endpoint.tag("rack")), (Some("fra"), None));
    }

    #[test]
    fn socket_has_brackets_for_ipv6() {
        assert_eq!(endpoint("192.0.2.1", &[]).socket(), "192.0.2.1:80");
        assert_eq!(endpoint("2001:db8::1", &[]).socket(), "[2001:db8::1]:80");
    }

    #[test]
    fn configured_application_must_be_visible() {
        assert_eq!(chosen(Some("api"), &["api", "www"]), Ok("api".to_string()));
        let problem = "config key `app`: this handler does not see application `db`; it sees `api`, `www`";
        assert_eq!(chosen(Some("db"), &["api", "www"]), Err(problem.to_string()));
        let problem = "config key `app`: this handler does not see application `db`; it sees none";
        assert_eq!(chosen(Some("db"), &[]), Err(problem.to_string()));
    }

    #[test]
    fn without_config_exactly_one_application_must_be_visible() {
        assert_eq!(chosen(None, &["www"]), Ok("www".to_string()));
        let problem = "config key `app`: is needed, since this handler sees `api`, `www`";
        assert_eq!(chosen(None, &["api", "www"]), Err(problem.to_string()));
        assert_eq!(chosen(None, &[]), Err("this handler sees no application: grant it one".to_string()));
    }
}
