//! The requests that a guest began with `http.start` and has not yet received from `http.wait`.
//!
//! Each request is a task, and dropping [`Started`] cancels them all. The memory that they hold is bounded: requests
//! by a budget for which `start` waits, and responses by the run's limit for bodies.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::client::{Client, Ended, Outcome, Request};
use super::queue::MAX_IN_FLIGHT;

pub(super) struct Started {
    client: Arc<Client>,
    next_id: u32,
    tasks: JoinSet<(u32, Ended)>,
    /// In a simulated run, the outcomes by the time at which they arrive, and by id.
    simulated: BTreeMap<(Duration, u32), Outcome>,
    /// The ids beyond the run's limit. They are consecutive, so a guest that starts millions takes no memory.
    refused: Range<u32>,
    /// The bytes that unfinished requests may still hold, out of `capacity`.
    budget: Arc<Semaphore>,
    capacity: u32,
}

impl Started {
    pub(super) fn new(client: Arc<Client>) -> Self {
        let largest = client.limits().request_body_bytes + client.limits().request_header_bytes;
        let capacity = u32::try_from(MAX_IN_FLIGHT * largest).unwrap_or(u32::MAX);
        let budget = Arc::new(Semaphore::new(capacity as usize));
        Self { client, next_id: 0, tasks: JoinSet::new(), simulated: BTreeMap::new(), refused: 0..0, budget, capacity }
    }

    /// Begins a request and returns its id.
    pub(super) async fn start(&mut self, request: Request) -> wasmtime::Result<u32> {
        let id = self.next_id;
        self.next_id = id.saturating_add(1);
        let Ok(slot) = self.client.enqueue() else {
            self.refused = if self.refused.is_empty() { id } else { self.refused.start }..self.next_id;
            return Ok(id);
        };
        let client = self.client.clone();
        if client.egress().mode().is_simulated() {
            let ended = client.send_in_task(slot.await, request).await;
            self.simulated.insert((ended.at, id), ended.outcome);
            return Ok(id);
        }
        let bytes = u32::try_from(request.size()).unwrap_or(u32::MAX).min(self.capacity);
        let reserved = self.budget.clone().acquire_many_owned(bytes).await?;
        self.tasks.spawn(async move {
            let _reserved = reserved;
            (id, client.send(slot.await, request).await)
        });
        Ok(id)
    }

    /// The next request that ends within `limit`.
    pub(super) async fn wait(&mut self, limit: Duration) -> wasmtime::Result<Option<(u32, Outcome)>> {
        if let Some(id) = self.refused.next() {
            return Ok(Some((id, Err(self.client.overflow()))));
        }
        if self.client.egress().mode().is_simulated() {
            return Ok(self.wait_simulated(limit).await);
        }
        let next = async {
            match self.tasks.join_next().await {
                Some(joined) => joined,
                None => std::future::pending().await,
            }
        };
        Ok(timeout(limit, next).await.ok().transpose()?.map(|(id, ended)| (id, ended.outcome)))
    }

    async fn wait_simulated(&mut self, limit: Duration) -> Option<(u32, Outcome)> {
        let clock = self.client.egress().clock();
        let until = clock.simulated() + limit;
        let next =
            self.simulated.first_entry().filter(|first| first.key().0 <= until).map(|first| first.remove_entry());
        clock.advance_to(next.as_ref().map_or(until, |((at, _), _)| *at)).await;
        next.map(|((_, id), outcome)| (id, outcome))
    }
}
