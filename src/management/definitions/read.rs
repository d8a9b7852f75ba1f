//! Reads definitions in the form that RabbitMQ exports, and turns them into commands.

use crate::answers::Fault;
use crate::api::{Fields, exchanges, policies, queues, restrictions, users};
use crate::parameters::{HOST_LIMITS, OPERATOR_POLICY, global};
use fairlead_amqp_0_9_1::translate::{EXCHANGE_TYPES, declared_binding};
use fairlead_engine::access::Holder;
use fairlead_engine::administration::{Command, Permission, Thing};
use fairlead_kernel::settings::{Destination, Limits};
use fairlead_kernel::topology::{AppliesTo, PolicyDefinition, PolicyKind};
use std::collections::HashSet;

/// The field for limits that RabbitMQ does not have.
pub(super) const OWN_LIMITS: &str = "fairlead_limits";
/// RabbitMQ's other hashes of passwords.
const OTHER_HASHING: [&str; 2] = ["rabbit_password_hashing_sha512", "rabbit_password_hashing_md5"];

/// What definitions ask for.
#[derive(Debug, Default)]
pub(super) struct Definitions {
    /// The commands that bring it about, in their order.
    pub(super) commands: Vec<Command>,
    /// Where each command comes from.
    pub(super) places: Vec<Place>,
    /// What has no counterpart here.
    pub(super) left_out: Vec<String>,
    /// The streams and exchanges among that, with their virtual hosts. Their bindings are left out too.
    missing: HashSet<(String, Destination)>,
}

/// A section, and the index of an object in it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place(&'static str, usize);

impl Place {
    pub(super) fn fault(self, fault: &dyn std::fmt::Display) -> Fault {
        Fault::Body(format!("{}[{}]: {fault}", self.0, self.1))
    }
}

/// The sections of definitions that are for one virtual host.
const OF_ONE_HOST: [&str; 5] = ["exchanges", "queues", "bindings", "policies", "parameters"];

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
type Read = fn(&mut Definitions, &Object<'_>) -> Result<(), Fault>;

/// The sections, in an order in which nothing is wanted before it is there.
const SECTIONS: [(&str, Read); 10] = [
    ("vhosts", Definitions::vhost),
    ("exchanges", Definitions::exchange),
    ("queues", Definitions::queue),
    ("bindings", Definitions::binding),
    ("policies", Definitions::policy),
    ("users", Definitions::user),
    // Before the permissions, so that no user has more for a moment.
    ("topic_permissions", Definitions::topic_permission),
    ("permissions", Definitions::permission),
    ("parameters", Definitions::parameter),
    ("global_parameters", Definitions::global_parameter),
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
                Fault::Body(format!("vhost is missing, expected a text; {hint}"))
            }),
        }
    }
}

impl Definitions {
    /// Reads a whole file, or that of one virtual host.
    ///
    /// # Errors
    /// Something in it cannot be made. The error names its place.
    pub(super) fn read(file: &[u8], only: Option<&str>) -> Result<Definitions, Fault> {
        let file = Fields::parse(super::file::text(file)?.as_bytes())?;
        if !file.names().any(|name| SECTIONS.iter().any(|(section, _)| *section == name)) {
            let known = SECTIONS.map(|(section, _)| section).join(", ");
            return Err(Fault::Body(format!("these are no definitions, expected some of {known}")));
        }
        let mut definitions = Definitions::default();
        for (section, read) in SECTIONS {
            for (fields, number) in file.objects(section)?.iter().zip(0..) {
                let place = Place(section, number);
                if only.is_some() && !OF_ONE_HOST.contains(&section) {
                    return Err(place
                        .fault(&"this is the export of a whole broker, expected that of one virtual host"));
                }
                read(&mut definitions, &Object { fields, only }).map_err(|fault| place.fault(&fault))?;
                definitions.places.resize(definitions.commands.len(), place);
            }
        }
        for section in file.names().filter(|name| SECTIONS.iter().all(|(known, _)| known != name)) {
            for object in file.objects(section).unwrap_or_default() {
                let name = object.text("name")?.unwrap_or_default();
                definitions.left_out.push(format!("{section} '{name}'"));
            }
        }
        Ok(definitions)
    }

    fn leave_out(&mut self, what: String) -> Result<(), Fault> {
        self.left_out.push(what);
        Ok(())
    }

    fn limits(&mut self, holder: &Holder, limits: &Fields) -> Result<(), Fault> {
        for name in limits.names() {
            if let Some(value) = limits.integer(name, -1, i64::MAX)?.and_then(|value| value.try_into().ok()) {
                self.commands.push(restrictions::limit(holder.clone(), name, Some(value))?);
            }
        }
        Ok(())
    }

    fn parameter(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let (fields, vhost) = (object.fields, object.vhost()?);
        match fields.needed_text("component")?.as_str() {
            HOST_LIMITS => {
                let holder = Holder::VirtualHost(vhost.into());
                self.limits(&holder, &fields.object("value")?)?;
                self.limits(&holder, &fields.object(OWN_LIMITS)?)
            }
            OPERATOR_POLICY => self.any_policy(PolicyKind::Operator, object, &fields.object("value")?),
            other => {
                let name = fields.needed_text("name")?;
                self.leave_out(format!("parameters '{name}' of {other} in virtual host '{vhost}'"))
            }
        }
    }

