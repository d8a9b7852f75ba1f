//! Imports the configured definitions file at startup.
//!
//! The import creates missing objects, and applies the entries that have changed in the file since its last import. An
//! object that was only changed over HTTP keeps its settings, and deleted access and policies stay deleted. To detect
//! changed entries, a digest of each is stored as an annotation. Every node has its own digests, so that a node with an
//! older file does not undo a newer one. The nodes also share the digests of the changes that they have applied, so that each
//! change is applied once.

use super::Imported;
use super::bridges::BridgeImport;
use super::plan::{Plan, Rules, Step};
use super::read::{Definitions, Place};
use crate::answers::Fault;
use crate::api::bindings::properties_key::fnv_1a;
use crate::api::changes::administer;
use crate::api::{Fields, subject};
use fairlead_bridge::Bridges;
use fairlead_bridge::service::Owner;
use fairlead_engine::access::Holder;
use fairlead_engine::administration::{Administration, AnnotationKey, Command, Thing};
use fairlead_engine::auth::{GUEST, Secret};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The beginning of the topic of every importer's annotations.
const TOPICS: &str = "definitions/";
/// The topic for the digests of the changes that any node has applied last.
const APPLIED: &str = "applied definitions/";
/// The names of a user's entries begin with these.
const PASSWORD_OF: &str = "password of ";
const TAGS_OF: &str = "tags of ";
/// The topic for the digests of the entries whose `guest` was deleted. One that an administrator creates later must stay.
const DELETED_GUESTS: &str = "deleted guests/";
/// The name of the digest of the whole file.
const WHOLE_FILE: &str = "file";
/// Marks a history that has digests for limits of -1. A stored history can lack them.
const HAS_REMOVED_LIMITS: &str = "removed limits";
/// Stands for the node in the import of the first user. No node has a name with a space.
pub(super) const FIRST_USER: &str = "first user";

/// Digests by the names of entries.
type Digests = BTreeMap<Arc<str>, Arc<str>>;

struct AtStartup<'a> {
    administration: &'a Administration,
    /// Empty if no import was recorded.
    before: Digests,
    /// The entries that any importer has recorded, with their digests. A missing one was deleted afterwards.
    imported: BTreeSet<(Arc<str>, Arc<str>)>,
    /// Whether an entry without a digest is new. That of a new node may be older than those of the other nodes.
    is_history_known: bool,
    now: Digests,
    applied: Digests,
    /// How often the file has had each entry so far.
    occurrences: BTreeMap<String, usize>,
    /// The entries of the last command.
    last: Vec<Arc<str>>,
    /// The virtual hosts and users that this import creates. They get all their entries, even if those were deleted.
    created: BTreeSet<Holder>,
    /// The entries that could not be applied.
    failed: BTreeSet<Arc<str>>,
    failures: Vec<(Place, String)>,
}

impl AtStartup<'_> {
    /// Records an entry, and returns whether the file has changed it.
    fn note(&mut self, name: String, digest: String) -> bool {
        // A repeated entry has a digest of its own. Otherwise the first one would seem to change at each start.
        let occurrence = self.occurrences.entry(name.clone()).and_modify(|it| *it += 1).or_insert(1);
        let name: Arc<str> = if *occurrence == 1 { name } else { format!("{name} ({occurrence})") }.into();
        let differs = |digests: &Digests| digests.get(&name).is_none_or(|known| **known != *digest);
        let is_changed = self.is_history_known && differs(&self.before) && differs(&self.applied);
        if is_changed {
            self.applied.insert(Arc::clone(&name), digest.as_str().into());
        }
        self.last.push(Arc::clone(&name));
        self.now.insert(name, digest.into());
        is_changed
    }

    /// An entry that returns to the file is new, except one for access. Otherwise one wrong file would undo revocations.
    fn note_absent_entries(&mut self) {
        let [permission, topic] = [Thing::Permission, Thing::TopicPermission].map(|it| format!("{it} "));
        let access = [PASSWORD_OF, TAGS_OF, &permission, &topic];
        for (name, digest) in &self.before {
            if access.iter().any(|start| name.starts_with(start)) && !self.failed.contains(name) {
                self.now.entry(Arc::clone(name)).or_insert_with(|| Arc::clone(digest));
            } else if !self.now.contains_key(name) {
                self.applied.remove(name);
            }
        }
    }

    /// Lets the next startup try the last change again.
    fn forget_last(&mut self) {
        for name in self.last.drain(..) {
            self.now.remove(&name);
            self.applied.remove(&name);
            self.failed.insert(name);
        }
    }
}

