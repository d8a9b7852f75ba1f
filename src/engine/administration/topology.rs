//! Commands for exchanges, queues and bindings. Each command runs like a client's request, on a temporary
//! internal connection.

use super::Outcome;
use super::check::Subject;
use crate::administration::fault::{Fault, Thing};
use crate::broker::Broker;
use crate::queue::deletion::DeleteIf;
use crate::queue::requests::QueueRequest;
use crate::runtime::blocking::block_on;
use crate::runtime::events::{Actor, Disposition};
use crate::session::Connection;
use crate::session::requests::Answer;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::{Event, Reply, Request};
use fairlead_kernel::settings::{Binding, Destination, ExchangeSettings, QueueSettings};
use fairlead_kernel::topology::Topology;
use fairlead_kernel::{Refusal, SessionId, Time};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The session of the command.
const SESSION: SessionId = SessionId(1);
/// The beginning of names that are reserved for the broker.
const RESERVED: &str = "amq.";

/// Turn a refusal into a fault of the thing that the command is about.
fn refused(what: Thing, name: &str) -> impl Fn(Refusal) -> Fault + '_ {
    move |refusal| match refusal {
        Refusal::NotFound(Resource::Queue, name) => Fault::NotFound { what: Thing::Queue, name },
        Refusal::NotFound(Resource::Exchange, name) => Fault::NotFound { what: Thing::Exchange, name },
        Refusal::NoVirtualHost(name) => Fault::NotFound { what: Thing::VirtualHost, name },
        Refusal::Unavailable(why) => Fault::Unavailable(why),
        refusal => Fault::Refused { what, name: name.to_owned(), refusal: Box::new(refusal) },
    }
}

/// The outcome of a deletion, which fails if there was nothing to delete.
fn deleted(what: Thing, name: &str, was_there: bool) -> Result<Outcome, Fault> {
    match was_there {
        true => Ok(Outcome::Deleted { messages: 0 }),
        false => Err(Subject(what, name).not_found()),
    }
}

fn made(is_new: bool) -> Outcome {
    if is_new { Outcome::Made } else { Outcome::Unchanged }
}

fn counted(number: u64, thing: &str) -> String {
    format!("{number} {thing}{}", if number == 1 { "" } else { "s" })
}

/// A name for a binding, in words for people.
fn binding_name(binding: &Binding) -> String {
    let (Destination::Queue(to) | Destination::Exchange(to)) = &binding.destination;
    format!("{}/{to}/{}", binding.source, binding.key)
}

/// Checks the size of a binding, and returns its name.
fn check_binding(binding: &Binding) -> Result<String, Fault> {
    let name = binding_name(binding);
    let subject = Subject(Thing::Binding, &name);
    subject.check_other_name("routing key", &binding.key)?;
    subject.check_settings(binding)?;
    Ok(name)
}

/// A command in a virtual host, with its internal connection.
pub(super) struct InHost {
    connection: Connection,
    now: Time,
}

impl Broker {
    pub(super) fn in_host(&self, vhost: &str, by: Option<Actor>) -> Result<InHost, Fault> {
        let not_found = || Subject(Thing::VirtualHost, vhost).not_found();
        // The broker exists as long as anybody can call it.
        let (host, broker) = self.hosts().host(vhost).zip(self.shared()).ok_or_else(not_found)?;
        Ok(InHost {
            connection: Connection::acting_for(&broker, Some(host), by, None),
            now: self.clock().now(),
        })
    }
}

impl InHost {
    /// Carry out a request. On a node this blocks until it is answered.
    fn ask(&mut self, request: Request) -> Answer {
        let InHost { connection, now } = self;
        if connection.client.is_none() {
            return connection.answer(SESSION, request, *now);
        }
        let mut event = connection.execute(SESSION, request, *now);
        loop {
            if let Some(Event::Reply { result, .. }) = event {
                return result;
            }
            block_on(std::future::poll_fn(|context| connection.poll_filled(context)));
            event = connection.next_event();
        }
    }

    /// Whether the command has changed something. Another node does not tell that, so a node goes by what it has
    /// `expected`.
    fn has_changed(&self, expected: bool) -> bool {
        self.connection.has_changed_topology.load(Ordering::Relaxed)
            || (expected && self.connection.client.is_some())
    }

    fn topology(&self) -> Result<Arc<Topology>, Refusal> {
        Ok(Arc::clone(&self.connection.opened_host()?.topology()))
    }

    fn check_new(&self, subject: Subject<'_>, is_there: bool) -> Result<(), Fault> {
        subject.check_name()?;
        if subject.1.starts_with(RESERVED) && !is_there {
            let expected = format!("a name that does not begin with the reserved prefix {RESERVED}");
            return Err(subject.invalid("name", format!("{:?}", subject.1), expected));
        }
        Ok(())
    }

    pub(super) fn declare_exchange(
        &mut self,
        name: &str,
        settings: &ExchangeSettings,
    ) -> Result<Outcome, Fault> {
        let subject = Subject(Thing::Exchange, name);
        let refused = refused(Thing::Exchange, name);
        if name.is_empty() {
            return Err(refused(Refusal::DefaultExchange));
        }
        let is_there = self.topology().map_err(&refused)?.exchange(name).is_some();
        self.check_new(subject, is_there)?;
        subject.check_other_name("alternate-exchange", settings.alternate.as_deref().unwrap_or_default())?;
        subject.check_settings(settings)?;
        let request = Request::DeclareExchange { name: name.to_owned(), settings: Some(settings.clone()) };
        self.ask(request).map(|_| made(self.has_changed(false))).map_err(refused)
    }

