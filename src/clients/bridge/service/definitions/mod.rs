//! Validates, stores and lists the definitions that arrive over HTTP or QMF.

mod lending;

use super::owner::{self, Owner};
use super::store::{self, Control, Record, StoreError};
use super::vault::Sealed;
use super::{Settings, SharedSettings};
use crate::definition::federation::{self, Upstream};
use crate::definition::native::Definition;
use crate::definition::qpid::{Link, LinkRoute};
use crate::definition::secrets::{self, Secrets};
use crate::definition::{Component, from_json, shovel};
use crate::ends::Grant;
use crate::pump::Key;
use crate::route::{Place, Route};
use fairlead_engine::Broker;
use fairlead_engine::administration::MAX_BRIDGE_BYTES;
use fairlead_engine::events::Actor;
use parking_lot::Mutex;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;

/// Why a request about bridges has failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request is wrong, for this reason.
    #[error("{0}")]
    Invalid(String),
    /// The named object does not exist.
    #[error("no {0}")]
    NotFound(String),
    /// The change was not stored.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// A definition to store.
#[derive(Clone)]
pub struct Proposal {
    /// Its kind.
    pub component: Component,
    /// Its virtual host and name.
    pub key: Key,
    /// The definition. Masked secrets keep the stored ones.
    pub value: Json,
    /// Who gives it.
    pub owner: Owner,
    /// Whether it runs.
    pub start: Start,
    /// Whether it survives a restart. Only Qpid's links and routes can be transient.
    pub is_durable: bool,
}

/// Whether a definition takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// A new one runs. An existing one stays paused or running.
    IfNew,
    /// A new one is paused. An existing one stays paused or running.
    Later,
    /// It runs, even if it was created paused.
    Now,
}

/// What storing a definition does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is new.
    Created,
    /// It replaces another one.
    Changed,
    /// Only its owner changes, or the user who can read its secrets.
    Adopted,
    /// It is stored already.
    Unchanged,
}

/// A valid definition that is not stored yet.
pub struct Prepared {
    /// What storing it will do.
    pub outcome: Outcome,
    component: Component,
    key: Key,
    record: Record,
    is_durable: bool,
    /// The ends, for the audit log.
    summary: Option<String>,
}

/// A definition as it is shown or exported.
pub struct Listed {
    /// Its virtual host and name.
    pub key: Key,
    /// The definition.
    pub value: Json,
    /// Whether secrets are masked in it.
    pub is_masked: bool,
    /// The user whose permissions restrict it, unless it has full access. It is empty if the owner may no longer run it.
    pub restricted_to: Option<Arc<str>>,
    /// Whether it survives a restart.
    pub is_durable: bool,
}

/// The definitions of this broker, other than those of the configuration file.
pub struct Definitions {
    broker: Arc<Broker>,
    settings: SharedSettings,
    /// The definitions that end with this process.
    transient: Mutex<BTreeMap<(Component, Key), Record>>,
    /// Counts the changes that do not pass through the engine.
    pub(super) version: AtomicU64,
    pub(super) changed: Notify,
}

pub(super) fn describe(component: Component, (vhost, name): &Key) -> String {
    format!("{} '{name}' in virtual host '{vhost}'", component.name())
}

/// The associated data of a definition's encrypted secrets.
fn context(component: Component, (vhost, name): &Key) -> String {
    format!("{}\0{vhost}\0{name}", component.name())
}

pub(super) fn audit(by: Option<&Actor>, what: &str, (vhost, name): &Key, to: Option<&str>) {
    let (peer, user) = (by.map(|by| tracing::field::display(by.peer)), by.map(|by| &*by.user));
    tracing::info!(target: "audit", audit = "change", peer, user, vhost = &**vhost, name = &**name, to, "{what}");
}

impl Prepared {
    /// The kind, name and virtual host, for reports.
    #[must_use]
    pub fn subject(&self) -> String {
        describe(self.component, &self.key)
    }

    /// Whether it will be paused.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.record.paused
    }
}

impl Definitions {
    pub(super) fn new(broker: Arc<Broker>, settings: SharedSettings) -> Definitions {
        Definitions {
            broker,
            settings,
            transient: Mutex::default(),
            version: AtomicU64::new(0),
            changed: Notify::new(),
        }
    }

    pub(super) fn note_change(&self) {
        self.version.fetch_add(1, Ordering::Release);
        self.changed.notify_one();
    }