impl Rules for AtStartup<'_> {
    fn overwrite(&mut self, command: &Command, object: &Fields) -> Step {
        self.last.clear();
        let digest = |text: String| format!("{:016x}", fnv_1a(text.as_bytes()));
        let (detail, digest) = match command {
            // These are never overwritten.
            Command::DeclareExchange { .. } | Command::DeclareQueue { .. } | Command::Bind { .. } => {
                return Step::Skip;
            }
            Command::PutUser { name, secret, tags, restricts, .. } => {
                let secret = match secret {
                    Some(Secret::Password(password)) => {
                        self.administration.fingerprint(&[name.as_bytes(), b":", password].concat())
                    }
                    Some(Secret::Hash(hash)) => digest(hash.to_string()),
                    Some(Secret::Verifiers(verifiers)) => digest(verifiers.to_string()),
                    // The user keeps its password, so this is no change.
                    None => self
                        .before
                        .get(&*format!("{PASSWORD_OF}{name}"))
                        .map(ToString::to_string)
                        .unwrap_or_default(),
                };
                // An entry without tags has no digest for them, so that adding an empty list is a change.
                let tags =
                    tags.as_ref().map(|tags| tags.iter().map(|tag| format!("{tag},")).collect::<String>());
                let tags = if *restricts {
                    Some(tags.map_or("restricted".to_owned(), |tags| format!("[{tags}] restricted")))
                } else {
                    tags
                }
                .map(digest);
                return match (
                    self.note(format!("{PASSWORD_OF}{name}"), secret),
                    tags.is_some_and(|tags| self.note(format!("{TAGS_OF}{name}"), tags)),
                ) {
                    (true, true) => Step::Apply,
                    (true, false) => Step::OnlySecret,
                    (false, true) => Step::OnlyTags,
                    (false, false) => Step::Skip,
                };
            }
            Command::SetLimit { limit, value, .. } => (limit.name(), value.unwrap_or(u64::MAX).to_string()),
            Command::PutTopicPermission(topic) => (topic.exchange.as_str(), digest(object.canonical())),
            _ => ("", digest(object.canonical())),
        };
        let name = format!("{} {detail}", subject(command));
        let may_be_unrecorded = matches!(command, Command::SetLimit { value: None, .. })
            && !self.before.is_empty()
            && !self.before.contains_key(HAS_REMOVED_LIMITS)
            && !self.before.contains_key(name.as_str());
        if self.note(name, digest) && !may_be_unrecorded { Step::Apply } else { Step::Skip }
    }

    fn creates(&mut self, command: &Command) -> bool {
        let host = |name: &str| Holder::VirtualHost(name.into());
        let user = |name: &str| Holder::User(name.into());
        let parents = match command {
            Command::PutVirtualHost { name, .. } => {
                self.created.insert(host(name));
                return true;
            }
            Command::PutUser { .. } => vec![],
            Command::SetLimit { holder, .. } => vec![holder.clone()],
            Command::PutPermission(it) => vec![host(&it.vhost), user(&it.user)],
            // A missing restriction is the unsafe state, however it came about.
            Command::PutTopicPermission(it) if self.administration.owner_named(&it.user).is_some() => {
                return true;
            }
            Command::PutTopicPermission(it) => vec![host(&it.vhost), user(&it.user)],
            Command::PutPolicy { vhost, .. } | Command::PutOperatorPolicy { vhost, .. } => vec![host(vhost)],
            _ => return true,
        };
        let was_imported =
            |name: &Arc<str>| self.imported.contains(&(Arc::clone(name), Arc::clone(&self.now[name])));
        let was_deleted =
            self.last.iter().all(was_imported) && !parents.iter().any(|it| self.created.contains(it));
        if was_deleted {
            tracing::warn!(
                what = subject(command),
                "an item of the definitions was deleted after its import, and stays deleted"
            );
        } else if let Command::PutUser { name, .. } = command {
            self.created.insert(user(name));
        }
        !was_deleted
    }

    fn failed(&mut self, place: Place, fault: String) -> Result<(), Fault> {
        self.forget_last();
        self.failures.push((place, fault));
        Ok(())
    }

    fn overwrite_bridge(&mut self, subject: &str, definition: &str) -> bool {
        self.last.clear();
        // The definition contains passwords, so its digest must be keyed.
        self.note(subject.to_owned(), self.administration.fingerprint(definition.as_bytes()))
    }

    fn bridge_failed(&mut self) {
        self.forget_last();
    }

    fn reserve(&mut self, _: usize) -> Result<(), Fault> {
        Ok(())
    }
}

