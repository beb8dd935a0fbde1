//! Finds, stores and loads a version of a handler: pinned, from its source, uploaded, awaiting approval, or previous.
//!
//! The result is a version that is compiled and linked and has described itself, or the reason why there is none. These
//! tasks of the driver's `handlers` touch no running handler and pin nothing. Pinned components run from the daemon's
//! own copy, after its digest was checked.

use std::io;
use std::path::Path;
use std::sync::Arc;

use picored_core::config::{Handler, Reference, Source};
use picored_core::lifecycle::{Origin, RequestError};
use picored_core::permissions::approval;
use picored_core::permissions::lock::{Locked, Pin, needs_pin};
use picored_core::permissions::policy::{self, Target};
use picored_core::types::digest::Digest;
use picored_core::types::name::HandlerName;
use picored_core::types::role::PUBLISHES;

use crate::admin::{Provenance, Trial, Upload};
use crate::handler::{self, Description, Host, LoadError, Loaded, MAX_COMPONENT_BYTES};
use crate::storage::state_dir::Components;
use crate::sys::threads::run_blocking;

/// A version that may run.
pub(super) struct Found {
    pub(super) loaded: Arc<Loaded>,
    /// Its entry for the lock. None if it needs no pin.
    pub(super) pin: Option<Pin>,
    /// The digest of the handler's file, if it was read.
    pub(super) source: Option<Digest>,
    /// Whether it comes from an earlier source, because the current one cannot run.
    pub(super) is_of_earlier_source: bool,
    /// What was tried with it.
    pub(super) trials: Vec<Trial>,
}

impl Found {
    /// A version that needs no entry in the lock, or has one already.
    pub(super) const fn unpinned(loaded: Arc<Loaded>) -> Self {
        Self { loaded, pin: None, source: None, is_of_earlier_source: false, trials: Vec::new() }
    }

    /// Warnings to show before a reload replaces `running` with this version.
    pub(super) fn warning(&self, name: &HandlerName, running: Option<&Loaded>) -> Option<String> {
        if self.is_of_earlier_source {
            return Some(format!("{name} keeps its component until `picored handler sync` fetches the new one"));
        }
        let [old, new] = [running?, &self.loaded].map(|loaded| pin(loaded, Provenance::default()));
        new.is_older_than(&old).then(|| format!("{name} is downgraded from {} to {}", old.version, new.version))
    }
}

/// The lock's entry for a component that has described itself.
pub(super) fn pin(loaded: &Loaded, provenance: Provenance) -> Pin {
    let description @ Description { name, version, wants, imports, defaults, .. } = loaded.description();
    let Provenance { reference, signer } = provenance;
    let mut pin = Pin {
        sha256: loaded.digest(),
        name: name.clone(),
        version: version.clone(),
        reference,
        signer,
        imports: imports.iter().cloned().collect(),
        asks: description.asks().map(|want| format!("{} {}", want.kind, want.value)).collect(),
        records_incidents: true,
        grants: approval::granted_wants(loaded.handler(), wants),
        enforced: approval::Enforced::of(loaded.handler(), wants),
        is_failover: defaults.is_failover,
    };
    record_role(&mut pin, loaded.handler());
    pin
}

/// Lists the role of a publisher among the asks of `pin`, unless the section gives it. Earlier releases have not listed it.
fn record_role(pin: &mut Pin, section: &Handler) {
    let ask = format!("{} {}", PUBLISHES.0, PUBLISHES.1);
    if pin.is_failover && section.publishes_by_section() != Some(true) {
        pin.asks.insert(ask);
    } else {
        pin.asks.remove(&ask);
    }
}

/// Refuses a component that describes itself with more rights than its `stored` pin has.
fn check_pin(stored: &Pin, loaded: &Loaded) -> Result<(), String> {
    stored.check_incidents(&pin(loaded, Provenance::default())).map_err(|error| {
        let (name, version) = (&loaded.handler().name, stored.sha256.short());
        format!(
            "{version} cannot run: {error}. To allow that, type `picored handler upgrade {name} FILE` and approve it"
        )
    })
}

