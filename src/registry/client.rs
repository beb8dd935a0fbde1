//! The OCI distribution protocol: manifests and blobs of one repository, over HTTP/1.
//!
//! Credentials are sent only to the registry and the token server it names. Redirects to other origins are followed
//! without credentials, and only if the config allows them. Every body has a size limit and is hashed as it arrives.

use std::io::Write;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::header::{HeaderMap, HeaderValue, LINK, LOCATION, RETRY_AFTER};
use hyper::{Method, StatusCode};
use picored_core::config::{Reference, Registry};
use picored_core::permissions::policy::{Origin, Scheme};
use picored_core::types::digest::Digest;
use ring::digest::{Context, SHA256};
use serde::Deserialize;
use tokio::time::timeout;
use url::Url;

use super::RegistryError;
use super::challenge::Challenge;
use super::credentials::{self, Found};
use super::manifest::{Descriptor, Index, MANIFEST, Manifest, sanitize};
use super::transport::{self, IDLE_TIMEOUT, Payload, Reply, origin, tls_for};
use crate::net::tls::Tls;

/// Maximum number of redirects per request.
const MAX_REDIRECTS: usize = 3;
/// Maximum size of a manifest, a signature or a token response.
const MAX_TEXT_BYTES: u64 = 1 << 20;
/// Maximum number of pages, and total size in bytes, of a list of referrers or tags.
const MAX_PAGES: usize = 1000;
const MAX_LIST_BYTES: u64 = 16 << 20;

/// One page of a repository's tags. An empty repository has `null`.
#[derive(Deserialize)]
struct TagList {
    tags: Option<Vec<String>>,
}

/// A client for one repository, with its authentication state.
pub(super) struct Client<'r> {
    rules: &'r Registry,
    /// The repository's name in messages: `ghcr.io/acme/dns`.
    place: String,
    /// `https://HOST/v2/REPOSITORY`
    base: Url,
    tls: Tls,
    reference: &'r Reference,
    /// The `Authorization` header, set once the registry has sent a challenge.
    authorization: Option<HeaderValue>,
    /// The result of the credential lookup, used for advice when access is denied.
    found: Found,
    /// Whether the current request writes.
    is_pushing: bool,
}

impl<'r> Client<'r> {
    pub(super) fn new(reference: &'r Reference, rules: &'r Registry) -> Result<Self, RegistryError> {
        let (registry, repository) = (reference.registry(), reference.repository());
        let place = format!("{registry}/{repository}");
        let tls = tls_for(rules)?;
        let scheme = if rules.plain_http { Scheme::Http } else { Scheme::Https };
        // Docker Hub serves its API under a different host name.
        let host = if registry == "docker.io" { "registry-1.docker.io" } else { registry };
        let base = format!("{scheme}://{host}/v2/{repository}").parse();
        let base = base.map_err(|error: url::ParseError| RegistryError::Unreachable {
            place: place.clone(),
            why: error.to_string(),
        })?;
        Ok(Self { rules, place, base, tls, reference, authorization: None, found: Found::default(), is_pushing: false })
    }

    /// Fetches a manifest by tag or `sha256:` digest and returns it with its digest, which must match `pinned`.
    pub(super) async fn manifest(
        &mut self,
        name: &str,
        pinned: Option<&Digest>,
    ) -> Result<(Digest, Manifest), RegistryError> {
        let answer = self.get(self.url(&format!("manifests/{name}")), name).await?;
        let kind = answer.response.headers().get(hyper::header::CONTENT_TYPE).cloned();
        let mut text = Vec::new();
        let (_, digest) = self.read("the manifest", answer, MAX_TEXT_BYTES, &mut text).await?;
        if let Some(&pinned) = pinned.filter(|pinned| **pinned != digest) {
            let is_layer = serde_json::from_slice(&text).is_ok_and(|it: Manifest| it.has_component(&pinned));
            return Err(match name.starts_with("sha256:") {
                true => RegistryError::Digest { what: "the manifest", wanted: pinned, found: digest },
                false if is_layer => RegistryError::ComponentDigest { pinned, manifest: Some(digest) },
                false => RegistryError::Moved { tag: name.to_owned(), now: digest, pinned },
            });
        }
        let kind = kind.as_ref().and_then(|kind| kind.to_str().ok()).unwrap_or(MANIFEST);
        let no_component = |why| RegistryError::NoComponent { reference: format!("{} {name}", self.place), why };
        if kind.split(';').next().map(str::trim) != Some(MANIFEST) {
            return Err(no_component(format!("it is {kind}, that of a component is {MANIFEST}")));
        }
        let manifest = serde_json::from_slice::<Manifest>(&text);
        let mut manifest = manifest.map_err(|error| no_component(format!("its manifest cannot be read: {error}")))?;
        manifest.bytes = text;
        Ok((digest, manifest))
    }