    /// A record, and whether it is durable.
    pub(super) fn find(&self, component: Component, key: &Key) -> Option<(Record, bool)> {
        let transient =
            self.transient.lock().get(&(component, key.clone())).map(|record| (record.clone(), false));
        transient.or_else(|| Some((store::read(&self.broker, &store::record_key(component, key))?, true)))
    }

    /// All records of a component, and whether each is durable.
    pub(super) fn records(&self, component: Component) -> BTreeMap<Key, (Record, bool)> {
        let mut all: BTreeMap<_, _> =
            store::records(&self.broker, component).map(|(key, it)| (key, (it, true))).collect();
        let transient = self.transient.lock();
        let transient = transient.iter().filter(|((of, _), _)| *of == component);
        all.extend(transient.map(|((_, key), record)| (key.clone(), (record.clone(), false))));
        all
    }

    fn secrets_of(&self, component: Component, key: &Key, record: &Record) -> Result<Secrets, String> {
        record.secrets.open(self.settings.load().key.as_ref(), &context(component, key))
    }

    /// The definition with its secrets.
    pub(super) fn reveal(&self, component: Component, key: &Key, record: &Record) -> Result<Json, String> {
        Ok(secrets::reveal(&record.value, &self.secrets_of(component, key, record)?))
    }

    /// The definition with its secrets, if it has some and `reader` gave all of them. Writes an audit line.
    #[must_use]
    pub fn read_back(&self, component: Component, key: &Key, reader: &Owner, by: &Actor) -> Option<Json> {
        let (record, _) = self.find(component, key)?;
        let secrets =
            self.secrets_of(component, key, &record).ok().filter(|it| lending::is_author(reader, it))?;
        let (vhost, name, what) = (&*key.0, &*key.1, component.name());
        tracing::info!(target: "audit", audit = "change", peer = %by.peer, user = &*by.user, vhost, name, "{what} read with its passwords");
        Some(secrets::reveal(&record.value, &secrets))
    }

    /// The definitions of one component. The caller must audit a listing `with_secrets`.
    #[must_use]
    pub fn list(&self, component: Component, with_secrets: bool) -> Vec<Listed> {
        let listed = |(key, (record, is_durable)): (Key, (Record, bool))| {
            let revealed = with_secrets.then(|| self.reveal(component, &key, &record).ok()).flatten();
            let is_masked = revealed.is_none() && record.secrets != Sealed::Plain(Secrets::new());
            let grant = owner::grant(&record.owner, &self.broker, &self.settings.load(), &key.0);
            let restricted_to = grant.map_or(Some(Arc::default()), |it| it.is_restricted.then_some(it.user));
            Listed { key, value: revealed.unwrap_or(record.value), is_masked, restricted_to, is_durable }
        };
        self.records(component).into_iter().map(listed).collect()
    }

    /// Validates a definition without storing it. Its virtual host need not exist yet.
    ///
    /// # Errors
    /// The definition is wrong, or its owner may not create it.
    pub fn prepare(&self, proposal: Proposal) -> Result<Prepared, String> {
        let Proposal { component, key, mut value, owner, start, is_durable } = proposal;
        let (settings, before) = (self.settings.load(), self.find(component, &key));
        self.check_name(component, &key, &settings)?;
        if before.as_ref().is_some_and(|(_, was_durable)| *was_durable != is_durable) {
            return Err("it exists with another durability, expected it to be deleted first".to_owned());
        }
        let before = before.map(|(record, _)| record);
        // Secrets that cannot be decrypted any more can be replaced.
        let stored = before.as_ref().and_then(|it| self.secrets_of(component, &key, it).ok());
        let grant = owner::grant(&owner, &self.broker, &settings, &key.0)?;
        let may_keep = !grant.is_restricted || before.as_ref().is_none_or(|it| it.owner == owner);
        let secrets =
            lending::extract(&mut value, stored.as_ref().unwrap_or(&Secrets::new()), &owner, may_keep)?;
        // An error may quote a value of the wrong type, so the masked definition is checked first.
        self.validate(component, &key, &value, (&owner, &grant))?;
        let summary = self.validate(component, &key, &secrets::reveal(&value, &secrets), (&owner, &grant))?;
        let paused = match (start, &before) {
            (Start::Now, _) | (Start::IfNew, None) => false,
            (Start::Later, None) => component.is_pausable(),
            (_, Some(before)) => before.paused,
        };
        let sealed = Sealed::seal(&secrets, settings.key.as_ref(), &context(component, &key))?;
        let record = Record { value, secrets: sealed, owner, paused };
        let size = serde_json::to_vec(&record).map_or(0, |json| json.len());
        if size > MAX_BRIDGE_BYTES {
            return Err(format!("the definition takes {size} bytes, expected at most {MAX_BRIDGE_BYTES}"));
        }
        let is_same = |it: &Record| {
            (&it.value, it.paused, it.secrets.is_encrypted())
                == (&record.value, paused, record.secrets.is_encrypted())
                && stored.as_ref().is_some_and(|stored| lending::are_equal(stored, &secrets))
        };
        let outcome = match before {
            None => Outcome::Created,
            Some(before) if !is_same(&before) => Outcome::Changed,
            Some(before) if before.owner != record.owner || stored.as_ref() != Some(&secrets) => {
                Outcome::Adopted
            }
            Some(_) => Outcome::Unchanged,
        };
        Ok(Prepared { outcome, component, key, record, is_durable, summary })
    }