/// Loads the version that the config and the lock name: the pinned one, or on first use the one at the source.
///
/// If the source is new and its component cannot run, the component of the earlier source runs on. While the handler runs
/// (`before`), this holds only for a component that is yet to be fetched, so that a reload still refuses a wrong file.
pub(super) async fn of_config(
    host: &Host,
    components: &Components,
    config: &Handler,
    before: Option<Arc<Loaded>>,
) -> Result<Found, String> {
    let (kept, wanted) = (components.clone(), config.clone());
    let config = &*run_blocking(move || Box::new(with_approvals(&kept, wanted))).await?;
    let Refusal { reason, found } = match of_source(host, components, config, before.clone()).await {
        Ok(found) => return Ok(found),
        Err(refusal) => refusal,
    };
    if !needs_pin(config) || before.is_some() && !matches!(config.source, Source::Oci(_)) {
        return Err(reason);
    }

    let successor = found.as_ref().map(|found| found.loaded.handler());
    let earlier = Box::pin(of_earlier_source(host, components, config, before)).await;
    if let Some(earlier) = earlier.filter(|earlier| may_get_token(earlier, config, successor)) {
        return Ok(earlier);
    }
    // Nothing else can run, so the operator gets the chance to approve it.
    found.map(|found| *found).filter(|found| check_approved(components, config, found).is_err()).ok_or(reason)
}

/// Why the component that a section names may not run.
struct Refusal {
    reason: String,
    /// That component, if it could be loaded.
    found: Option<Box<Found>>,
}

impl From<String> for Refusal {
    fn from(reason: String) -> Self {
        Self { reason, found: None }
    }
}

/// Whether the component of an `earlier` source would send the token of `config` only where that config sends it too.
///
/// A short section takes the token's host from its component. When a site moves to another provider, the section gets a new
/// script and a new token. The old script would send that token to the old provider.
fn may_get_token(earlier: &Found, config: &Handler, successor: Option<&Handler>) -> bool {
    if config.derived.deferred.is_none() {
        return true;
    }

    let reference = earlier.pin.as_ref().and_then(|pin| pin.reference.as_ref()?.parse::<Reference>().ok());
    if let (Some(old), Source::Oci(new)) = (reference, &config.source)
        && (old.registry(), old.repository()) == (new.registry(), new.repository())
    {
        return true;
    }

    let receivers = |section: &Handler| {
        Vec::from_iter(section.http.iter().filter(|grant| !grant.auth.is_empty()).map(|grant| grant.origin.clone()))
    };
    let mut intended = receivers(successor.unwrap_or(config));
    intended.extend(config.config.values().filter_map(|url| Some(policy::Origin::of(&Target::canonical(url).ok()?))));
    receivers(earlier.loaded.handler()).iter().all(|origin| intended.contains(origin))
}

/// Refuses a version of the config's section that would wait for an operator's approval instead of running.
pub(super) fn check_approved(components: &Components, config: &Handler, found: &Found) -> Result<(), String> {
    let locked = locked_now(components, config).map_err(|error| error.to_string())?;
    let described = pin(&found.loaded, Provenance::default());
    if locked.is_lost && found.pin.is_some() || !locked.approves(config, &described) {
        let name = &config.name;
        return Err(format!(
            "its component is not approved. Roll it out with `picored handler upgrade {name} --cluster`, or write the \
             section's grants out"
        ));
    }
    Ok(())
}

/// The version that ran before the config named another source.
async fn of_earlier_source(
    host: &Host,
    components: &Components,
    config: &Handler,
    before: Option<Arc<Loaded>>,
) -> Option<Found> {
    let (kept, wanted) = (components.clone(), config.clone());
    let found = run_blocking(move || {
        let earlier = kept.locked().ok()?.filter(|locked| !locked.is_of(&wanted) && !locked.is_lost)?;
        let (place, provenance) = match earlier.pinned.clone() {
            Some(pin) => (intact(&kept, &pin).ok()?, Provenance { reference: pin.reference, signer: pin.signer }),
            None => {
                let bytes = handler::builtin(earlier.source.strip_prefix("builtin:")?).ok()?;
                let place = Source::File(kept.path(&kept.keep_bytes(bytes).ok()?));
                (place, Provenance { reference: Some(earlier.source), signer: None })
            }
        };
        let file = matches!(wanted.source, Source::File(_)).then(|| handler::digest(&wanted.source).ok()).flatten();
        Some((place, provenance, file, earlier.pinned))
    });
    let (place, provenance, source, stored) = found.await.ok()??;
    let loaded = host.load_copy(&at(config, &place), &config.source, before).await.ok()?;
    stored.iter().try_for_each(|stored| check_pin(stored, &loaded)).ok()?;
    Some(Found { pin: Some(pin(&loaded, provenance)), loaded, source, is_of_earlier_source: true, trials: Vec::new() })
}