    /// Lists the referrers of a manifest, using the referrers API or, if the registry lacks it, the fallback tag.
    pub(super) async fn referrers(&mut self, manifest: &Digest) -> Result<Vec<Descriptor>, RegistryError> {
        // A registry without the referrers API may return any status, or redirect to a web page.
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

    /// Reads all pages of a list and returns the entries that may be signatures, most likely first.
    async fn list(&mut self, path: &str) -> Result<Vec<Descriptor>, RegistryError> {
        const WHAT: &str = "the list of signatures";
        let (mut url, mut found, mut left) = (self.url(path), Vec::new(), MAX_LIST_BYTES);
        for page in 1..=MAX_PAGES {
            // A failure after the first page means the list is incomplete, not that it is absent.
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
            let read = self.read(WHAT, answer, left.min(MAX_TEXT_BYTES), &mut text).await;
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
        let why = format!("{WHAT} has more than {MAX_PAGES} pages");
        Err(RegistryError::Broken { place: self.place.clone(), why })
    }

    /// Reads all pages of the repository's tags.
    pub(super) async fn tags(&mut self) -> Result<Vec<String>, RegistryError> {
        let (mut url, mut found, mut left) = (self.url("tags/list"), Vec::new(), MAX_LIST_BYTES);
        for _ in 0..MAX_PAGES {
            let answer = self.get(url.clone(), "list of tags").await?;
            let next = self.next_page(&url, answer.response.headers())?;

            let mut text = Vec::new();
            left -= self.read("the list of tags", answer, left, &mut text).await?.0;
            let page: TagList = serde_json::from_slice(&text).map_err(|_| self.protocol("it is not a list of tags"))?;
            found.extend(page.tags.unwrap_or_default());

            let Some(next) = next else { return Ok(found) };
            url = next;
        }

        let why = format!("the list of tags has more than {MAX_PAGES} pages");
        Err(RegistryError::Broken { place: self.place.clone(), why })
    }

    /// Returns the URL of the next page, if any: `Link: </v2/...>; rel="next"`.
    pub(super) fn next_page(&self, from: &Url, headers: &HeaderMap) -> Result<Option<Url>, RegistryError> {
        let links = headers.get_all(LINK).iter().filter_map(|link| link.to_str().ok());
        let next = links.flat_map(|links| links.split('<').skip(1)).find_map(|link| {
            let (address, rest) = link.split_once('>')?;
            let is_next = rest.split([';', ',']).any(|part| matches!(part.trim(), "rel=\"next\"" | "rel=next"));
            is_next.then_some(address)
        });
        let Some(next) = next else { return Ok(None) };
        let url = resolve(from, next).filter(|url| url.origin() == self.base.origin());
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
        let action = if self.is_pushing { "write" } else { "read" };
        RegistryError::Denied { place, action, status: status.as_u16(), help }
    }

    /// Downloads a small blob (at most `MAX_TEXT_BYTES`) into memory.
    pub(super) async fn text(&mut self, what: &'static str, wanted: &Descriptor) -> Result<Vec<u8>, RegistryError> {
        if wanted.size > MAX_TEXT_BYTES {
            return Err(RegistryError::TooLong { what, limit: MAX_TEXT_BYTES });
        }
        let mut text = Vec::new();
        self.blob(what, wanted, &mut text).await?;
        Ok(text)
    }

    /// Streams a blob to `into`. The written bytes are verified only if this returns `Ok`.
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

    /// Whether the repository has a blob with this digest.
    pub(super) async fn has_blob(&mut self, digest: &Digest) -> bool {
        self.get(self.url(&format!("blobs/sha256:{digest}")), "blob").await.is_ok()
    }

    /// The origin that a reader of this blob is sent to and may not follow. It is not contacted.
    pub(super) async fn blob_redirect(&mut self, digest: &Digest) -> Option<String> {
        match self.get(self.url(&format!("blobs/sha256:{digest}")), "blob").await {
            Err(RegistryError::Redirect { origin, .. }) if origin.starts_with("https://") => Some(origin),
            _ => None,
        }
    }

    /// Uploads a blob in one piece.
    pub(super) async fn put_blob(&mut self, digest: &Digest, bytes: Bytes) -> Result<(), RegistryError> {
        let media_type = "application/octet-stream";
        let (uploads, empty) = (self.url("blobs/uploads/"), Bytes::new());
        let start = Payload { method: Method::POST, media_type, bytes: empty };
        let started = self.send(uploads.clone(), "repository", Some(start)).await?;
        let mut url = self.redirect_target(&uploads, started.response.headers())?;
        url.query_pairs_mut().append_pair("digest", &format!("sha256:{digest}"));
        self.send(url, "upload", Some(Payload { method: Method::PUT, media_type, bytes })).await.map(drop)
    }

    /// Uploads a manifest whose blobs are there, and lets `tag` name it.
    pub(super) async fn put_manifest(&mut self, tag: &str, bytes: Bytes) -> Result<(), RegistryError> {
        let payload = Payload { method: Method::PUT, media_type: MANIFEST, bytes };
        self.send(self.url(&format!("manifests/{tag}")), "repository", Some(payload)).await.map(drop)
    }

    async fn get(&mut self, url: Url, what: &str) -> Result<Reply, RegistryError> {
        self.send(url, what, None).await
    }

    /// Sends a request, handling authentication and redirects, and returns the response if it reports success.
    async fn send(&mut self, mut url: Url, what: &str, payload: Option<Payload>) -> Result<Reply, RegistryError> {
        let (mut redirects, mut authenticated) = (0, false);
        self.is_pushing = payload.is_some();
        loop {
            let is_own = url.origin() == self.base.origin();
            let authorization = self.authorization.as_ref().filter(|_| is_own);
            let answer = transport::send(&self.tls, &url, authorization, payload.clone()).await?;
            let (status, headers) = (answer.response.status(), answer.response.headers());
            let place = url.host_str().filter(|_| !is_own).unwrap_or(&self.place).to_owned();
            match status {
                StatusCode::OK => return Ok(answer),
                StatusCode::CREATED | StatusCode::ACCEPTED if self.is_pushing => return Ok(answer),
                // Authenticate again even after an earlier success, because tokens expire.
                StatusCode::UNAUTHORIZED if is_own && !authenticated => {
                    authenticated = true;
                    self.authorization = Some(self.authenticate(headers).await?);
                }
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => return Err(self.denied(place, status)),
                StatusCode::NOT_FOUND => return Err(RegistryError::Missing { what: what.to_owned(), place }),
                StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                    return Err(busy(place, status, headers));
                }
                status if status.is_redirection() && redirects < MAX_REDIRECTS => {
                    redirects += 1;
                    url = self.redirect_target(&url, headers)?;
                }
                _ if self.is_pushing => {
                    let why = self.error_message(answer).await;
                    return Err(RegistryError::Rejected { place, status: status.as_u16(), why });
                }
                _ => return Err(RegistryError::Status { place, status: status.as_u16() }),
            }
        }
    }

    /// The first message in an error response, with its detail.
    async fn error_message(&self, answer: Reply) -> String {
        let mut text = Vec::new();
        let read = self.read("the error", answer, MAX_TEXT_BYTES, &mut text).await;
        let body: Option<serde_json::Value> = read.ok().and_then(|_| serde_json::from_slice(&text).ok());
        let error = body.as_ref().map_or(&serde_json::Value::Null, |body| &body["errors"][0]);
        let message = sanitize(error["message"].as_str().unwrap_or("it gives no reason"));
        match &error["detail"] {
            serde_json::Value::Null => message,
            serde_json::Value::String(detail) => format!("{message}: {}", sanitize(detail)),
            detail => format!("{message}: {}", sanitize(&detail.to_string())),
        }
    }

    /// Returns the target of a redirect if the config allows following it.
    pub(super) fn redirect_target(&self, from: &Url, headers: &HeaderMap) -> Result<Url, RegistryError> {
        let location = headers.get(LOCATION).and_then(|location| location.to_str().ok());
        let url = location.and_then(|location| resolve(from, location));
        let target = url.as_ref().and_then(|url| origin(url).ok());
        let (Some(url), Some(target)) = (url, target) else {
            let why = "it redirects without a location, or to no web address".into();
            return Err(RegistryError::Protocol { place: self.place.clone(), why });
        };
        if url.origin() == self.base.origin() || self.rules.redirects.iter().any(|allowed| allowed.matches(&target)) {
            return Ok(url);
        }
        let origin = Origin::of(&target).to_string();
        let help = match target.scheme() {
            Scheme::Http => "it is not encrypted".to_owned(),
            Scheme::Https => format!(
                "if the registry stores its blobs there, add to the [[registry]] for {}: redirects = [\"{origin}\"]",
                self.place
            ),
        };
        Err(RegistryError::Redirect { place: self.place.clone(), origin, help })
    }

    /// Answers the registry's challenge with Basic credentials or with a bearer token from its token server.
    async fn authenticate(&mut self, headers: &HeaderMap) -> Result<HeaderValue, RegistryError> {
        let challenge = Challenge::of(headers);
        self.found = credentials::find(self.reference.registry(), self.reference.repository()).await;
        let value = |text: String| {
            HeaderValue::try_from(text).map_err(|_| self.protocol("its token is not a valid header value"))
        };
        let login = &self.found.login;
        let basic = login.basic.as_ref().map(|auth| value(format!("Basic {auth}"))).transpose()?;
        let bearer = match challenge {
            None => return Err(self.protocol("it requires an unsupported authentication scheme")),
            Some(Challenge::Basic) => {
                return basic.ok_or_else(|| self.denied(self.place.clone(), StatusCode::UNAUTHORIZED));
            }
            Some(Challenge::Bearer(bearer)) => bearer,
        };
        let actions = if self.is_pushing { "pull,push" } else { "pull" };
        let scope = format!("repository:{}:{actions}", self.base.path().trim_start_matches("/v2/"));
        let url = bearer.token_url(&scope).ok_or_else(|| self.protocol("it names no token server"))?;
        if url.scheme() != "https" && url.origin() != self.base.origin() {
            return Err(self.protocol("its token server does not use HTTPS"));
        }
        let answer = match login.identity.as_ref().and_then(|identity| bearer.form(&scope, identity)) {
            Some((url, form)) => {
                let form = Payload {
                    method: Method::POST,
                    media_type: "application/x-www-form-urlencoded",
                    bytes: form.into(),
                };
                transport::send(&self.tls, &url, None, Some(form)).await?
            }
            None => transport::send(&self.tls, &url, basic.as_ref(), None).await?,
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
        self.read("the token", answer, MAX_TEXT_BYTES, &mut text).await?;
        let token =
            super::challenge::token(&text).ok_or_else(|| self.protocol("its token server returned no token"))?;
        value(format!("Bearer {token}"))
    }

    /// Streams a body of at most `limit` bytes to `into` and returns its length and digest.
    async fn read(
        &self,
        what: &'static str,
        answer: Reply,
        limit: u64,
        into: &mut dyn Write,
    ) -> Result<(u64, Digest), RegistryError> {
        let broken = |why: String| RegistryError::Broken { place: self.place.clone(), why };
        let (mut body, mut size, mut context) = (answer.response.into_body(), 0, Context::new(&SHA256));
        loop {
            let frame = timeout(IDLE_TIMEOUT, body.frame()).await;
            let frame = frame.map_err(|_| broken(format!("{what} stalled after {size} bytes")))?;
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

/// The URL that `link` names. `blob:https://HOST/` has that host's origin, but neither a host nor a path to send.
fn resolve(from: &Url, link: &str) -> Option<Url> {
    from.join(link).ok().filter(Url::has_host)
}

fn busy(place: String, status: StatusCode, headers: &HeaderMap) -> RegistryError {
    let after = headers.get(RETRY_AFTER).and_then(|after| after.to_str().ok()?.parse::<u32>().ok());
    let when = after.map_or_else(|| "later".into(), |seconds| format!("in {seconds} s"));
    RegistryError::Busy { place, status: status.as_u16(), when }
}
