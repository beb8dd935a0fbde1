//! Executes `picored chosen`. Part of the driver.

use hyper::StatusCode;
use picored_core::node::JobVerdict;
use picored_core::types::name::AppName;

use super::Driver;
use crate::admin::{ApiError, Choice, Reply};

impl Driver {
    pub(super) fn ask_chosen(&mut self, app: AppName, reply: Reply<Choice>) {
        match self.node.ask_chosen(self.clock.now(), &app) {
            Ok(id) => drop(self.job_callers.insert(id, (app, reply))),
            Err(error) => drop(reply.send(Err(ApiError::new(StatusCode::NOT_FOUND, error.to_string())))),
        }
    }

    pub(super) fn on_job_verdict(&mut self, id: u64, verdict: &JobVerdict) {
        if let Some((app, reply)) = self.job_callers.remove(&id) {
            let _ = reply.send(Ok(Choice::new(&self.reload.config().node.name, &app, verdict)));
        }
    }
}