    pub(super) fn delete_exchange(&mut self, name: &str, if_unused: bool) -> Result<Outcome, Fault> {
        let before = self.topology().map_err(refused(Thing::Exchange, name))?;
        match self.ask(Request::DeleteExchange { name: name.to_owned(), if_unused }) {
            Ok(_) => deleted(Thing::Exchange, name, self.has_changed(false)),
            Err(Refusal::InUse(..)) => {
                let bindings = before.exchange(name).map_or(0, |exchange| exchange.binding_count());
                let (name, found) = (name.to_owned(), counted(bindings as u64, "binding"));
                Err(Fault::Condition { what: Thing::Exchange, name, condition: "unused", found })
            }
            Err(refusal) => Err(refused(Thing::Exchange, name)(refusal)),
        }
    }

    /// Checks a queue's declaration. Returns whether the queue exists.
    fn check_queue(&self, name: &str, settings: &QueueSettings) -> Result<bool, Fault> {
        let subject = Subject(Thing::Queue, name);
        let is_there = self.topology().map_err(refused(Thing::Queue, name))?.queue(name).is_some();
        self.check_new(subject, is_there)?;
        if settings.exclusive.is_some() {
            let expected = "false: an exclusive queue is deleted when the declaring connection closes";
            return Err(subject.invalid("exclusive", "true".to_owned(), expected.to_owned()));
        }
        subject.check_settings(settings)?;
        Ok(is_there)
    }

    /// Declares a queue in the topology only, for a [`super::Trial`].
    pub(super) fn try_queue(&self, name: &str, settings: &QueueSettings) -> Result<Outcome, Fault> {
        let is_there = self.check_queue(name, settings)?;
        let Connection { broker, id, .. } = &self.connection;
        let declared = self.connection.opened_host().and_then(|host| {
            host.apply_decision(|topology| {
                let typed = broker.metadata().with_default_type(host.name(), topology, name, settings);
                let decision = topology.decide_declare_queue(
                    name,
                    typed.as_ref().or(Some(settings)),
                    *id,
                    broker.queues().registry().next_id(),
                )?;
                broker.metadata().commands_within_limit(host, topology, decision)
            })
        });
        declared.map(|_| made(!is_there)).map_err(refused(Thing::Queue, name))
    }

    /// Declares a binding in the topology only, for a [`super::Trial`].
    pub(super) fn try_binding(&self, binding: &Binding) -> Result<Outcome, Fault> {
        let name = check_binding(binding)?;
        let decide =
            |topology: &Topology| topology.decide_bind(binding, self.connection.id).map(Vec::from_iter);
        let change = self.connection.opened_host().and_then(|host| host.apply_decision(decide));
        change.map(|change| made(change.is_some())).map_err(refused(Thing::Binding, &name))
    }

    pub(super) fn declare_queue(&mut self, name: &str, settings: &QueueSettings) -> Result<Outcome, Fault> {
        let (is_there, refused) = (self.check_queue(name, settings)?, refused(Thing::Queue, name));
        if self.connection.client.is_some() {
            let request =
                Request::DeclareQueue { name: name.to_owned(), settings: Some(Box::new(settings.clone())) };
            return self.ask(request).map(|_| made(!is_there)).map_err(refused);
        }
        let request = Some(QueueRequest { settings, lenient: false });
        let (_, disposition) = self.connection.declare_queue(name, request, self.now).map_err(refused)?;
        self.connection.emit_queue_declared(name, false, disposition);
        Ok(made(disposition == Disposition::Created))
    }

    pub(super) fn delete_queue(
        &mut self,
        name: &str,
        DeleteIf { unused: if_unused, empty: if_empty, drained: if_drained }: DeleteIf,
    ) -> Result<Outcome, Fault> {
        let cell = self.connection.queue(name).map_err(refused(Thing::Queue, name))?;
        let condition = |condition, found| {
            Err(Fault::Condition { what: Thing::Queue, name: name.to_owned(), condition, found })
        };
        match self.ask(Request::DeleteQueue { name: name.to_owned(), if_unused, if_empty, if_drained }) {
            Ok(Reply::Removed { messages }) => Ok(Outcome::Deleted { messages }),
            // This does not happen: a deletion has no other reply.
            Ok(_) => Ok(Outcome::Deleted { messages: 0 }),
            Err(Refusal::NotEmpty(_)) if if_drained => {
                match cell.figures.depth.messages.load(Ordering::Relaxed) {
                    0 => condition("drained", "an open transaction".to_owned()),
                    messages => condition("drained", counted(messages, "message")),
                }
            }
            Err(Refusal::NotEmpty(_)) => {
                condition("empty", counted(cell.figures.ready.load(Ordering::Relaxed), "message"))
            }
            Err(Refusal::InUse(..)) => {
                condition("unused", counted(cell.figures.consumers.load(Ordering::Relaxed), "consumer"))
            }
            Err(refusal) => Err(refused(Thing::Queue, name)(refusal)),
        }
    }

    pub(super) fn bind(&mut self, binding: &Binding) -> Result<Outcome, Fault> {
        let name = check_binding(binding)?;
        let is_new =
            self.topology().and_then(|before| before.decide_bind(binding, self.connection.id)) != Ok(None);
        self.ask(Request::Bind(binding.clone()))
            .map(|_| made(self.has_changed(is_new)))
            .map_err(refused(Thing::Binding, &name))
    }

    pub(super) fn unbind(&mut self, binding: &Binding) -> Result<Outcome, Fault> {
        let name = binding_name(binding);
        let was_there =
            self.topology().and_then(|before| before.decide_unbind(binding, self.connection.id)) != Ok(None);
        self.ask(Request::Unbind(binding.clone())).map_err(refused(Thing::Binding, &name))?;
        deleted(Thing::Binding, &name, self.has_changed(was_there))
    }
}
