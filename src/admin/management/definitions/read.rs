//! Reads definitions in the form that RabbitMQ exports, and turns them into commands.

use super::policies::{describe, narrow};
use super::sections::{Sections, parse_object, wrong_kind};
use crate::answers::Fault;
use crate::api::exchanges::NewExchange;
use crate::api::fields::FromFields;
use crate::api::fields::json_size::JsonSize;
use crate::api::policies::NewPolicy;
use crate::api::queues::NewQueue;
use crate::api::restrictions::NewTopicPermission;
use crate::api::users::{Credentials, NewPermission};
use crate::api::{Fields, policies, restrictions, users, vhosts};
use crate::parameters::{HOST_LIMITS, OPERATOR_POLICY, global};
use fairlead_amqp_0_9_1::translate::{declared_binding, exchange_type_names};
use fairlead_arguments::compatibility;
use fairlead_bridge::definition::Component;
use fairlead_bridge::pump::Key;
use fairlead_engine::access::{Holder, Limit};
use fairlead_engine::administration::{Command, Replaces, Thing};
use fairlead_engine::auth::{HashAlgorithm, PasswordHash, Secret};
use fairlead_kernel::router::MAX_WEIGHT;
use fairlead_kernel::settings::{Destination, Limits, QueueKind, is_bridge_queue};
use fairlead_kernel::topology::{AppliesTo, PolicyDefinition, PolicyKind, is_predeclared};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

/// The field for limits that RabbitMQ does not have.
const OWN_LIMITS: &str = "fairlead_limits";
/// The section for bridges that RabbitMQ does not have.
const OWN_BRIDGES: &str = "fairlead_bridges";
/// Exports of Fairlead have this field since an empty hash means "no password" in them.
const OWN_FORMAT: &str = "fairlead_format";
/// The field of a user for a password that has no hash in RabbitMQ's format.
const OWN_VERIFIERS: &str = "fairlead_scram";
/// The field of a `guest` that has only its permissions.
const OWN_RESTRICTION: &str = "fairlead_restricted";
/// The field of a queue that has the defaults of RabbitMQ 4's quorum queues.
const QUORUM_DEFAULTS: &str = "rabbitmq_4_quorum_defaults";
/// Unlike `PUT`, definitions declare durable objects by default, as in RabbitMQ.
const DURABLE_BY_DEFAULT: bool = true;
/// The most objects that are listed of an unknown section, or of `incomplete`.
const MAX_LISTED: usize = 1000;

/// A definitions file. It is read again for each pass over it.
pub(super) struct Definitions<'t> {
    sections: Sections<'t>,
    /// The virtual host of definitions that are for one only.
    only: Option<&'t str>,
}

/// What one object of the file asks for.
pub(super) struct Entry<'f> {
    pub(super) place: Place,
    pub(super) fields: &'f Fields,
    pub(super) size: JsonSize,
    /// The commands that bring it about, in their order.
    pub(super) commands: Vec<Command>,
    /// What has no counterpart here.
    pub(super) left_out: Vec<String>,
    /// What is imported in another form.
    pub(super) warnings: Vec<String>,
}

/// The state of one pass over a file.
#[derive(Default)]
struct Reader {
    commands: Vec<Command>,
    left_out: Vec<String>,
    warnings: Vec<String>,
    /// The names of the streams so far, by virtual host.
    streams: HashMap<String, Vec<String>>,
    /// The queues and exchanges that were left out, with their virtual hosts. Their bindings are left out too.
    missing: HashSet<(String, Destination)>,
    /// The consistent-hash exchanges, whose binding keys are weights.
    weighted: HashSet<(String, String)>,
    /// Earlier exports of Fairlead have an empty hash for each password that they cannot export.
    empty_hash_keeps_password: bool,
    /// Whether RabbitMQ 4 or later has exported the file. Its quorum queues have defaults that no argument shows.
    is_of_rabbitmq_4: bool,
}

/// A section, and the index of an object in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place(&'static str, usize);

impl Place {
    pub(super) fn fault(self, fault: &dyn std::fmt::Display) -> Fault {
        Fault::Body(format!("{}[{}]: {fault}", self.0, self.1))
    }
}

