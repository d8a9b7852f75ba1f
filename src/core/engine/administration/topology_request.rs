//! Commands for exchanges, queues and bindings. Each one is validated here, and then executed like a client's
//! request.

use super::Outcome;
use super::check::Subject;
use crate::administration::command::Command;
use crate::administration::fault::{Fault, Thing};
use crate::queue::{DeleteIf, QueueCell};
use crate::runtime::events::Actor;
use crate::session::{Role, Sessions};
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::{Event, Reply, Request};
use fairlead_kernel::settings::{Binding, Destination};
use fairlead_kernel::topology::Topology;
use fairlead_kernel::{Refusal, SessionId};
use std::sync::atomic::Ordering;

/// The session of the command.
const SESSION: SessionId = SessionId(1);
/// The beginning of names that are reserved for the broker.
const RESERVED: &str = "amq.";

fn counted(number: u64, thing: &str) -> String {
    format!("{number} {thing}{}", if number == 1 { "" } else { "s" })
}

/// A name for a binding, in words for people.
fn binding_name(binding: &Binding) -> String {
    let (Destination::Queue(to) | Destination::Exchange(to)) = &binding.destination;
    format!("{}/{to}/{}", binding.source, binding.key)
}

/// A command for an exchange, a queue or a binding.
pub(super) struct TopologyRequest {
    pub(super) vhost: String,
    pub(super) request: Request,
    /// The kind and the name of the object, for errors.
    thing: Thing,
    name: String,
}

impl TopologyRequest {
    /// `None` if the command is about something else.
    pub(super) fn of(command: &Command) -> Option<TopologyRequest> {
        let (vhost, thing, name, request) = match command {
            Command::DeclareExchange { vhost, name, settings } => (
                vhost,
                Thing::Exchange,
                name.clone(),
                Request::DeclareExchange { name: name.clone(), settings: Some(settings.clone()) },
            ),
            Command::DeleteExchange { vhost, name, if_unused } => (
                vhost,
                Thing::Exchange,
                name.clone(),
                Request::DeleteExchange { name: name.clone(), if_unused: *if_unused },
            ),
            Command::DeclareQueue { vhost, name, settings } => (
                vhost,
                Thing::Queue,
                name.clone(),
                Request::DeclareQueue { name: name.clone(), settings: Some(settings.clone()) },
            ),
            Command::DeleteQueue { vhost, name, conditions } => {
                let DeleteIf { unused: if_unused, empty: if_empty, drained: if_drained } = *conditions;
                (
                    vhost,
                    Thing::Queue,
                    name.clone(),
                    Request::DeleteQueue { name: name.clone(), if_unused, if_empty, if_drained },
                )
            }
            Command::PauseQueue { vhost, name, is_paused } => (
                vhost,
                Thing::Queue,
                name.clone(),
                Request::PauseQueue { name: name.clone(), is_paused: *is_paused },
            ),
            Command::UpdateQueue { vhost, name, settings, arguments } => {
                let request = Request::UpdateQueue {
                    name: name.clone(),
                    settings: settings.clone(),
                    arguments: arguments.clone(),
                };
                (vhost, Thing::Queue, name.clone(), request)
            }
            Command::Bind { vhost, binding } => {
                (vhost, Thing::Binding, binding_name(binding), Request::Bind(binding.clone()))
            }
            Command::Unbind { vhost, binding } => {
                (vhost, Thing::Binding, binding_name(binding), Request::Unbind(binding.clone()))
            }
            _ => return None,
        };
        Some(TopologyRequest { vhost: vhost.clone(), request, thing, name })
    }

    pub(super) fn no_host(&self) -> Fault {
        Subject(Thing::VirtualHost, &self.vhost).not_found()
    }

    /// Checks names and sizes, which the protocols' adapters check for clients.
    pub(super) fn check(&self, topology: &Topology) -> Result<(), Fault> {
        let subject = Subject(self.thing, &self.name);
        let check_name = |exists: bool| {
            subject.check_name()?;
            if self.name.starts_with(RESERVED) && !exists {
                let expected = format!("a name that does not begin with the reserved prefix {RESERVED}");
                return Err(subject.invalid("name", format!("{:?}", self.name), expected));
            }
            Ok(())
        };
        match &self.request {
            Request::DeclareExchange { name, .. } if name.is_empty() => {
                Err(self.fault(Refusal::DefaultExchange, topology, None))
            }
            Request::DeclareExchange { name, settings: Some(settings) } => {
                check_name(topology.exchange(name).is_some())?;
                subject
                    .check_other_name("alternate-exchange", settings.alternate.as_deref().unwrap_or_default())
            }
            Request::DeclareQueue { name, settings: Some(settings) } => {
                check_name(topology.queue(name).is_some())?;
                if settings.exclusive.is_some() {
                    let expected =
                        "false: an exclusive queue is deleted when the declaring connection closes";
                    return Err(subject.invalid("exclusive", "true".to_owned(), expected.to_owned()));
                }
                Ok(())
            }
            Request::Bind(binding) => subject.check_other_name("routing key", &binding.key),
            _ => Ok(()),
        }
    }