fn topic_of(node: &str) -> Arc<str> {
    format!("{TOPICS}{node}/").into()
}

fn digests_of(administration: &Administration, topic: &str) -> Digests {
    administration.annotations(topic).into_iter().map(|(key, digest)| (key.name, digest)).collect()
}

/// The history for an importer without its own: that of an importer of the same file, or else that of the importers whose
/// data it has adopted or restored.
fn inherited(administration: &Administration, whole: &str) -> Digests {
    let mut files = administration.annotations(TOPICS);
    files.retain(|key, _| *key.name == *WHOLE_FILE && key.topic != topic_of(FIRST_USER));
    if let Some((same, _)) = files.iter().find(|(_, digest)| ***digest == *whole) {
        return digests_of(administration, &same.topic);
    }
    // A new node's file may be older than those of the other members.
    let is_member = |key: &AnnotationKey| administration.is_of_member(TOPICS, key);
    let Some(earlier) = files.keys().next_back().filter(|_| !files.keys().any(is_member)) else {
        return Digests::new();
    };
    digests_of(administration, &earlier.topic)
        .into_iter()
        .chain(digests_of(administration, APPLIED))
        .collect()
}

pub(super) fn has_imported(administration: &Administration, node: &str) -> bool {
    !administration.annotations(&topic_of(node)).is_empty()
}

/// Deletes `guest` if an import at startup has created it, and its password is `guest`. Returns whether it has.
pub(super) fn delete_default_guest(administration: &Administration) -> Result<bool, Fault> {
    let name = format!("{PASSWORD_OF}{GUEST}");
    let marks: Vec<_> = (administration.annotations(TOPICS).into_iter())
        .filter(|(key, _)| *key.name == name)
        .map(|(key, digest)| AnnotationKey { topic: DELETED_GUESTS.into(), name: digest, ..key })
        .filter(|mark| administration.annotation(mark).is_none())
        .map(|mark| (mark, Some(Arc::default())))
        .collect();
    let is_default = !marks.is_empty()
        && administration.users().iter().any(|user| *user.name == *GUEST && !user.of_configuration)
        && administration.has_secret(GUEST, &Secret::Password(GUEST.into()));
    if is_default {
        administer(administration, Command::DeleteUser { name: GUEST.to_owned() }, None)?;
        administer(administration, Command::Annotate(marks), None)?;
    }
    Ok(is_default)
}

