//! The port that the clients use, where the check has another one than 80 or 443.
//!
//! Without `port`, picored assumes that such a check leads to an application behind a web server. If the clients connect to the
//! service itself, an unrelated site on port 80 would then decide which servers are in DNS. A script gets no `port` without the flag.

use std::net::IpAddr;

use super::Questions;
use super::prompt::Question;
use crate::cli::common::refusal::WEB_PORTS;
use crate::cli::init::files::answers::{Answers, Check, NONE};
use crate::cli::init::probes::site::LOOPBACK;
use crate::cli::init::probes::{own_address, trial};

const HTTP_PORT: u16 = 80;

impl Questions<'_> {
    pub(super) fn port(&self, answers: &Answers) -> anyhow::Result<Option<u16>> {
        let given = self.args.port.clone();
        // A command whose flags answer all other questions may run unattended, also at a terminal.
        let doubtful = answers.doubtful_port().filter(|_| given.is_none() && self.ask.needs_confirmation());
        if given.is_none() && doubtful.is_none() {
            return Ok(None);
        }

        if let Some(port) = doubtful {
            self.ask.say(&format!(
                "The check uses port {port}, and picored also tests the port of the clients. If they come through a web server \
                 on this machine, answer 80, which includes 443."
            ))?;
        }
        let default = doubtful.map(|port| self.likely_port(answers, port).to_string());
        let read = |text: &str| match text.parse() {
            Ok(port @ 1..) => Ok(Some(port)),
            _ if text == NONE => Ok(None),
            _ => Err(format!("`{text}` is not a port from 1 to 65535")),
        };
        self.ask
            .ask(Question { flag: "--port", text: "The port that the clients use", default, given }, read, |_| Ok(()))
    }

    /// A service that speaks HTTP is usually behind a web server, unless this machine shows otherwise.
    fn likely_port(&self, answers: &Answers, checked: u16) -> u16 {
        let Some(check @ Check::Given(_)) = &answers.check else { return checked };
        if !check.may_be_http() {
            return checked;
        }
        if !self.tries() {
            return HTTP_PORT;
        }

        let published = own_address::local(&answers.publish);
        let has_web_server = |address: &IpAddr| WEB_PORTS.iter().any(|port| trial::listens(*address, *port));
        if published.iter().chain(&LOOPBACK).any(has_web_server) {
            return HTTP_PORT;
        }

        // The web server for a page that only this machine can reach may not be running yet.
        let is_direct = check.is_tcp() || published.iter().any(|address| trial::listens(*address, checked));
        if is_direct { checked } else { HTTP_PORT }
    }
}