    fn global_parameter(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let name = object.fields.needed_text("name")?;
        // This tells one RabbitMQ from another, and is no setting.
        if name != "internal_cluster_id" {
            self.commands.push(global::command(name, object.fields.json("value"))?);
        }
        Ok(())
    }

    fn topic_permission(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        self.commands.push(restrictions::topic(
            object.vhost()?,
            object.fields.needed_text("user")?,
            object.fields,
        )?);
        Ok(())
    }

    fn vhost(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let fields = object.fields;
        let name = fields.needed_text("name")?;
        let metadata = fields.object("metadata")?;
        let description = fields.text("description")?.or(metadata.text("description")?);
        let tags = fields.words("tags")?.or(metadata.words("tags")?);
        let queue_type = metadata.text("default_queue_type")?.or(fields.text("default_queue_type")?);
        if queue_type.is_some_and(|kind| !["classic", "undefined"].contains(&&*kind)) {
            self.left_out.push(format!("default_queue_type of virtual host '{name}'"));
        }
        self.commands.push(Command::PutVirtualHost { name, description, tags });
        Ok(())
    }

    fn exchange(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let name = object.fields.needed_text("name")?;
        if is_internal(&name) {
            return self.leave_out(format!("exchange '{name}'"));
        }
        let kind = object.fields.text("type")?.unwrap_or_default();
        // The types of plugins begin so. Any other unknown type is a mistake.
        if kind.starts_with("x-") && EXCHANGE_TYPES.iter().all(|(known, _)| *known != kind) {
            let vhost = object.vhost()?;
            self.left_out.push(format!("exchange '{name}' of type {kind} in virtual host '{vhost}'"));
            self.missing.insert((vhost, Destination::Exchange(name)));
            return Ok(());
        }
        self.commands.push(exchanges::declaration(object.vhost()?, name, object.fields)?);
        Ok(())
    }

    fn queue(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let name = object.fields.needed_text("name")?;
        if is_internal(&name) {
            return self.leave_out(format!("queue '{name}'"));
        }
        if object.fields.json("arguments")["x-queue-type"] == "stream" {
            let vhost = object.vhost()?;
            self.left_out.push(format!("stream '{name}' in virtual host '{vhost}'"));
            self.missing.insert((vhost, Destination::Queue(name)));
            return Ok(());
        }
        self.commands.push(queues::declaration(object.vhost()?, name, object.fields)?);
        Ok(())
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
        let destination = kind(destination);
        let key = fields.text("routing_key")?.unwrap_or_default();
        let binding = declared_binding(&source, &destination, &key, &fields.arguments()?);
        let binding = binding.map_err(Fault::Body)?;
        self.commands.push(Command::Bind { vhost, binding });
        Ok(())
    }

    fn policy(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        self.any_policy(PolicyKind::Regular, object, object.fields)
    }

    /// A policy without the keys that have no meaning here, such as those for mirrored queues.
    fn any_policy(&mut self, kind: PolicyKind, object: &Object<'_>, fields: &Fields) -> Result<(), Fault> {
        let (name, vhost) = (object.fields.needed_text("name")?, object.vhost()?);
        let unknown = policies::unknown_keys(kind, fields)?;
        let all = fields.object("definition")?.names().count();
        let thing = if kind == PolicyKind::Operator { Thing::OperatorPolicy } else { Thing::Policy };
        let of = format!("{thing} '{name}' in virtual host '{vhost}'");
        if fields.text("apply-to")?.as_deref() == Some("streams") {
            return self.leave_out(format!("{of}, which applies to streams"));
        }
        self.left_out.extend(unknown.iter().map(|key| format!("{key} of {of}")));
        if unknown.len() < all || all == 0 {
            let mut policy = policies::read_known(kind, name, fields)?;
            if let Some(keys) = remove_idle_keys(&mut policy) {
                self.left_out.push(format!("the keys for {keys} of {of}, which applies to no {keys}"));
                if policy.alternate.is_none() && policy.limits == Limits::default() {
                    return Ok(());
                }
            }
            let policy = policies::checked(policy)?;
            self.commands.push(match kind {
                PolicyKind::Regular => Command::PutPolicy { vhost, policy },
                PolicyKind::Operator => Command::PutOperatorPolicy { vhost, policy },
            });
        }
        Ok(())
    }

    fn user(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let fields = object.fields;
        let name = fields.needed_text("name")?;
        let secret = match fields.text("hashing_algorithm")? {
            Some(other) if OTHER_HASHING.contains(&other.as_str()) => {
                self.left_out.push(format!("the password of user '{name}', which is hashed by {other}"));
                None
            }
            _ => users::secret(fields)?,
        };
        let tags = fields.words("tags")?;
        let holder = Holder::User(name.as_str().into());
        self.commands.push(Command::PutUser { name, secret, tags });
        self.limits(&holder, &fields.object("limits")?)?;
        self.limits(&holder, &fields.object(OWN_LIMITS)?)
    }

    fn permission(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let text = |name| object.fields.needed_text(name);
        self.commands.push(Command::PutPermission(Permission {
            vhost: object.vhost()?,
            user: text("user")?,
            configure: text("configure")?,
            write: text("write")?,
            read: text("read")?,
        }));
        Ok(())
    }
}