    /// The outcome of the successful request. A deletion that has changed nothing is an error.
    pub(super) fn outcome(&self, has_changed: bool) -> Result<Outcome, Fault> {
        let deletes = matches!(
            self.request,
            Request::DeleteExchange { .. } | Request::DeleteQueue { .. } | Request::Unbind(_)
        );
        match (deletes, has_changed) {
            (true, true) => Ok(Outcome::Deleted { messages: 0 }),
            (true, false) => Err(Subject(self.thing, &self.name).not_found()),
            (false, true)
                if matches!(self.request, Request::PauseQueue { .. } | Request::UpdateQueue { .. }) =>
            {
                Ok(Outcome::Changed)
            }
            (false, true) => Ok(Outcome::Made),
            (false, false) => Ok(Outcome::Unchanged),
        }
    }

    /// Explains a refusal. `queue` is the queue that was to be deleted.
    pub(super) fn fault(&self, refusal: Refusal, topology: &Topology, queue: Option<&QueueCell>) -> Fault {
        let (what, name) = (self.thing, self.name.clone());
        let unmet = |condition, found| Fault::Condition { what, name: self.name.clone(), condition, found };
        match (refusal, &self.request, queue.map(|queue| &queue.figures)) {
            (Refusal::NotFound(Resource::Queue, name), ..) => Fault::NotFound { what: Thing::Queue, name },
            (Refusal::NotFound(Resource::Exchange, name), ..) => {
                Fault::NotFound { what: Thing::Exchange, name }
            }
            (Refusal::NoVirtualHost(name), ..) => Fault::NotFound { what: Thing::VirtualHost, name },
            (Refusal::Unavailable(reason), ..) => Fault::Unavailable(reason),
            (Refusal::Locked(_), Request::PauseQueue { .. }, _) => {
                let expected = "false: an exclusive queue cannot be paused".to_owned();
                Subject(what, &name).invalid("exclusive", "true".to_owned(), expected)
            }
            (Refusal::InUse(..), Request::DeleteExchange { .. }, _) => unmet(
                "unused",
                counted(topology.exchange(&name).map_or(0, |it| it.binding_count()) as u64, "binding"),
            ),
            (Refusal::InUse(..), _, Some(figures)) => {
                unmet("unused", counted(figures.consumers.load(Ordering::Relaxed), "consumer"))
            }
            (Refusal::NotEmpty(_), request, Some(figures)) => {
                let (condition, ignored) = match request {
                    Request::DeleteQueue { if_drained: true, .. } => ("drained", 0),
                    _ => ("empty", figures.unsettled.load(Ordering::Relaxed)),
                };
                match figures.depth.get().messages.saturating_sub(ignored) {
                    0 => unmet(condition, "an open transaction".to_owned()),
                    messages => unmet(condition, counted(messages, "message")),
                }
            }
            (refusal, ..) => Fault::Refused { what, name, refusal: Box::new(refusal) },
        }
    }

    /// Executes the request on a temporary connection.
    pub(super) async fn execute(&self, sessions: &Sessions, by: Option<Actor>) -> Result<Outcome, Fault> {
        let host = sessions
            .services()
            .hosts()
            .host(&self.vhost)
            .filter(|host| !host.is_gone())
            .ok_or_else(|| self.no_host())?;
        let before = arc_swap::Guard::into_inner(host.topology());
        self.check(&before)?;
        let mut connection = sessions.connect_internal(host, Role::Command(by));
        let deleted = matches!(self.request, Request::DeleteQueue { .. })
            .then(|| connection.caller().queue(&self.name));
        let deleted = deleted.transpose().map_err(|refusal| self.fault(refusal, &before, None))?;
        let mut event = connection.execute(SESSION, self.request.clone(), sessions.services().clock().now());
        let answer = loop {
            if let Some(Event::Reply { result, .. }) = event {
                break result;
            }
            std::future::poll_fn(|context| connection.poll_filled(context)).await;
            event = connection.next_event();
        };
        if let Reply::Removed { messages } =
            answer.map_err(|refusal| self.fault(refusal, &before, deleted.as_deref()))?
        {
            return Ok(Outcome::Deleted { messages });
        }
        // Another node does not report whether it has changed anything, so the earlier topology has to tell.
        self.outcome(connection.declared().has_changed().unwrap_or_else(|| {
            !connection
                .declarations()
                .decide(SESSION, &self.request, &before)
                .is_ok_and(|it| it.commands.is_empty())
        }))
    }
}