async fn of_source(
    host: &Host,
    components: &Components,
    config: &Handler,
    before: Option<Arc<Loaded>>,
) -> Result<Found, Refusal> {
    let (kept, wanted) = (components.clone(), config.clone());
    let Choice { place, pin: pinned, locked, source, is_kept } = run_blocking(move || choose(&kept, &wanted)).await??;
    let own = before.as_ref().map(|before| pin(before, Provenance::default()));
    let origin = origin(config, pinned.as_ref().and_then(|pin| pin.reference.as_deref()));
    let mut section = at(config, &place);
    section.derived.is_failover = pinned.as_ref().is_some_and(|pin| pin.is_failover);
    let loaded = host.load_copy(&section, &origin, before).await;
    let loaded = loaded.map_err(|error| error_text(&error, &place, &config.source.to_string()))?;
    pinned.iter().try_for_each(|stored| check_pin(stored, &loaded))?;
    let is_new = pinned.is_none() && needs_pin(config) && is_kept;
    let pin = if is_new { Some(pin(&loaded, Provenance::default())) } else { pinned };
    let admitted = pin.iter().filter(|_| is_new).try_for_each(|new| locked.admit(new, own.as_ref(), config));

    let source = source.or_else(|| pin.is_none().then(|| loaded.digest()));
    let found = Found { pin, source, ..Found::unpinned(loaded) };
    match admitted {
        Ok(()) => Ok(found),
        Err(reason) => Err(Refusal { reason, found: Some(Box::new(found)) }),
    }
}

/// Where a handler's component is, its entry in the lock, and what the handler's file holds.
struct Choice {
    place: Source,
    pin: Option<Pin>,
    locked: Locked,
    source: Option<Digest>,
    /// Whether the state directory has a copy, which a pin requires.
    is_kept: bool,
}

/// The handler's entry in the lock, if it is about the present source. picored's own handlers run without one.
pub(super) fn locked_now(components: &Components, config: &Handler) -> io::Result<Locked> {
    match components.locked() {
        Err(_) if !needs_pin(config) => Ok(Locked::new(config)),
        known => {
            let mut locked = Locked::of_now(known?, config);
            let pins = [&mut locked.pinned, &mut locked.before, &mut locked.held, &mut locked.replaced];
            pins.into_iter().flatten().for_each(|pin| record_role(pin, config));
            Ok(locked)
        }
    }
}

/// `config` with what the lock says about its token. An unreadable lock is reported when a version is to be pinned.
pub(super) fn with_approvals(components: &Components, config: Handler) -> Handler {
    if config.derived.deferred.is_none() {
        return config;
    }
    locked_now(components, &config).unwrap_or_default().with_approvals(config)
}