pub(super) fn import(
    administration: &Administration,
    bridges: &Bridges,
    text: &str,
    node: &str,
    skips_unchanged: bool,
) -> Result<Imported, Fault> {
    let topic = topic_of(node);
    let recorded = digests_of(administration, &topic);
    let whole: Arc<str> = administration.fingerprint(text.as_bytes()).into();
    let is_new = recorded.is_empty() && node != FIRST_USER;
    let before = if is_new { inherited(administration, &whole) } else { recorded.clone() };
    if skips_unchanged && before.get(WHOLE_FILE) == Some(&whole) {
        record(administration, &topic, &recorded, &before)?;
        return Ok(Imported::default());
    }
    let mut histories = administration.annotations(TOPICS);
    let of_first_user = topic_of(FIRST_USER);
    histories.retain(|key, _| key.topic != of_first_user && node != FIRST_USER);
    let is_history_known = !before.is_empty() || histories.is_empty();
    let applied = digests_of(administration, APPLIED);
    let mut rules = AtStartup {
        applied: applied.clone(),
        occurrences: BTreeMap::new(),
        administration,
        imported: histories.into_iter().map(|(key, digest)| (key.name, digest)).collect(),
        before,
        is_history_known,
        now: Digests::new(),
        last: Vec::new(),
        created: BTreeSet::new(),
        failed: BTreeSet::new(),
        failures: Vec::new(),
    };
    let definitions = Definitions::parse(text, None)?;
    let mut plan = Plan::new(administration, &definitions, &mut rules, (None, None))?;
    // A file that was imported before cannot be wrong in itself.
    if !rules.failures.is_empty() && rules.before.get(WHOLE_FILE) != Some(&whole) {
        check_on_empty_broker(administration, &definitions, &rules.failures)?;
    }
    plan.carry_out(administration, &definitions, None)?;
    let import = BridgeImport {
        administration,
        bridges,
        owner: Owner::File,
        by: None,
        start: bridges.starts_imported(),
        dry_run: false,
    };
    import.run(&definitions, &mut rules, &mut plan.report)?;
    plan.report.failed = rules.failures.iter().map(|(place, fault)| place.fault(fault).to_string()).collect();
    rules.note_absent_entries();
    record(administration, &APPLIED.into(), &applied, &rules.applied)?;
    rules.now.insert(WHOLE_FILE.into(), whole);
    rules.now.insert(HAS_REMOVED_LIMITS.into(), "true".into());
    record(administration, &topic, &recorded, &rules.now)?;
    Ok(plan.report)
}

/// Fails if one of the failures also occurs on a broker without queues and exchanges. Clients have not caused it then.
fn check_on_empty_broker(
    administration: &Administration,
    definitions: &Definitions<'_>,
    failures: &[(Place, String)],
) -> Result<(), Fault> {
    let mut trial = administration.trial(None).without_topologies();
    definitions.for_each(|entry| {
        for fault in entry.commands.into_iter().filter_map(|command| trial.try_out(&command).err()) {
            if failures.contains(&(entry.place, fault.to_string())) {
                return Err(entry.place.fault(&fault));
            }
        }
        Ok(())
    })
}

fn record(
    administration: &Administration,
    topic: &Arc<str>,
    before: &Digests,
    now: &Digests,
) -> Result<(), Fault> {
    let changed = now
        .iter()
        .filter(|(name, digest)| before.get(*name) != Some(digest))
        .map(|(name, digest)| (name, Some(Arc::clone(digest))));
    let removed = before.keys().filter(|name| !now.contains_key(*name)).map(|name| (name, None));
    let key = |name: &Arc<str>| AnnotationKey {
        topic: Arc::clone(topic),
        vhost: Arc::default(),
        name: Arc::clone(name),
    };
    let changes: Vec<_> = changed.chain(removed).map(|(name, digest)| (key(name), digest)).collect();
    for command in Command::annotate_in_parts(&changes) {
        administer(administration, command, None)?;
    }
    Ok(())
}
