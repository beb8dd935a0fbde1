//! A client for a provider's JSON API, and the loop over the pages of a listing. The host adds the credentials.

use serde::de::DeserializeOwned;

use crate::http::{Explain, Request, Response, json};
use crate::{Failure, config};

/// A listing may use half of a run's requests.
const MAX_PAGES: usize = 50;

/// The URLs below one prefix of a JSON API.
#[derive(Clone, Debug)]
pub struct Api {
    provider: &'static str,
    prefix: String,
    explain: Explain,
}

impl Api {
    /// The prefix is the config key `api`, or else `default`, followed by `path`. `explain` parses the API's errors.
    pub fn configured(provider: &'static str, default: &str, path: &str, explain: Explain) -> Result<Self, Failure> {
        let api = config::optional("api")?;
        let prefix = format!("{}{path}", api.as_deref().unwrap_or(default).trim_end_matches('/'));
        Ok(Self { provider, prefix, explain })
    }

    /// A request for the prefix followed by `rest`.
    pub fn request(&self, method: &str, rest: &str) -> Request {
        let request = Request::new(method, &format!("{}{rest}", self.prefix));
        request.header("accept", "application/json").explained_by(self.explain).throttled_if(Response::is_timed_refusal)
    }

    /// Sends a GET request, and parses the answer.
    pub fn get<T: DeserializeOwned>(&self, rest: &str) -> Result<T, Failure> {
        json(&self.request("GET", rest).send()?.body, self.provider)
    }
}

/// The items of all pages. `fetch` gets a page's number or cursor, and returns its items and the cursor of the next page.
pub fn pages<C, T>(
    first: C,
    mut fetch: impl FnMut(C) -> Result<(Vec<T>, Option<C>), Failure>,
) -> Result<Vec<T>, Failure> {
    let (mut all, mut cursor) = (Vec::new(), first);
    for _ in 0..MAX_PAGES {
        let (items, next) = fetch(cursor)?;
        all.extend(items);
        let Some(next) = next else { return Ok(all) };
        cursor = next;
    }
    Err(Failure::Permanent(format!("the zone has more than {MAX_PAGES} pages of records: use a smaller zone")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listing_is_complete_or_fails() {
        let list = |last| pages(1, |page| Ok((vec![page], (page < last).then_some(page + 1))));
        assert_eq!(list(3).unwrap(), [1, 2, 3]);
        assert!(matches!(list(MAX_PAGES + 1), Err(Failure::Permanent(_))));
    }
}