    /// Bridges of all origins share the names of a virtual host.
    fn check_name(&self, component: Component, key: &Key, settings: &Settings) -> Result<(), String> {
        let name = &*key.1;
        if !(1..=255).contains(&name.len()) {
            return Err(format!("the name has {} bytes, expected 1 to 255", name.len()));
        }
        let rival = match component {
            Component::Bridge => Component::Shovel,
            Component::Shovel => Component::Bridge,
            Component::UpstreamSet if name == federation::ALL => {
                return Err("the set 'all' is built in".to_owned());
            }
            _ => return Ok(()),
        };
        if super::catalog::is_reserved(name) {
            Err("the name has a reserved prefix, expected neither 'federation:' nor 'qpid:'".to_owned())
        } else if settings.routes.iter().any(|it| it.key == *key) {
            Err("the configuration file has a bridge with this name: change it there".to_owned())
        } else if self.find(rival, key).is_some() {
            Err(format!("a {} with this name exists, expected another name", rival.name()))
        } else {
            Ok(())
        }
    }

    /// Returns a description of the ends.
    fn validate(
        &self,
        component: Component,
        key: &Key,
        value: &Json,
        (owner, grant): (&Owner, &Grant),
    ) -> Result<Option<String>, String> {
        let (settings, (vhost, name)) = (self.settings.load(), key);
        let of_route = |route: Route| {
            let Route { from, source, to, target, .. } = route;
            (Some(format!("from {source} at {from} to {target} at {to}")), vec![from, to])
        };
        let of_place = |place: Place| (Some(place.to_string()), vec![place]);
        let (summary, places) = match component {
            Component::Bridge => of_route(native_route(value, vhost, (owner, grant), &settings)?),
            Component::Shovel => of_route(shovel::route(value, (vhost, name), "")?),
            Component::Upstream => of_place(Upstream::parse(value, None)?.place),
            Component::UpstreamSet => {
                for (upstream, member) in federation::members(value)? {
                    self.check_member(owner, &(Arc::clone(vhost), upstream.into()), member)?;
                }
                (None, Vec::new())
            }
            Component::QpidLink => of_place(Place::Remote(Arc::new(from_json::<Link>(value)?.remote()?))),
            Component::QpidRoute => {
                // In an import, the link may not be stored yet.
                let any_link = Link { host: "link".to_owned(), port: 1, ..Link::default() };
                let (route, link_route) =
                    from_json::<LinkRoute>(value).and_then(|it| Ok((it.route(vhost, &any_link)?, it)))?;
                (
                    Some(format!(
                        "from {} to {} over link '{}'",
                        route.source, route.target, link_route.link
                    )),
                    Vec::new(),
                )
            }
        };
        places.iter().filter_map(Place::remote).try_for_each(|remote| grant.check(remote, &settings))?;
        Ok(summary)
    }

    /// Checks that the owner of a set may override the keys in `member`. An upstream can be created after its set,
    /// so the catalog repeats this check.
    pub(super) fn check_member(&self, owner: &Owner, upstream: &Key, member: &Json) -> Result<(), String> {
        let Err(refusal) = lending::check_foreign_member(&upstream.1, member) else { return Ok(()) };
        let is_own = self.find(Component::Upstream, upstream).is_none_or(|(it, _)| it.owner == *owner);
        let is_administrator = owner::grant(owner, &self.broker, &self.settings.load(), &upstream.0)
            .is_ok_and(|it| !it.is_restricted);
        if is_own || is_administrator { Ok(()) } else { Err(refusal) }
    }

