//! The checks that the node asks for. Each is a task whose result becomes an input. Part of the driver.

use std::path::Path;
use std::sync::Arc;

use hyper::StatusCode;
use picored_core::boundary::visit::Visit;
use picored_core::config::App;
use picored_core::node::{Input, website_ports};
use picored_core::types::certificate::Certificate;
use picored_core::types::failure::Failure;
use picored_core::types::name::AppName;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{Driver, Report, wall};
use crate::admin::{ApiError, Reply, TriedCheck};
use crate::checks::Prober;
use crate::handler::Secrets;
use crate::net::tls::Tls;
use crate::storage::config_file;

impl Driver {
    /// Checks one of this node's applications.
    pub(super) fn check(&mut self, number: u64, app: App) {
        let prober = self.prober.for_site(self.node.published_names(&app.name), self.node.visitor_ports(&app));
        let metrics = self.metrics.clone();
        let history = self.check_history.clone();
        let reports = self.reports.0.clone();
        self.start_check(number, async move {
            let (begun, mut certificate) = (Instant::now(), Certificate::Unchecked);
            let result = prober.probe_with_certificate(&app, &mut certificate).await;
            let took = begun.elapsed();
            metrics.checked(app.name.as_str(), took);
            if let Some(history) = history {
                history.note(wall(), app.name.as_str(), result.is_ok(), took);
            }
            if certificate != Certificate::Unchecked && app.check.watches_certificate() {
                // This fails only after the driver has ended.
                let _ = reports.send(Report::Node(Input::Certificate(app.name, certificate))).await;
            }
            result
        });
    }

    /// Makes one check of the application `name` as the config file has it, whether or not that has been reloaded. It fails
    /// for all that the running checks remember, or a push would report that a broken server passes.
    pub(super) fn try_check(&self, name: AppName, reply: Reply<TriedCheck>) {
        let path = self.reload.path().to_owned();
        let names = self.node.published_names(&name);
        let tls = self.handlers.host().tls();
        let running = self.prober.clone();
        tokio::spawn(async move {
            let prepared = tokio::task::spawn_blocking(move || prepare_trial(&path, &name, names, tls)).await;
            let answer = match prepared.unwrap_or_else(|fault| Err(fault.to_string())) {
                Ok((prober, app)) => {
                    let prober = prober.with_memory_of(&running);
                    Ok(TriedCheck { error: Box::pin(prober.probe(&app)).await.err() })
                }
                Err(reason) => Err(ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, reason)),
            };
            // The caller may be gone.
            let _ = reply.send(answer);
        });
    }

    /// Checks whether the witness answers.
    pub(super) fn ask_witness(&mut self, number: u64, app: App) {
        let prober = self.prober.clone();
        self.start_check(number, async move { prober.reach(&app).await.map_err(Failure::from) });
    }

    /// Checks another member's application from outside.
    pub(super) fn observe(&mut self, number: u64, app: App) {
        let prober = self.prober.clone();
        self.start_check(number, async move { prober.observe(&app).await });
    }

    /// Makes a test visit.
    pub(super) fn visit(&self, visit: Box<Visit>) {
        let prober = self.prober.clone();
        self.start(async move { Input::Visited(visit.number, Box::new(Box::pin(prober.visit(&visit)).await)) });
    }

    fn start_check(&mut self, number: u64, check: impl Future<Output = Result<(), Failure>> + Send + 'static) {
        let check = self.start(async move { Input::CheckDone { number, result: contained(check).await } });
        self.checks.insert(number, check);
    }
}

/// Reads the application `name` from the config at `path`. It is published under `names` so far.
fn prepare_trial(path: &Path, name: &AppName, mut names: Vec<String>, tls: Arc<Tls>) -> Result<(Prober, App), String> {
    let config = config_file::read(path).map_err(|error| format!("{error:#}"))?;
    let app =
        config.apps.iter().find(|app| app.name == *name).ok_or_else(|| format!("the config does not check {name}"))?;
    let prober = Prober::new(std::slice::from_ref(app), tls).map_err(|errors| errors[0].to_string())?;
    let prober = prober.redacting(Secrets::read_for_daemon(&config, &[]).map_err(|errors| errors[0].to_string())?);

    names.extend(config.published_names(app));
    let address = config.node.advertise.unwrap_or(config.node.bind).ip();
    let ports = config.cluster.test_visits.then(|| website_ports(app, address));
    Ok((prober.for_site(names, ports), app.clone()))
}

/// Runs a check in its own task, so that a panic becomes a failed result. Dropping the future aborts the task.
async fn contained(check: impl Future<Output = Result<(), Failure>> + Send + 'static) -> Result<(), Failure> {
    let mut task = JoinSet::new();
    task.spawn(check);
    match task.join_next().await {
        Some(Ok(result)) => result,
        Some(Err(fault)) => Err(format!("the check could not be made: {fault}").into()),
        None => Err("the check was lost".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_fault_in_a_check_is_a_bad_result() {
        let reason = contained(async { panic!("for the test") }).await.unwrap_err().text;
        assert!(reason.contains("for the test"), "{reason}");
        assert_eq!(contained(async { Ok(()) }).await, Ok(()));
    }
}