/// The sections of definitions that are for one virtual host.
const OF_ONE_HOST: [&str; 6] = ["exchanges", "queues", "bindings", "policies", "parameters", OWN_BRIDGES];

/// The prefix of names that only the broker may give.
pub(super) const RESERVED: &str = "amq.";

/// Whether RabbitMQ has made this queue or exchange for itself, or for one connection.
fn is_internal(name: &str) -> bool {
    name.starts_with("amq.gen-") || name.starts_with("amq.rabbitmq.")
}

/// Removes keys that are for things which the policy does not apply to, and names these things. RabbitMQ takes such
/// keys and ignores them, so they must not fail an import.
fn remove_idle_keys(policy: &mut PolicyDefinition) -> Option<&'static str> {
    if policy.applies_to == AppliesTo::Exchanges {
        return (std::mem::take(&mut policy.limits) != Limits::default()).then_some("queues");
    }
    policy.alternate.take_if(|_| !policy.applies_to.has_exchanges()).map(|_| "exchanges")
}

/// What an object of a section becomes.
type Read = fn(&mut Reader, &Object<'_>) -> Result<(), Fault>;

/// The sections, in an order in which nothing is wanted before it is there.
const SECTIONS: [(&str, Read); 12] = [
    ("vhosts", Reader::vhost),
    ("parameters", Reader::stored_bytes),
    ("exchanges", Reader::exchange),
    ("queues", Reader::queue),
    ("bindings", Reader::binding),
    ("policies", Reader::policy),
    ("users", Reader::user),
    // Before the permissions, so that no user has more for a moment.
    ("topic_permissions", Reader::topic_permission),
    ("permissions", Reader::permission),
    ("parameters", Reader::parameter),
    ("global_parameters", Reader::global_parameter),
    (OWN_BRIDGES, Reader::parameter),
];

/// One object of a section.
struct Object<'f> {
    fields: &'f Fields,
    /// The virtual host of definitions that are for one only.
    only: Option<&'f str>,
}

impl Object<'_> {
    fn vhost(&self) -> Result<String, Fault> {
        match self.only {
            Some(vhost) => Ok(vhost.to_owned()),
            None => self.fields.text("vhost")?.ok_or_else(|| {
                let hint = "the export of one virtual host needs --vhost, or /api/definitions/VHOST";
                Fault::Body(format!("vhost is missing, expected a string; {hint}"))
            }),
        }
    }
}