    /// Checks that this many more definitions may be stored.
    ///
    /// # Errors
    /// `limits.bridges` would be exceeded.
    pub fn check_room(&self, more: usize) -> Result<(), String> {
        let settings = self.settings.load();
        let count = store::count(&self.broker) + self.transient.lock().len() + settings.routes.len();
        let limit = settings.max_bridges;
        if count + more <= limit {
            Ok(())
        } else {
            Err(format!("the limit of {limit} is reached (limits.bridges)"))
        }
    }

    /// Stores a definition for the client `by`, and waits until it is on disk.
    ///
    /// # Errors
    /// There are too many, or the engine refuses the change.
    pub async fn store(&self, prepared: Prepared, by: Option<&Actor>) -> Result<Outcome, Error> {
        let Prepared { outcome, component, key, record, is_durable, summary } = prepared;
        let verb = match outcome {
            Outcome::Unchanged => return Ok(outcome),
            Outcome::Created => self.check_room(1).map(|()| "created").map_err(Error::Invalid)?,
            Outcome::Changed | Outcome::Adopted => "changed",
        };
        if is_durable && matches!(&record.secrets, Sealed::Plain(secrets) if !secrets.is_empty()) {
            let (vhost, name) = (&*key.0, &*key.1);
            tracing::warn!(
                vhost,
                name,
                "the passwords of a bridge are stored unencrypted: set bridges.key_file"
            );
        }
        let paused = if record.paused { " (paused)" } else { "" };
        self.replace(component, &key, Some(record), is_durable).await?;
        audit(by, &format!("{} {verb}{paused}", component.name()), &key, summary.as_deref());
        Ok(outcome)
    }

    /// Validates and stores a definition.
    ///
    /// # Errors
    /// See [`Definitions::prepare`] and [`Definitions::store`].
    pub async fn put(&self, proposal: Proposal, by: Option<&Actor>) -> Result<Outcome, Error> {
        let subject = describe(proposal.component, &proposal.key);
        let prepared =
            self.prepare(proposal).map_err(|error| Error::Invalid(format!("{subject:.600}: {error}")))?;
        self.store(prepared, by).await
    }

    /// Deletes a definition. Its bridges stop, and delete their buffer queues.
    ///
    /// # Errors
    /// There is no such definition, or the engine refuses the change.
    pub async fn delete(&self, component: Component, key: &Key, by: Option<&Actor>) -> Result<(), Error> {
        let (_, is_durable) =
            self.find(component, key).ok_or_else(|| Error::NotFound(describe(component, key)))?;
        self.replace(component, key, None, is_durable).await?;
        audit(by, &format!("{} deleted", component.name()), key, None);
        Ok(())
    }

    /// A later bridge with the same name must not inherit a pause. The bridge's node may be down, or crash before it has deleted
    /// the buffer queue.
    fn changes_of_deletion(&self, component: Component, key: &Key) -> Vec<store::Change> {
        let is_hidden = self.settings.load().routes.iter().any(|it| it.key == *key);
        let last = self.find(component, key).map(|(record, _)| record).filter(|_| !is_hidden);
        vec![
            store::change::<Control>(store::control_key(key), None),
            store::change(store::deleted_key(component, key), last.as_ref()),
        ]
    }

    pub(super) async fn replace(
        &self,
        component: Component,
        key: &Key,
        record: Option<Record>,
        is_durable: bool,
    ) -> Result<(), StoreError> {
        if is_durable {
            let mut changes = vec![store::change(store::record_key(component, key), record.as_ref())];
            if store::SINGLE_BRIDGES.contains(&component) {
                changes.extend(match record {
                    Some(_) => store::forget_deleted(&self.broker, key),
                    None => self.changes_of_deletion(component, key),
                });
            }
            store::write(&self.broker, changes).await?;
        } else if let Some(record) = record {
            self.transient.lock().insert((component, key.clone()), record);
        } else {
            self.transient.lock().remove(&(component, key.clone()));
        }
        self.note_change();
        Ok(())
    }
}

/// The route of a stored [`Definition`].
pub(super) fn native_route(
    value: &Json,
    vhost: &str,
    (owner, grant): (&Owner, &Grant),
    settings: &Settings,
) -> Result<Route, String> {
    let definition = from_json::<Definition>(value)?;
    if definition.names_remote() && (grant.is_restricted || *owner == Owner::Anonymous) {
        return Err("only administrators may use the remotes of the configuration file".to_owned());
    }
    definition.route(vhost, &settings.remotes)
}
