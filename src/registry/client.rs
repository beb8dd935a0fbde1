//! The reading half of the OCI distribution protocol: manifests and blobs of one repository, over HTTP/1.
//!
//! Who we are is told to the registry itself and to the token server that it names, and to nobody else. Sent elsewhere,
//! for the bytes, we go without credentials, and only where the config allows it. All that is read has a limit and is
//! hashed while it comes.

use std::io::Write;

use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderValue, LINK, LOCATION, RETRY_AFTER};
use picored_core::config::{Reference, Registry};
use picored_core::permissions::policy::{Origin, Scheme};
use picored_core::types::digest::Digest;
use ring::digest::{Context, SHA256};
use tokio::time::timeout;
use url::Url;

use super::RegistryError;
use super::challenge::Challenge;
use super::credentials::{self, Found};
use super::manifest::{Descriptor, Index, MANIFEST, Manifest};
use super::transport::{self, Answer, SILENCE, origin, trusting};
use crate::net::tls::Tls;

/// So often we are sent on for one question.
const REDIRECTS: usize = 3;
/// Room for a manifest, a signature, or what a token server says.
const TEXT_LIMIT: u64 = 1 << 20;
/// How many pages, and how many bytes in all, a list of referrers may have.
const PAGES: usize = 1000;
const LIST_LIMIT: u64 = 16 << 20;

/// A repository of a registry, and what we have become to it.
pub(super) struct Client<'r> {
    rules: &'r Registry,
    /// As messages call it: `ghcr.io/acme/dns`.
    place: String,
    /// `https://HOST/v2/REPOSITORY`
    base: Url,
    tls: Tls,
    reference: &'r Reference,
    /// What the registry accepted, once it has asked for something.
    authorization: Option<HeaderValue>,
    /// What we could have said, for the advice where it was not enough.
    found: Found,
}

impl<'r> Client<'r> {
    pub(super) fn new(reference: &'r Reference, rules: &'r Registry) -> Result<Self, RegistryError> {
        let (registry, repository) = (reference.registry(), reference.repository());
        let place = format!("{registry}/{repository}");
        let tls = trusting(rules)?;
        let scheme = if rules.plain_http { Scheme::Http } else { Scheme::Https };
        // Docker's own registry answers at another name than it has.
        let host = if registry == "docker.io" { "registry-1.docker.io" } else { registry };
        let base = format!("{scheme}://{host}/v2/{repository}").parse();
        let base = base.map_err(|error: url::ParseError| RegistryError::Unreachable {
            place: place.clone(),
            why: error.to_string(),
        })?;
        Ok(Self { rules, place, base, tls, reference, authorization: None, found: Found::default() })
    }

    /// The manifest of this tag or `sha256:` digest, and its own digest, which has to be the `pinned` one.
    pub(super) async fn manifest(
        &mut self,
        name: &str,
        pinned: Option<&Digest>,
    ) -> Result<(Digest, Manifest), RegistryError> {
        let answer = self.get(self.url(&format!("manifests/{name}")), name).await?;
        let kind = answer.response.headers().get(hyper::header::CONTENT_TYPE).cloned();
        let mut text = Vec::new();
        let (_, digest) = self.read("the manifest", answer, TEXT_LIMIT, &mut text).await?;
        if let Some(&pinned) = pinned.filter(|pinned| **pinned != digest) {
            return Err(match name.starts_with("sha256:") {
                true => RegistryError::Digest { what: "the manifest", wanted: pinned, found: digest },
                false => RegistryError::Moved { tag: name.to_owned(), now: digest, pinned },
            });
        }
        let kind = kind.as_ref().and_then(|kind| kind.to_str().ok()).unwrap_or(MANIFEST);
        let no_component = |why| RegistryError::NoComponent { reference: format!("{} {name}", self.place), why };
        if kind.split(';').next().map(str::trim) != Some(MANIFEST) {
            return Err(no_component(format!("it is {kind}, that of a component is {MANIFEST}")));
        }
        let manifest = serde_json::from_slice(&text);
        Ok((digest, manifest.map_err(|error| no_component(format!("its manifest cannot be read: {error}")))?))
    }

    /// What says that it refers to this manifest: the registry's own list, or where it keeps none, that under a tag.
    pub(super) async fn referrers(&mut self, manifest: &Digest) -> Result<Vec<Descriptor>, RegistryError> {
        // A registry without such a list may say so in any way, and send us to a page for people.
        match self.list(&format!("referrers/sha256:{manifest}")).await {
            Ok(list) if !list.is_empty() => return Ok(list),
            Err(
                error @ (RegistryError::Unreachable { .. } | RegistryError::Busy { .. } | RegistryError::Broken { .. }),
            ) => return Err(error),
            Ok(_) | Err(_) => {}
        }
        match self.list(&format!("manifests/sha256-{manifest}")).await {
            Err(RegistryError::Missing { .. } | RegistryError::Status { .. }) => Ok(Vec::new()),
            list => list,
        }
    }

