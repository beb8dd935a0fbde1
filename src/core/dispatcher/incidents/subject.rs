//! What an entry in the list of incidents is about. A new kind of incident needs a variant here, and a file with its findings.

use super::{address, assess, wording};
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::Scope;
use crate::protocol::reports::SubjectNames;
use crate::types::name::{AppName, HandlerName, NodeName};
use crate::types::status::Warning;

/// Something that can fail. Reminders list the subjects in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Updates(Scope),
    Fallback(AppName),
    Primary(AppName),
    NoHealthyServer(AppName),
    Shared(AppName),
    Takeover(HandlerName),
    Served,
    Protection,
    /// An application on a server, or the server itself.
    Server(NodeName, Option<AppName>),
    Certificate(NodeName, AppName),
    Intermittent(NodeName),
    Port(NodeName),
    Local(NodeName),
    Turn(NodeName),
    Warning(Warning),
}

impl Subject {
    /// All subjects that have exactly these names.
    pub(super) fn with_names(names: &SubjectNames) -> Vec<Self> {
        match (names.server.clone(), names.app.clone(), names.handler_digest) {
            (_, Some(app), Some(handler)) => vec![Self::Updates((handler, app))],
            (_, None, Some(_)) => names.handler.iter().cloned().map(Self::Takeover).collect(),
            (None, Some(app), None) => {
                [Self::Fallback, Self::Primary, Self::NoHealthyServer, Self::Shared].map(|of| of(app.clone())).into()
            }
            (Some(server), Some(app), None) => {
                vec![Self::Server(server.clone(), Some(app.clone())), Self::Certificate(server, app)]
            }
            (Some(server), None, None) => {
                let parts = [Self::Intermittent, Self::Port, Self::Local, Self::Turn].map(|of| of(server.clone()));
                parts.into_iter().chain([Self::Server(server, None)]).collect()
            }
            (None, None, None) => Warning::all().map(Self::Warning).chain([Self::Served, Self::Protection]).collect(),
        }
    }

    /// Whether [`Self::with_names`] finds it. Otherwise its incident would stay open when its server or application vanishes.
    pub(super) fn is_found_by_its_names(&self) -> bool {
        let mut names =
            SubjectNames { server: self.server().cloned(), app: self.app().cloned(), ..SubjectNames::default() };
        if let Self::Updates((handler, _)) = self {
            names.handler_digest = Some(*handler);
        }
        if let Self::Takeover(handler) = self {
            names.handler = Some(handler.clone());
            names.handler_digest = Some(ShortDigest::of_name(handler));
        }

        Self::with_names(&names).contains(self)
    }

    /// Its key in the list of `notifier`.
    pub(super) fn digest(&self, notifier: &HandlerName) -> ShortDigest {
        match self {
            Self::Updates((handler, app)) => ShortDigest::of_records(*handler, app),
            Self::Fallback(app) => ShortDigest::of_choice(app),
            Self::Primary(app) => ShortDigest::of_primary(app),
            Self::NoHealthyServer(app) => ShortDigest::of_scope(notifier, &format!("no healthy server {app}")),
            Self::Shared(app) => ShortDigest::of_shared_failure(app),
            Self::Takeover(handler) => ShortDigest::of_refusal(handler),
            Self::Served => ShortDigest::of_scope(notifier, "still served"),
            Self::Protection => ShortDigest::of_protection(),
            Self::Server(server, app) => assess::subject(server, app.as_ref()),
            Self::Certificate(server, app) => ShortDigest::of_certificate(app, server),
            Self::Intermittent(server) => ShortDigest::of_intermittent(server),
            Self::Port(server) => ShortDigest::of_closed_ports(server),
            Self::Local(server) => ShortDigest::of_fault(server),
            Self::Turn(server) => ShortDigest::of_turn(server),
            Self::Warning(warning) => ShortDigest::of_scope(notifier, &format!("warning {}", warning.name())),
        }
    }

    /// The attribute `incident`. Subjects that have the same one share an alert.
    pub(super) fn incident(&self) -> String {
        match self {
            Self::Updates(_) => "dns".into(),
            Self::Fallback(app) => format!("fallback/{app}"),
            Self::Primary(app) => format!("primary/{app}"),
            Self::NoHealthyServer(app) => format!("no-healthy-server/{app}"),
            Self::Shared(app) => format!("shared/{app}"),
            Self::Takeover(handler) => format!("takeover/{handler}"),
            Self::Served => "served".into(),
            Self::Protection => "unprotected".into(),
            Self::Server(server, _) => format!("server/{server}"),
            Self::Certificate(..) => "certificate".into(),
            Self::Intermittent(server) => format!("intermittent/{server}"),
            Self::Port(server) => format!("port/{server}"),
            Self::Local(_) => "local".into(),
            Self::Turn(server) => format!("turn/{server}"),
            Self::Warning(warning) => format!("warning/{}", warning.name()),
        }
    }

    /// The usual attribute `cause`. That of a server depends on its condition.
    pub(super) const fn cause(&self) -> Option<&'static str> {
        Some(match self {
            Self::Updates(_) => "dns",
            Self::Fallback(_) => "fallback",
            Self::Primary(_) => "primary",
            Self::NoHealthyServer(_) => "no-healthy-server",
            Self::Shared(_) => "shared",
            Self::Takeover(_) => "takeover",
            Self::Served => "served",
            Self::Protection | Self::Warning(_) => wording::RISK,
            Self::Server(..) => return None,
            Self::Certificate(..) => "certificate",
            Self::Intermittent(_) => "intermittent",
            Self::Port(_) => address::CAUSE,
            Self::Local(_) => "local",
            Self::Turn(_) => "turn",
        })
    }

    pub(super) const fn server(&self) -> Option<&NodeName> {
        match self {
            Self::Server(server, _)
            | Self::Certificate(server, _)
            | Self::Intermittent(server)
            | Self::Port(server)
            | Self::Local(server)
            | Self::Turn(server) => Some(server),
            Self::Updates(_)
            | Self::Fallback(_)
            | Self::Primary(_)
            | Self::NoHealthyServer(_)
            | Self::Shared(_)
            | Self::Takeover(_)
            | Self::Served
            | Self::Protection
            | Self::Warning(_) => None,
        }
    }

    pub(super) const fn app(&self) -> Option<&AppName> {
        match self {
            Self::Updates((_, app))
            | Self::Fallback(app)
            | Self::Primary(app)
            | Self::NoHealthyServer(app)
            | Self::Shared(app)
            | Self::Server(_, Some(app))
            | Self::Certificate(_, app) => Some(app),
            Self::Takeover(_)
            | Self::Served
            | Self::Protection
            | Self::Server(_, None)
            | Self::Intermittent(_)
            | Self::Port(_)
            | Self::Local(_)
            | Self::Turn(_)
            | Self::Warning(_) => None,
        }
    }
}
