//! Executes `picored maintenance`, for this node or another one. Part of the driver.

use hyper::StatusCode;
use picored_core::node::{Maintenance, RemoteMaintenanceError, TurnRequest};
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::status::{DrillStatus, TurnProgress, TurnStep};

use super::Driver;
use crate::admin::{self, ApiError, Reply};
use crate::sys::uptime::boot_id;

impl Driver {
    pub(super) fn maintain(&mut self, args: admin::Maintenance, reply: Reply<Vec<admin::Maintained>>) {
        let admin::Maintenance { server, app, on, limit, note } = args;
        let (now, order) = (self.clock.now(), MaintenanceOrder { app, on, limit, note });
        if let Some(server) = server.filter(|server| *server != self.reload.config().node.name) {
            match self.node.order_maintenance(now, &server, order) {
                Ok(id) => drop(self.ordered.insert(id, reply)),
                Err(error) => drop(reply.send(Err(api_error(&error)))),
            }
            return;
        }
        let done = self.node.maintain(now, &order).map(response);
        self.reply_when_persisted(done.map_err(|error| ApiError::new(StatusCode::NOT_FOUND, error.to_string())), reply);
    }

    /// Says at the start why this server will stay out of DNS.
    pub(super) fn log_maintenance(&self) {
        for app in self.node.maintained() {
            let text = "`picored maintenance off` puts it back into DNS";
            tracing::info!(target: "picored::node", %app, text, "starting in maintenance");
        }
    }

    pub(super) fn request_turn(&mut self, request: &TurnRequest) -> Result<TurnProgress, ApiError> {
        if request.is_reboot && request.step == TurnStep::Request && boot_id().is_empty() {
            let reason = "the daemon cannot read the kernel's boot id, so it would not notice the reboot: add \
                          Environment=PICORED_BOOT_ID=%b with `systemctl edit picored`, and restart it";
            return Err(ApiError::new(StatusCode::CONFLICT, reason));
        }
        Ok(self.node.request_turn(self.clock.now(), request))
    }

    pub(super) fn record_drill(&mut self, args: admin::RecordDrill, reply: Reply<DrillStatus>) {
        let recorded = self.node.record_drill(self.clock.now(), &args.app, &args.report);
        let unknown = ApiError::new(StatusCode::NOT_FOUND, format!("this server has no application {}", args.app));
        self.reply_when_persisted(recorded.ok_or(unknown), reply);
    }

    /// Replies to an order for another node.
    pub(super) fn on_maintenance_done(&mut self, id: u64, result: Result<Maintenance, RemoteMaintenanceError>) {
        if let Some(reply) = self.ordered.remove(&id) {
            let _ = reply.send(result.map(response).map_err(|error| api_error(&error)));
        }
    }
}

fn response(Maintenance { apps, kept }: Maintenance) -> Vec<admin::Maintained> {
    let maintained = apps.into_iter().map(|(app, term)| admin::Maintained {
        kept: kept.contains(&app),
        until: term.until.map(|until| until.rfc3339()),
        note: term.note.map(|note| note.to_string()),
        app: app.to_string(),
    });
    maintained.collect()
}

fn api_error(error: &RemoteMaintenanceError) -> ApiError {
    let code = match error {
        RemoteMaintenanceError::Unknown(_) | RemoteMaintenanceError::NoSuchApp(..) => StatusCode::NOT_FOUND,
        RemoteMaintenanceError::Absent(_) | RemoteMaintenanceError::Busy => StatusCode::CONFLICT,
        RemoteMaintenanceError::Unconfirmed(_) => StatusCode::GATEWAY_TIMEOUT,
    };
    ApiError::new(code, error.to_string())
}