fn choose(components: &Components, config: &Handler) -> Result<Choice, String> {
    let locked = locked_now(components, config).map_err(|error| error.to_string())?;
    let known: Vec<Pin> = [&locked.pinned, &locked.before].into_iter().flatten().cloned().collect();
    if locked.is_lost && needs_pin(config) {
        // For an operator to look at: the component that already waits, or the one that ran.
        let waiting = locked.held.as_ref().map(|held| held.sha256).or_else(|| components.newest());
        let copy = waiting.map(|digest| Source::File(components.path(&digest)));
        let is_whole = |copy: &Source| handler::digest(copy).is_ok_and(|found| Some(found) == waiting);
        if let Some(place) = copy.filter(is_whole) {
            return Ok(Choice { place, pin: None, locked, source: None, is_kept: true });
        }
    }
    // A missing file does not affect the pinned component.
    let file = match &config.source {
        Source::File(path) if needs_pin(config) => Some((path, handler::digest(&config.source))),
        _ => None,
    };
    let source = file.as_ref().and_then(|(_, held)| held.as_ref().ok().copied());
    for pin in &known {
        match intact(components, pin) {
            Ok(place) => return Ok(Choice { place, pin: Some(pin.clone()), locked, source, is_kept: true }),
            Err(error) => {
                let (handler, version) = (&config.name, pin.sha256.short());
                let text = "the copy of a pinned component is damaged";
                tracing::error!(target: "picored::handler", %handler, version, error, "{text}");
            }
        }
    }
    let Some((path, held)) = file else {
        return Ok(Choice { place: config.source.clone(), pin: None, locked, source: None, is_kept: true });
    };
    held.map_err(|error| error.to_string())?;
    let digest = match keep(components, path) {
        Ok(digest) => digest,
        Err(reason) if known.is_empty() && !locked.is_lost => {
            let text = "it runs from its file for now, and a later start pins it";
            tracing::error!(target: "picored::handler", handler = %config.name, reason, text, "a component is not pinned");
            return Ok(Choice { place: config.source.clone(), pin: None, locked, source: None, is_kept: false });
        }
        Err(reason) => return Err(reason),
    };
    let pin = known.iter().find(|pin| pin.sha256 == digest).cloned();
    if pin.is_none() && !known.is_empty() {
        return Err(format!(
            "the copy of its pinned component is damaged, and {} holds another: if that is the right one, say `picored \
             handler upgrade {} {}`",
            config.source,
            config.name,
            path.display()
        ));
    }
    Ok(Choice { place: Source::File(components.path(&digest)), pin, locked, source: Some(digest), is_kept: true })
}

/// The stored copy of a component, if its digest matches the lock.
fn intact(components: &Components, pin: &Pin) -> Result<Source, String> {
    let place = Source::File(components.path(&pin.sha256));
    match handler::digest(&place) {
        Ok(found) if found == pin.sha256 => Ok(place),
        Ok(_) => Err(format!("{place} holds other bytes")),
        Err(error) => Err(error.to_string()),
    }
}

fn keep(components: &Components, file: &Path) -> Result<Digest, String> {
    components.keep(file, MAX_COMPONENT_BYTES).map_err(|error| format!("cannot keep a copy of the component: {error}"))
}

/// Loads the version that an operator uploaded.
pub(super) async fn of_upload(
    host: Host,
    components: Components,
    config: Handler,
    before: Option<Arc<Loaded>>,
    sent: Arc<(Upload, Provenance)>,
) -> Result<Found, RequestError> {
    const NAME: &str = "the component";
    let (source, provenance) = (config.source.clone(), sent.1.clone());
    let kept = run_blocking(move || {
        let upload = &sent.0;
        let sent = Source::File(upload.path().to_owned());
        handler::digest(&sent).map_err(|error| RequestError::Unfit(error_text(&error, &sent, NAME)))?;
        let digest = keep(&components, upload.path()).map_err(RequestError::Disk)?;
        let held = handler::digest(&source).ok();
        Ok((digest, Source::File(components.path(&digest)), held))
    });
    let (digest, place, source) = kept.await.map_err(RequestError::Fault)??;
    let loaded = match before {
        Some(before) if before.digest() == digest => before,
        before => {
            let origin = origin(&config, provenance.reference.as_deref());
            let loaded = host.load_copy(&at(&config, &place), &origin, before).await;
            loaded.map_err(|error| RequestError::Unfit(error_text(&error, &place, NAME)))?
        }
    };
    // The built-in component is not pinned, so that the next release of picored replaces it.
    let is_builtin = !needs_pin(&config) && source == Some(digest);
    let pin = (!is_builtin).then(|| pin(&loaded, provenance));
    Ok(Found { pin, source: source.filter(|_| needs_pin(&config)), ..Found::unpinned(loaded) })
}

/// The version that waits for approval, if it is `version`.
pub(super) async fn of_held(
    host: Host,
    components: Components,
    config: Handler,
    before: Option<Arc<Loaded>>,
    version: Digest,
) -> Result<Found, RequestError> {
    let held = locked(&components, &config).await?.and_then(|locked| locked.held);
    let Some(held) = held.filter(|held| held.sha256 == version) else {
        let reason =
            format!("no component {version} of {} waits to be approved: see `picored handler list`", config.name);
        return Err(RequestError::Conflict(reason));
    };
    // An older release has not shown whether it asks for incidents, so the approval does not cover that.
    of_pin(&host, components, &config, before, Pin { records_incidents: true, ..held }).await
}