    /// Those in a list that may be signatures, from its first page to the last. The likely ones come first.
    async fn list(&mut self, path: &str) -> Result<Vec<Descriptor>, RegistryError> {
        const WHAT: &str = "the list of signatures";
        let (mut url, mut found, mut left) = (self.url(path), Vec::new(), LIST_LIMIT);
        for page in 1..=PAGES {
            // What breaks off says nothing of what would have followed.
            let broken = |error: RegistryError, place: &str| match (page, error) {
                (1, error) => error,
                (_, error @ (RegistryError::Unreachable { .. } | RegistryError::Busy { .. })) => error,
                (_, error) => {
                    let why = format!("page {page} of {WHAT} cannot be read: {error}");
                    RegistryError::Broken { place: place.to_owned(), why }
                }
            };
            let answer = self.get(url.clone(), path).await.map_err(|error| broken(error, &self.place))?;
            let next = self.next_page(&url, answer.response.headers())?;
            let mut text = Vec::new();
            let read = self.read(WHAT, answer, left.min(TEXT_LIMIT), &mut text).await;
            left -= read.map_err(|error| broken(error, &self.place))?.0;
            let index = serde_json::from_slice(&text).map(|Index { manifests }| manifests);
            let index = index.map_err(|error| self.protocol(&error.to_string()));
            let index = index.map_err(|error| broken(error, &self.place))?;
            found.extend(index.into_iter().filter(Descriptor::may_be_signature));
            let Some(next) = next else {
                found.sort_by_key(|referrer| !referrer.is_bundle());
                return Ok(found);
            };
            url = next;
        }
        let why = format!("{WHAT} has more than {PAGES} pages");
        Err(RegistryError::Broken { place: self.place.clone(), why })
    }

    /// Where the next page of a list is, if there is one: `Link: </v2/...>; rel="next"`.
    fn next_page(&self, from: &Url, headers: &HeaderMap) -> Result<Option<Url>, RegistryError> {
        let links = headers.get_all(LINK).iter().filter_map(|link| link.to_str().ok());
        let next = links.flat_map(|links| links.split('<').skip(1)).find_map(|link| {
            let (address, rest) = link.split_once('>')?;
            let is_next = rest.split([';', ',']).any(|part| matches!(part.trim(), "rel=\"next\"" | "rel=next"));
            is_next.then_some(address)
        });
        let Some(next) = next else { return Ok(None) };
        let url = from.join(next).ok().filter(|url| url.origin() == self.base.origin());
        url.map(Some).ok_or_else(|| self.protocol("the next page of a list is on another server"))
    }

    fn url(&self, path: &str) -> Url {
        let mut url = self.base.clone();
        url.set_path(&format!("{}/{path}", self.base.path()));
        url
    }

    fn protocol(&self, why: &str) -> RegistryError {
        RegistryError::Protocol { place: self.place.clone(), why: why.to_owned() }
    }

    fn denied(&self, place: String, status: StatusCode) -> RegistryError {
        let help = self.found.advice(self.reference.registry());
        RegistryError::Denied { place, status: status.as_u16(), help }
    }

    /// What the descriptor names, if it is not too large for a text.
    pub(super) async fn text(&mut self, what: &'static str, wanted: &Descriptor) -> Result<Vec<u8>, RegistryError> {
        if wanted.size > TEXT_LIMIT {
            return Err(RegistryError::TooLong { what, limit: TEXT_LIMIT });
        }
        let mut text = Vec::new();
        self.blob(what, wanted, &mut text).await?;
        Ok(text)
    }

    /// Writes what the descriptor names to `into`. It is what it was said to be only if there is no error.
    pub(super) async fn blob(
        &mut self,
        what: &'static str,
        wanted: &Descriptor,
        into: &mut dyn Write,
    ) -> Result<(), RegistryError> {
        let digest = wanted.sha256().map_err(|why| RegistryError::Protocol { place: self.place.clone(), why })?;
        let answer = self.get(self.url(&format!("blobs/{}", wanted.digest)), &wanted.digest).await?;
        let (size, found) = self.read(what, answer, wanted.size, into).await?;
        if size < wanted.size {
            return Err(RegistryError::Truncated { what, wanted: wanted.size, found: size });
        }
        if found != digest {
            return Err(RegistryError::Digest { what, wanted: digest, found });
        }
        Ok(())
    }

