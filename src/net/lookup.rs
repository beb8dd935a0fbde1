//! Looks up the names of providers, chats and witnesses, and bridges a slow or failing resolver with their last answers.
//!
//! A name server often fails together with the server that must leave DNS. Checks do not use this, because they must see
//! what is true now. Callers filter the addresses at each use.

use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::host;
use crate::sys::threads::blocking;
use crate::sys::uptime::uptime;

/// How long to wait for a name without a last answer. The C library may spend 5 s on each of two silent name servers.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(12);
/// A lookup that takes longer is slow.
const SLOW: Duration = Duration::from_millis(500);
/// After a slow lookup, the last answer is used at once for this long, so that not every request of a run waits.
const COOLDOWN: Duration = Duration::from_secs(5);
const MAX_AGE: Duration = Duration::from_secs(3600);
/// The runtime has threads for this many concurrent lookups of each handler.
const MAX_LOOKUPS: usize = 2;
const MAX_NAMES: usize = 16;
const MAX_ADDRESSES: usize = 32;

type Addresses = Vec<IpAddr>;

/// The lookups of one handler, or of the witness. Each has its own, so that none can block or displace another's.
pub(crate) struct Lookups {
    permits: Arc<Semaphore>,
    answers: Mutex<Answers>,
}

impl Default for Lookups {
    fn default() -> Self {
        Self { permits: Arc::new(Semaphore::new(MAX_LOOKUPS)), answers: Mutex::default() }
    }
}

impl Lookups {
    /// The addresses of `name`. If the caller stops waiting, a later call still gets the answer.
    pub(crate) async fn resolve(self: &Arc<Self>, name: &str) -> io::Result<Addresses> {
        self.resolve_with(name, host::find_blocking).await
    }

    async fn resolve_with<F>(self: &Arc<Self>, name: &str, ask: F) -> io::Result<Addresses>
    where
        F: FnOnce(&str) -> io::Result<Addresses> + Send + 'static,
    {
        if let Some(last) = self.answers().get(name, uptime())
            && uptime() < last.cooldown_until
        {
            return Ok(last.addresses.clone());
        }

        let mut lookup = pin!(self.clone().look_up(name.to_owned(), ask));
        // This repeats because an earlier lookup of the name may end first.
        loop {
            let error = match timeout(SLOW, &mut lookup).await {
                Ok(Ok(addresses)) => return Ok(addresses),
                Ok(Err(error)) => Some(error),
                Err(_) => None,
            };

            if let Some(last) = self.answers().get(name, uptime()) {
                tracing::debug!(target: "picored::driver", name, "the resolver is slow or fails; using its last answer");
                last.cooldown_until = uptime() + COOLDOWN;
                return Ok(last.addresses.clone());
            }
            if let Some(error) = error {
                return Err(error);
            }
        }
    }

    /// The thread records the answer, because the caller may be gone by then.
    async fn look_up<F>(self: Arc<Self>, name: String, ask: F) -> io::Result<Addresses>
    where
        F: FnOnce(&str) -> io::Result<Addresses> + Send + 'static,
    {
        let permits = self.permits.clone();
        let work = move || {
            let result = ask(&name);
            self.answers().record(name, &result, uptime());
            result
        };
        blocking(&permits, work).await
    }

    fn answers(&self) -> MutexGuard<'_, Answers> {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The last answer for each name, oldest first. Times are the machine's uptime, which includes suspensions.
#[derive(Default)]
struct Answers(Vec<Answer>);

struct Answer {
    name: String,
    addresses: Addresses,
    expires: Duration,
    cooldown_until: Duration,
}

impl Answers {
    fn get(&mut self, name: &str, now: Duration) -> Option<&mut Answer> {
        self.0.iter_mut().find(|answer| answer.name == name && now < answer.expires)
    }

    fn record(&mut self, name: String, result: &io::Result<Addresses>, now: Duration) {
        if result.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::NotFound) {
            return;
        }

        self.0.retain(|answer| answer.name != name);
        let Ok(addresses) = result else { return };

        if self.0.len() == MAX_NAMES {
            self.0.remove(0);
        }
        let addresses = addresses.iter().copied().take(MAX_ADDRESSES).collect();
        self.0.push(Answer { name, addresses, expires: now + MAX_AGE, cooldown_until: now });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const NAME: &str = "api.example.org";

    fn at(last: u8) -> Addresses {
        vec![[192, 0, 2, last].into()]
    }

    fn failing(_: &str) -> io::Result<Addresses> {
        Err(io::Error::other("temporary failure"))
    }

    async fn answered_before() -> Arc<Lookups> {
        let lookups = Arc::<Lookups>::default();
        lookups.resolve_with(NAME, |_| Ok(at(1))).await.unwrap();
        lookups
    }

    async fn all_ended(lookups: &Lookups) {
        drop(lookups.permits.acquire_many(MAX_LOOKUPS as u32).await.unwrap());
    }

    #[tokio::test]
    async fn last_answer_bridges_a_slow_lookup_until_that_ends() {
        let lookups = answered_before().await;
        let (answer, resolver) = mpsc::channel();
        assert_eq!(lookups.resolve_with(NAME, move |_| resolver.recv().unwrap()).await.unwrap(), at(1));

        answer.send(Ok(at(2))).unwrap();
        all_ended(&lookups).await;
        assert_eq!(lookups.resolve_with(NAME, failing).await.unwrap(), at(2));
        assert!(lookups.resolve_with("other.example.org", failing).await.is_err());
    }

    #[tokio::test]
    async fn name_that_no_longer_exists_loses_its_last_answer() {
        let lookups = answered_before().await;
        lookups.clone().look_up(NAME.into(), |_| Err(io::ErrorKind::NotFound.into())).await.unwrap_err();
        assert!(lookups.resolve_with(NAME, failing).await.is_err());
    }

    #[tokio::test]
    async fn abandoned_lookup_holds_its_permit_and_serves_the_next_call() {
        let lookups = Arc::<Lookups>::default();
        let (answer, resolver) = mpsc::channel();
        let first = lookups.resolve_with(NAME, move |_| resolver.recv().unwrap());
        assert!(timeout(SLOW * 2, first).await.is_err(), "without a last answer it keeps waiting");
        assert_eq!(lookups.permits.available_permits(), MAX_LOOKUPS - 1);
        assert_eq!(lookups.resolve_with("other.example.org", |_| Ok(at(7))).await.unwrap(), at(7));

        answer.send(Ok(at(1))).unwrap();
        all_ended(&lookups).await;
        assert_eq!(lookups.resolve_with(NAME, failing).await.unwrap(), at(1));
    }

    #[tokio::test]
    async fn lookup_waits_for_a_permit() {
        let lookups = Arc::<Lookups>::default();
        let _taken = lookups.permits.acquire_many(MAX_LOOKUPS as u32).await.unwrap();
        assert!(timeout(SLOW / 10, lookups.resolve_with(NAME, |_| Ok(at(1)))).await.is_err());
    }

    #[test]
    fn answers_are_limited_in_age_and_number() {
        let (mut answers, seconds) = (Answers::default(), Duration::from_secs);
        answers.record(NAME.into(), &Ok(at(1)), seconds(0));
        answers.record(NAME.into(), &failing(NAME), seconds(3000));
        assert!(answers.get(NAME, seconds(3599)).is_some());
        assert!(answers.get(NAME, seconds(3600)).is_none());

        for number in 0..MAX_NAMES {
            answers.record(format!("{number}.example.org"), &Ok(at(2)), seconds(0));
        }
        assert!(answers.get(NAME, seconds(0)).is_none());
    }
}
