//! Reads definitions in the form that RabbitMQ exports, and turns them into commands.

use crate::answers::Fault;
use crate::api::{Fields, exchanges, policies, queues, restrictions, users};
use fairlead_amqp_0_9_1::translate::declared_binding;
use fairlead_engine::access::Holder;
use fairlead_engine::administration::{Command, Permission};
use fairlead_kernel::settings::Destination;

/// What definitions ask for.
#[derive(Debug, Default)]
pub(super) struct Definitions {
    /// The commands that bring it about, in their order.
    pub(super) commands: Vec<Command>,
    /// Where each command comes from.
    pub(super) places: Vec<Place>,
    /// What has no counterpart here.
    pub(super) left_out: Vec<String>,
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

/// What an object of a section becomes.
type Read = fn(&mut Definitions, &Object<'_>) -> Result<(), Fault>;

/// The sections, in an order in which nothing is wanted before it is there.
const SECTIONS: [(&str, Read); 9] = [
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
            None => self.fields.needed_text("vhost"),
        }
    }
}

impl Definitions {
    /// Reads a whole file, or that of one virtual host.
    ///
    /// # Errors
    /// Something in it cannot be made. The error names its place.
    pub(super) fn read(file: &[u8], only: Option<&str>) -> Result<Definitions, Fault> {
        let file = Fields::parse(file)?;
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

    /// Of parameters, only the limits of virtual hosts have a meaning here.
    fn parameter(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        if object.fields.needed_text("component")? != "vhost-limits" {
            return self.leave_out(format!("parameters '{}'", object.fields.needed_text("name")?));
        }
        self.limits(&Holder::VirtualHost(object.vhost()?.into()), &object.fields.object("value")?)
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
        if metadata
            .text("default_queue_type")?
            .is_some_and(|kind| !["classic", "undefined"].contains(&&*kind))
        {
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
        self.commands.push(exchanges::declaration(object.vhost()?, name, object.fields)?);
        Ok(())
    }

    fn queue(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let name = object.fields.needed_text("name")?;
        if is_internal(&name) {
            return self.leave_out(format!("queue '{name}'"));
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
        if is_internal(&source) || is_internal(&destination) {
            return self.leave_out(format!("binding '{source}' to '{destination}'"));
        }
        let destination = kind(destination);
        let key = fields.text("routing_key")?.unwrap_or_default();
        let binding = declared_binding(&source, &destination, &key, &fields.arguments()?);
        let binding = binding.map_err(Fault::Body)?;
        self.commands.push(Command::Bind { vhost: object.vhost()?, binding });
        Ok(())
    }

    /// A policy without the keys that have no meaning here, such as those for mirrored queues.
    fn policy(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let (name, vhost) = (object.fields.needed_text("name")?, object.vhost()?);
        let unknown = policies::unknown_keys(object.fields)?;
        let all = object.fields.object("definition")?.names().count();
        let of = format!("policy '{name}' in virtual host '{vhost}'");
        if let Some(kind @ ("classic_queues" | "quorum_queues" | "streams")) =
            object.fields.text("apply-to")?.as_deref()
        {
            return self.leave_out(format!("{of}, which applies to {kind}"));
        }
        self.left_out.extend(unknown.iter().map(|key| format!("{key} of {of}")));
        if unknown.len() < all || all == 0 {
            let policy = policies::read_known(name, object.fields)?;
            self.commands.push(Command::PutPolicy { vhost, policy });
        }
        Ok(())
    }

    fn user(&mut self, object: &Object<'_>) -> Result<(), Fault> {
        let fields = object.fields;
        let name = fields.needed_text("name")?;
        let (secret, tags) = (users::secret(fields)?, fields.words("tags")?);
        let holder = Holder::User(name.as_str().into());
        self.commands.push(Command::PutUser { name, secret, tags });
        self.limits(&holder, &fields.object("limits")?)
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