impl<'t> Definitions<'t> {
    /// Finds the sections of a whole file, or of that of one virtual host.
    pub(super) fn parse(text: &'t str, only: Option<&'t str>) -> Result<Definitions<'t>, Fault> {
        let sections = Sections::parse(text)?;
        crate::preview::refuse_in_body(sections.names())?;
        if !sections.names().any(|name| SECTIONS.iter().any(|(section, _)| *section == name)) {
            let known = Vec::from_iter(BTreeSet::from(SECTIONS.map(|(section, _)| section))).join(", ");
            return Err(Fault::Body(format!(
                "the file contains no definitions, expected at least one of the sections {known}"
            )));
        }
        Ok(Definitions { sections, only })
    }

    /// Reads the objects in the order in which they can be created.
    ///
    /// # Errors
    /// One of `visit`, or an object is wrong. That error names its place.
    pub(super) fn for_each(
        &self,
        mut visit: impl FnMut(Entry<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let is_own = self.sections.get("product_name") == Some("\"Fairlead\"");
        let mut reader = Reader {
            empty_hash_keeps_password: is_own && self.sections.get(OWN_FORMAT).is_none(),
            is_of_rabbitmq_4: self.major_version() >= Some(4),
            ..Reader::default()
        };
        self.visit_default_queue_type(&mut visit)?;
        for (section, read) in SECTIONS {
            self.sections.for_each(section, |index, json| {
                let place = Place(section, index);
                if !json.starts_with('{') {
                    return Err(wrong_kind(&format!("{section}[{index}]"), json, "an object"));
                }
                if self.only.is_some() && !OF_ONE_HOST.contains(&section) {
                    return Err(place.fault(
                        &"this is an export of a whole broker, expected an export of one virtual host",
                    ));
                }
                let (fields, size) = parse_object(json).map_err(|fault| place.fault(&fault))?;
                read(&mut reader, &Object { fields: &fields, only: self.only })
                    .map_err(|fault| place.fault(&fault))?;
                let (commands, left_out) =
                    (std::mem::take(&mut reader.commands), std::mem::take(&mut reader.left_out));
                let warnings = std::mem::take(&mut reader.warnings);
                visit(Entry { place, fields: &fields, size, commands, left_out, warnings })
            })?;
        }
        Ok(())
    }

    /// The export of one virtual host has its default queue type in `metadata`. Clients that rely on the default
    /// `quorum` could not declare their imported queues without it.
    fn visit_default_queue_type(
        &self,
        visit: impl FnOnce(Entry<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let metadata = self.sections.get("metadata").and_then(|json| parse_object(json).ok());
        let Some((name, (fields, size))) = self.only.zip(metadata) else { return Ok(()) };
        let Ok(default_queue_type @ Some(QueueKind::Quorum)) = vhosts::queue_type(&fields) else {
            return Ok(());
        };
        let commands = vec![Command::PutVirtualHost {
            name: name.to_owned(),
            description: None,
            tags: None,
            default_queue_type,
            protected: None,
        }];
        visit(Entry {
            place: Place("metadata", 0),
            fields: &fields,
            size,
            commands,
            left_out: Vec::new(),
            warnings: Vec::new(),
        })
    }

    /// The major version of the RabbitMQ that has exported the file. Fairlead's exports name version 3.
    fn major_version(&self) -> Option<u32> {
        let version =
            self.sections.get("rabbitmq_version").or_else(|| self.sections.get("rabbit_version"))?;
        version.trim_matches('"').split('.').next()?.parse().ok()
    }

    /// What the export says that it lacks.
    pub(super) fn incomplete(&self) -> Vec<String> {
        let (mut found, mut count) = (Vec::new(), 0);
        // The section only describes the export, so a wrong form is not an error.
        let _ = self.sections.for_each("incomplete", |index, json| {
            count = index + 1;
            if index < MAX_LISTED {
                found.extend(serde_json::from_str::<String>(json).ok().map(|text| format!("{text:.1000}")));
            }
            Ok(())
        });
        found.extend((count > MAX_LISTED).then(|| format!("all {count} items in section 'incomplete'")));
        found
    }

    /// Reads the definitions of bridges, which [`Definitions::for_each`] has checked for their form and passed over.
    pub(super) fn for_each_bridge(
        &self,
        mut visit: impl FnMut(Component, Key, &Fields) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        ["parameters", OWN_BRIDGES].into_iter().try_for_each(|section| {
            self.sections.for_each(section, |_, json| {
                let (fields, _) = parse_object(json)?;
                let Some(component) = Component::named(&fields.needed_text("component")?) else {
                    return Ok(());
                };
                let vhost = Object { fields: &fields, only: self.only }.vhost()?;
                visit(component, (vhost.into(), fields.needed_text("name")?.into()), &fields)
            })
        })
    }

    /// The objects of sections that are not known, such as those of plugins.
    pub(super) fn unknown_objects(&self) -> Vec<String> {
        let mut found = Vec::new();
        for section in self
            .sections
            .names()
            .filter(|name| compatibility::Place::DefinitionsSection.treatment(name).is_none())
        {
            let mut count = 0;
            // A section that is no list has no objects.
            let _ = self.sections.for_each(section, |_, json| {
                count += usize::from(json.starts_with('{'));
                if json.starts_with('{') && found.len() < MAX_LISTED {
                    let name = parse_object(json).ok().and_then(|(fields, _)| fields.text("name").ok()?);
                    found.push(format!("{section} '{:.255}'", name.unwrap_or_default()));
                }
                Ok(())
            });
            if found.len() >= MAX_LISTED && count > 0 {
                found.push(format!("all {count} objects in section '{section}'"));
            }
        }
        found
    }
}

impl Reader {
    /// Leaves out a queue or an exchange, and later its bindings.
    fn leave_out_with_bindings(&mut self, what: &str, vhost: String, end: Destination) -> Result<(), Fault> {
        self.left_out.push(format!("{what} in virtual host '{vhost}'"));
        self.missing.insert((vhost, end));
        Ok(())
    }

    fn leave_out(&mut self, what: String) -> Result<(), Fault> {
        self.left_out.push(what);
        Ok(())
    }

    fn limits(&mut self, holder: &Holder, limits: &Fields) -> Result<(), Fault> {
        for name in limits.names() {
            match limits.integer(name, -1, i64::MAX)?.map(u64::try_from) {
                Some(Ok(value)) => {
                    self.commands.push(restrictions::limit(holder.clone(), name, Some(value))?)
                }
                // -1 removes a limit. There is nothing to remove if the limit is unknown.
                Some(Err(_)) => self.commands.extend(restrictions::limit(holder.clone(), name, None).ok()),
                None => {}
            }
        }
        Ok(())
    }

    fn host_limits(&mut self, object: &Object<'_>, is_wanted: fn(Limit) -> bool) -> Result<(), Fault> {
        let holder = Holder::VirtualHost(object.vhost()?.into());
        self.limits(&holder, &object.fields.object("value")?)?;
        self.limits(&holder, &object.fields.object(OWN_LIMITS)?)?;
        self.commands.retain(|it| matches!(it, Command::SetLimit { limit, .. } if is_wanted(*limit)));
        Ok(())
    }

    /// This limit decides how new queues count their messages, so it is set before them. The others could refuse queues.
    fn stored_bytes(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        match object.fields.text("component")?.as_deref() {
            Some(HOST_LIMITS) => self.host_limits(object, |limit| limit == Limit::StoredBytes),
            _ => Ok(()),
        }
    }

    fn parameter(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let (fields, vhost) = (object.fields, object.vhost()?);
        match fields.needed_text("component")?.as_str() {
            HOST_LIMITS => self.host_limits(object, |limit| limit != Limit::StoredBytes),
            OPERATOR_POLICY => self.any_policy(PolicyKind::Operator, object, &fields.object("value")?),
            bridge if Component::named(bridge).is_some() => fields.needed_text("name").map(drop),
            other => {
                let name = fields.needed_text("name")?;
                self.leave_out(format!("parameters '{name}' of {other} in virtual host '{vhost}'"))
            }
        }
    }

    fn global_parameter(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let name = object.fields.needed_text("name")?;
        if global::UNSUPPORTED.contains(&name.as_str()) {
            return self.leave_out(format!("global parameter '{name}'"));
        }
        // This tells one RabbitMQ from another, and is no setting.
        if name != "internal_cluster_id" {
            self.commands.push(global::command(name, object.fields.json("value"))?);
        }
        Ok(())
    }

    fn topic_permission(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let (vhost, user) = (object.vhost()?, object.fields.needed_text("user")?);
        self.commands.push(NewTopicPermission::read(object.fields)?.command(vhost, user));
        Ok(())
    }

    fn vhost(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let fields = object.fields;
        let name = fields.needed_text("name")?;
        let metadata = fields.object("metadata")?;
        let description = fields.text("description")?.or(metadata.text("description")?);
        let tags = fields.words("tags")?.or(metadata.words("tags")?);
        let default_queue_type =
            vhosts::queue_type(&metadata).and_then(|found| Ok(found.or(vhosts::queue_type(fields)?)));
        if default_queue_type.is_err() {
            self.left_out.push(format!("default_queue_type of virtual host '{name}'"));
        }
        const PROTECTED: &str = "protected_from_deletion";
        let protected = metadata.optional_flag(PROTECTED)?.or(fields.optional_flag(PROTECTED)?);
        let default_queue_type = default_queue_type.unwrap_or_default();
        self.commands.push(Command::PutVirtualHost {
            name,
            description,
            tags,
            default_queue_type,
            protected,
        });
        Ok(())
    }

    fn exchange(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let name = object.fields.needed_text("name")?;
        if is_internal(&name) {
            return self.leave_out(format!("exchange '{name}'"));
        }
        let (kind, vhost) = (object.fields.text("type")?.unwrap_or_default(), object.vhost()?);
        // The types of plugins begin so. Any other unknown type is a mistake.
        if kind.starts_with("x-") && !exchange_type_names().contains(&&*kind) {
            return self.leave_out_with_bindings(
                &format!("exchange '{name}' of type {kind}"),
                vhost,
                Destination::Exchange(name),
            );
        }
        if name.starts_with(RESERVED) && !is_predeclared(&name) {
            return self.leave_out_with_bindings(
                &format!("exchange '{name}' with a reserved name"),
                vhost,
                Destination::Exchange(name),
            );
        }
        if kind == "x-consistent-hash"
            || object.fields.json("arguments")["x-delayed-type"] == "x-consistent-hash"
        {
            self.weighted.insert((vhost.clone(), name.clone()));
        }
        self.commands.push(NewExchange::read(object.fields)?.command(vhost, name, DURABLE_BY_DEFAULT)?);
        Ok(())
    }

    fn queue(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let name = object.fields.needed_text("name")?;
        if is_internal(&name) {
            return self.leave_out(format!("queue '{name}'"));
        }
        let vhost = object.vhost()?;
        let what = if object.fields.flag("exclusive")? {
            format!("exclusive queue '{name}'")
        } else if name.starts_with("bridge.")
            && name.contains(".migrate.exchange.")
            && !fairlead_kernel::settings::is_parking_queue(&name)
        {
            // An export during a migration has these. Nothing would consume from their copies.
            format!("migration buffer '{name}'")
        } else if name.starts_with(RESERVED) {
            format!("queue '{name}' with a reserved name")
        } else {
            let has_defaults = object.fields.optional_flag(QUORUM_DEFAULTS)?.unwrap_or(self.is_of_rabbitmq_4)
                && !is_bridge_queue(&name);
            let mut command = NewQueue::read(object.fields)?.command(vhost, name, DURABLE_BY_DEFAULT)?;
            if let Command::DeclareQueue { settings, .. } = &mut command
                && let Some(with_defaults) = settings.with_quorum_defaults().filter(|_| has_defaults)
            {
                **settings = with_defaults;
            }
            if let Command::DeclareQueue { vhost, name, settings, .. } = &command
                && settings.kind == QueueKind::Stream
            {
                self.streams.entry(vhost.clone()).or_default().push(name.clone());
            }
            self.commands.push(command);
            return Ok(());
        };
        self.leave_out_with_bindings(&what, vhost, Destination::Queue(name))
    }

    fn binding(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let fields = object.fields;
        let source = fields.needed_text("source")?;
        if source.is_empty() {
            // Every queue is bound to the default exchange by itself.
            return Ok(());
        }
        let kinds =
            [("queue", Destination::Queue as fn(String) -> Destination), ("exchange", Destination::Exchange)];
        let kind = fields.choice("destination_type", &kinds)?.unwrap_or(Destination::Queue);
        let destination = fields.needed_text("destination")?;
        let vhost = object.vhost()?;
        let ends = [Destination::Exchange(source.clone()), kind(destination.clone())];
        let lacks_end = ends.into_iter().any(|end| self.missing.contains(&(vhost.clone(), end)));
        if lacks_end || is_internal(&source) || is_internal(&destination) {
            return self
                .leave_out(format!("binding '{source}' to '{destination}' in virtual host '{vhost}'"));
        }
        let key = fields.text("routing_key")?.unwrap_or_default();
        if key.parse::<u64>().is_ok_and(|weight| weight > MAX_WEIGHT.into())
            && self.weighted.contains(&(vhost.clone(), source.clone()))
        {
            return self.leave_out(format!("binding '{source}' to '{destination}' in virtual host '{vhost}', whose weight is above {MAX_WEIGHT}"));
        }
        let destination = kind(destination);
        let binding = declared_binding(&source, &destination, &key, &fields.arguments()?);
        let binding = binding.map_err(Fault::Body)?;
        self.commands.push(Command::Bind { vhost, binding });
        Ok(())
    }

    fn policy(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        self.any_policy(PolicyKind::Regular, object, object.fields)
    }

    /// A policy without the keys that are unknown here. It stays even if no key is left, because it hides lower policies.
    fn any_policy(&mut self, kind: PolicyKind, object: &Object<'_>, fields: &Fields) -> Result<(), Fault> {
        let (name, vhost) = (object.fields.needed_text("name")?, object.vhost()?);
        let unknown = policies::unknown_keys(kind, fields)?;

        let thing = if kind == PolicyKind::Operator { Thing::OperatorPolicy } else { Thing::Policy };
        let of = format!("{thing} '{name}' in virtual host '{vhost}'");

        self.left_out.extend(unknown.iter().map(|key| format!("{key} of {of}")));
        let mut policy = NewPolicy::read(fields)?.with_known_keys(kind, name)?;
        if let Some(keys) = remove_idle_keys(&mut policy) {
            self.left_out
                .push(format!("the keys for {keys} of {of}, because the policy does not apply to {keys}"));
        }
        let planned = policy
            .other_keys
            .iter()
            .filter(|(key, _)| compatibility::Place::PolicyKey.warning(key).is_some());
        self.left_out
            .extend(planned.map(|(key, _)| format!("{key} of {of} (the key is stored but has no effect)")));
        let (definition, streams) =
            (fields.object("definition")?, self.streams.get(&vhost).map_or(&[][..], Vec::as_slice));
        let narrowed = self
            .is_of_rabbitmq_4
            .then(|| narrow(&policy, &Vec::from_iter(definition.names()), streams))
            .flatten();
        match narrowed.as_deref() {
            None => {}
            Some([]) => self.left_out.push(format!("{of}, because RabbitMQ applied it to no queue type")),
            Some(narrowed) => self.warnings.push(format!("{of}: {}", describe(narrowed))),
        }
        self.commands.extend(narrowed.unwrap_or_else(|| vec![policy]).into_iter().map(|policy| match kind {
            PolicyKind::Regular => {
                Command::PutPolicy { vhost: vhost.clone(), policy, replaces: Replaces::Anything }
            }
            PolicyKind::Operator => {
                Command::PutOperatorPolicy { vhost: vhost.clone(), policy, replaces: Replaces::Anything }
            }
        }));
        Ok(())
    }

    fn user(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let fields = object.fields;
        let name = fields.needed_text("name")?;
        let none = Some(Secret::Hash(PasswordHash::OF_NOTHING));
        let algorithm = fields.text("hashing_algorithm")?.filter(|it| it != HashAlgorithm::Sha256.name());
        let secret = match (Credentials::read(fields).and_then(users::secret), algorithm) {
            (Ok(secret), _) if secret == none && self.empty_hash_keeps_password => None,
            // The previous password must not stay valid.
            (Err(_), Some(algorithm)) => {
                self.left_out.push(format!(
                    "the password of user '{name}', which is not a valid {algorithm} hash; the user now has no password"
                ));
                none
            }
            (secret, _) => secret?,
        };
        let verifiers = fields.secret(OWN_VERIFIERS)?.map(|text| text.parse()).transpose();
        let verifiers = verifiers.map_err(|error| Fault::Body(format!("{OWN_VERIFIERS} is {error}")))?;
        // A password or a hash that was added to the export replaces the exported password.
        let secret = secret.or(verifiers.map(|it| Secret::Verifiers(Arc::new(it))));
        // RabbitMQ had this field before it had tags.
        let old_tag = fields.flag("administrator")?.then(|| vec!["administrator".to_owned()]);
        let tags = fields.words("tags")?.or(old_tag);
        let holder = Holder::User(name.as_str().into());
        let restricts = fields.flag(OWN_RESTRICTION)?;
        self.commands.push(Command::PutUser { name, secret, tags, overlap_seconds: None, restricts });
        self.limits(&holder, &fields.object("limits")?)?;
        self.limits(&holder, &fields.object(OWN_LIMITS)?)
    }

    fn permission(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let (vhost, user) = (object.vhost()?, object.fields.needed_text("user")?);
        self.commands.push(NewPermission::read(object.fields)?.command(vhost, user));
        Ok(())
    }
}