/// The version for a rollback: the one that was pinned before, or else picored's own.
pub(super) async fn of_previous(
    host: Host,
    components: Components,
    config: Handler,
    before: Option<Arc<Loaded>>,
    origin: Origin,
) -> Result<Found, RequestError> {
    let locked = locked(&components, &config).await?.unwrap_or_default();
    let pin = if origin == Origin::Earlier { locked.earlier_pin().cloned() } else { locked.before };
    match pin {
        Some(pin) => of_pin(&host, components, &config, before, pin).await,
        None if locked.pinned.is_some() && !needs_pin(&config) => {
            let loaded =
                host.load_after(&config, before).await.map_err(|error| RequestError::Unfit(error.to_string()))?;
            Ok(Found::unpinned(loaded))
        }
        _ => {
            let name = &config.name;
            let reason = format!(
                "there is nothing to go back to: no previous version is stored. `picored handler upgrade {name} FILE` \
                 installs any other"
            );
            Err(RequestError::Conflict(reason))
        }
    }
}

/// The handler's present entry in the lock.
async fn locked(components: &Components, config: &Handler) -> Result<Option<Locked>, RequestError> {
    let components = components.clone();
    let locked = run_blocking(move || components.locked()).await.map_err(RequestError::Fault)?;
    Ok(locked.map_err(|error| RequestError::Fault(error.to_string()))?.filter(|locked| locked.is_of(config)))
}

/// Loads the component that a pin names.
async fn of_pin(
    host: &Host,
    components: Components,
    config: &Handler,
    before: Option<Arc<Loaded>>,
    pin: Pin,
) -> Result<Found, RequestError> {
    let looked = run_blocking(move || intact(&components, &pin).map(|place| (place, pin)));
    let (place, pin) = looked.await.map_err(RequestError::Fault)?.map_err(RequestError::Unfit)?;
    let loaded = host.load_copy(&at(config, &place), &origin(config, pin.reference.as_deref()), before).await;
    let loaded = loaded.map_err(|error| RequestError::Unfit(error_text(&error, &place, "the component")))?;
    check_pin(&pin, &loaded).map_err(RequestError::Unfit)?;
    Ok(Found { pin: Some(pin), ..Found::unpinned(loaded) })
}

/// Loads the handler's file, if its digest differs from `known`, the digest at the last read.
pub(super) async fn of_file(
    host: Host,
    components: Components,
    config: Handler,
    before: Option<Arc<Loaded>>,
    known: Option<Digest>,
) -> Result<Option<Found>, RequestError> {
    let source = config.source.clone();
    let digest = run_blocking(move || handler::digest(&source)).await.map_err(RequestError::Fault)?;
    if known == Some(digest.map_err(|error| RequestError::Unfit(error.to_string()))?) {
        return Ok(None);
    }
    let place = match &config.source {
        Source::File(path) if needs_pin(&config) => {
            let path = path.clone();
            let kept =
                run_blocking(move || keep(&components, &path).map(|digest| Source::File(components.path(&digest))));
            kept.await.map_err(RequestError::Fault)?.map_err(RequestError::Fault)?
        }
        source => source.clone(),
    };
    let loaded = host.load_copy(&at(&config, &place), &config.source, before).await;
    let loaded = loaded.map_err(|error| RequestError::Unfit(error_text(&error, &place, &config.source.to_string())))?;
    let pin = needs_pin(&config).then(|| pin(&loaded, Provenance::default()));
    let source = Some(loaded.digest());
    Ok(Some(Found { pin, source, ..Found::unpinned(loaded) }))
}

/// The handler, with its component at this path.
fn at(config: &Handler, place: &Source) -> Handler {
    Handler { source: place.clone(), ..config.clone() }
}

/// Where the operator has a version: the file that its `reference` names, or else the handler's source.
fn origin(config: &Handler, reference: Option<&str>) -> Source {
    let sent = reference.and_then(|reference| reference.strip_prefix("file:"));
    sent.map_or_else(|| config.source.clone(), |path| Source::File(path.into()))
}

/// Why a component cannot run. The text has the `name` that the operator knows, not the path of the copy.
fn error_text(error: &LoadError, place: &Source, name: &str) -> String {
    error.to_string().replace(&place.to_string(), name)
}