    /// The answer to a question that was answered well.
    async fn get(&mut self, mut url: Url, what: &str) -> Result<Answer, RegistryError> {
        let (mut redirects, mut introduced) = (0, false);
        loop {
            let is_own = url.origin() == self.base.origin();
            let authorization = self.authorization.as_ref().filter(|_| is_own);
            let answer = transport::ask(&self.tls, &url, authorization, None).await?;
            let (status, headers) = (answer.response.status(), answer.response.headers());
            let place = url.host_str().filter(|_| !is_own).unwrap_or(&self.place).to_owned();
            match status {
                StatusCode::OK => return Ok(answer),
                // Also where something was accepted before: tokens run out.
                StatusCode::UNAUTHORIZED if is_own && !introduced => {
                    introduced = true;
                    self.authorization = Some(self.introduce(headers).await?);
                }
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => return Err(self.denied(place, status)),
                StatusCode::NOT_FOUND => return Err(RegistryError::Missing { what: what.to_owned(), place }),
                StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                    return Err(busy(place, status, headers));
                }
                status if status.is_redirection() && redirects < REDIRECTS => {
                    redirects += 1;
                    url = self.sent_on(&url, headers)?;
                }
                _ => return Err(RegistryError::Status { place, status: status.as_u16() }),
            }
        }
    }

    /// Where a redirect leads, if we may go there.
    fn sent_on(&self, from: &Url, headers: &HeaderMap) -> Result<Url, RegistryError> {
        let location = headers.get(LOCATION).and_then(|location| location.to_str().ok());
        let url = location.and_then(|location| from.join(location).ok());
        let target = url.as_ref().and_then(|url| origin(url).ok());
        let (Some(url), Some(target)) = (url, target) else {
            let why = "it sends us on without saying where, or to no web address".into();
            return Err(RegistryError::Protocol { place: self.place.clone(), why });
        };
        if url.origin() == self.base.origin() || self.rules.redirects.iter().any(|allowed| allowed.matches(&target)) {
            return Ok(url);
        }
        let origin = Origin::of(&target).to_string();
        let help = match target.scheme() {
            Scheme::Http => "it is not encrypted".to_owned(),
            Scheme::Https => format!(
                "if that is where it keeps its bytes, add to the [[registry]] for {}: redirects = [\"{origin}\"]",
                self.place
            ),
        };
        Err(RegistryError::Redirect { place: self.place.clone(), origin, help })
    }

    /// Does what the registry asks for before it answers: names us, or has a token server do so.
    async fn introduce(&mut self, headers: &HeaderMap) -> Result<HeaderValue, RegistryError> {
        let challenge = Challenge::of(headers);
        self.found = credentials::find(self.reference.registry(), self.reference.repository()).await;
        let value = |text: String| HeaderValue::try_from(text).map_err(|_| self.protocol("its token cannot be sent"));
        let login = &self.found.login;
        let basic = login.basic.as_ref().map(|auth| value(format!("Basic {auth}"))).transpose()?;
        let bearer = match challenge {
            None => return Err(self.protocol("it asks for a login in a way that picored does not know")),
            Some(Challenge::Basic) => {
                return basic.ok_or_else(|| self.denied(self.place.clone(), StatusCode::UNAUTHORIZED));
            }
            Some(Challenge::Bearer(bearer)) => bearer,
        };
        let scope = format!("repository:{}:pull", self.base.path().trim_start_matches("/v2/"));
        let url = bearer.token_url(&scope).ok_or_else(|| self.protocol("it names no token server"))?;
        if url.scheme() != "https" && url.origin() != self.base.origin() {
            return Err(self.protocol("its token server is not encrypted"));
        }
        let answer = match login.identity.as_ref().and_then(|identity| bearer.form(&scope, identity)) {
            Some((url, form)) => transport::ask(&self.tls, &url, None, Some(form)).await?,
            None => transport::ask(&self.tls, &url, basic.as_ref(), None).await?,
        };
        let (status, headers) = (answer.response.status(), answer.response.headers());
        let place = url.host_str().unwrap_or_default().to_owned();
        if matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
            return Err(busy(place, status, headers));
        }
        if status.is_client_error() {
            return Err(self.denied(place, status));
        }
        if status != StatusCode::OK {
            return Err(RegistryError::Status { place, status: status.as_u16() });
        }
        let mut text = Vec::new();
        self.read("the token", answer, TEXT_LIMIT, &mut text).await?;
        let token = super::challenge::token(&text).ok_or_else(|| self.protocol("its token server gives no token"))?;
        value(format!("Bearer {token}"))
    }

    /// Writes the body, of at most `limit` bytes, to `into`: how long it was, and its digest.
    async fn read(
        &self,
        what: &'static str,
        answer: Answer,
        limit: u64,
        into: &mut dyn Write,
    ) -> Result<(u64, Digest), RegistryError> {
        let broken = |why: String| RegistryError::Broken { place: self.place.clone(), why };
        let (mut body, mut size, mut context) = (answer.response.into_body(), 0, Context::new(&SHA256));
        loop {
            let frame = timeout(SILENCE, body.frame()).await;
            let frame = frame.map_err(|_| broken(format!("{what} stops coming after {size} bytes")))?;
            let Some(frame) = frame else { break };
            let frame = frame.map_err(|_| broken(format!("{what} breaks off after {size} bytes")))?;
            let Some(bytes) = frame.data_ref() else { continue };
            size += bytes.len() as u64;
            if size > limit {
                return Err(RegistryError::TooLong { what, limit });
            }
            context.update(bytes);
            into.write_all(bytes)?;
        }
        let digest = context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes");
        Ok((size, Digest::new(digest)))
    }
}

fn busy(place: String, status: StatusCode, headers: &HeaderMap) -> RegistryError {
    let after = headers.get(RETRY_AFTER).and_then(|after| after.to_str().ok()?.parse::<u32>().ok());
    let when = after.map_or_else(|| "later".into(), |seconds| format!("in {seconds} s"));
    RegistryError::Busy { place, status: status.as_u16(), when }
}
