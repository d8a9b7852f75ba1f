//! Connections and their sessions. Protocol adapters use the engine through a [`Connection`].
//!
//! - `connection`, `requests`: the interface of a connection, which delegates to the parts below
//! - `caller`, `role`, `login`: who uses the connection, and with which rights
//! - `table`: the open sessions
//! - `memory`: what a connection holds, and its permits
//! - `publish`, `consume`, `transactions`: messages
//! - `declarations`, `queries`: exchanges, queues and bindings
//! - `output`: deliveries that are being sent
//! - `dispatcher`: the interface through which a cluster takes over requests
//! - `internal`: messages that the broker itself publishes

mod access_watch;
mod caller;
mod connection;
mod consume;
mod declarations;
mod dispatcher;
pub(crate) mod internal;
mod login;
mod memory;
mod output;
mod publish;
mod queries;
mod requests;
mod role;
mod routed_transactions;
mod table;
mod transactions;

pub use access_watch::AccessWatch;
pub use caller::Caller;
pub use connection::Connection;
pub(crate) use consume::subscriptions::Consumer;
pub(crate) use declarations::Effect;
pub(crate) use dispatcher::{Dispatcher, LocalDispatcher, Requester};
pub use memory::permits::SocketPermit;
pub(crate) use publish::RoutedTargets;
pub(crate) use publish::batch::{Batch, UNNAMED_SESSION};
pub use publish::routing::RouteFilter;
pub(crate) use publish::routing::{FoundQueues, count_message, find_queues};
pub use queries::Queries;
pub(crate) use requests::{Answer, concerns_durable_state};
pub(crate) use role::Role;
pub(crate) use routed_transactions::RoutedPublishes;
pub(crate) use table::{Session, SessionTable};

use crate::connections::Endpoints;
use crate::model::Subject;
use crate::queue::{Addressed, INTERNAL_BYTES, INTERNAL_MESSAGES, InternalQueue};
use crate::runtime::counters::Counter;
use crate::runtime::events::Actor;
use crate::runtime::{Charge, Holder, MemoryAccount};
use crate::services::Services;
use crate::topology::VirtualHost;
use fairlead_kernel::session::{Event, Transport};
use fairlead_kernel::settings::{ConsumerSettings, Limits, Overflow};
use fairlead_kernel::{ConsumerId, Refusal, SessionId, Time};
use std::sync::Arc;

/// The most clients that are told at the same time why they are refused.
const MAX_REFUSED: u64 = 64;

/// Opens connections of all roles.
#[derive(Clone)]
pub(crate) struct Sessions {
    services: Arc<Services>,
    /// Serves no connection. It only creates the dispatchers of new ones.
    dispatcher: Arc<dyn Dispatcher>,
    /// The number of clients that are being told why they are refused.
    refused: MemoryAccount,
}

impl Sessions {
    pub(crate) fn new(services: Arc<Services>, dispatcher: Arc<dyn Dispatcher>) -> Sessions {
        Sessions { services, dispatcher, refused: MemoryAccount::default() }
    }

    pub(crate) fn services(&self) -> &Arc<Services> {
        &self.services
    }

    fn open(&self, caller: Caller) -> Connection {
        let dispatcher = self.dispatcher.for_outbox(caller.outbox());
        Connection::new(caller, dispatcher)
    }

    /// Opens a client's connection.
    pub(crate) fn connect(
        &self,
        endpoints: Endpoints,
        transport: Transport,
        now: Time,
    ) -> Result<Connection, Refusal> {
        let services = &self.services;
        let opened =
            services.runtime().check_memory(Holder::Connections, memory::permits::CONNECTION_BYTES).and_then(
                |()| services.connections().open(endpoints, transport, now, services.settings().connections),
            );
        let entry = opened.inspect_err(|_| services.counters().add(Counter::ConnectionsRefused, 1))?;
        services.counters().add(Counter::ConnectionsOpened, 1);
        if let Some(reason) = services.runtime().pressure().reason() {
            entry.outbox.send_first(Event::Blocked { reason });
        }
        Ok(self.open(Caller::new(services, entry, Role::Client)))
    }

    /// See [`Broker::connect_to_refuse`](crate::Broker::connect_to_refuse).
    pub(crate) fn connect_to_refuse(
        &self,
        endpoints: Endpoints,
        transport: Transport,
        refusal: Refusal,
    ) -> Option<Connection> {
        if !matches!(refusal, Refusal::TooMany { .. }) || self.refused.bytes() >= MAX_REFUSED {
            return None;
        }
        let entry =
            self.services.connections().unlisted_over(endpoints, transport, self.services.clock().now());
        let (mut connection, mut place) =
            (self.open(Caller::new(&self.services, entry, Role::Client)), Charge::default());
        place.set_exactly(&self.refused, 1);
        connection.refused = Some(Box::new((refusal, place)));
        Some(connection)
    }

    /// Opens a connection for one HTTP request. It has the rights and the limits of `subject`.
    pub(crate) fn connect_unlisted(
        &self,
        by: &Actor,
        subject: Subject,
        host: Arc<VirtualHost>,
    ) -> Connection {
        let now = self.services.clock().now();
        let loopback = fairlead_auth::is_local_connection(by.peer, by.local);
        let endpoints = Endpoints { peer: by.peer, local: by.local, loopback };
        let mut caller =
            Caller::new(&self.services, self.services.connections().unlisted(endpoints, now), Role::Unlisted);
        caller.user = Some(Arc::clone(&by.user));
        caller.holder = Some(Arc::clone(subject.login().map_or(&by.user, |login| &login.holder)));
        caller.authorization.set_subject(subject);
        let mut connection = self.open(caller);
        connection.enter_host(host, now);
        connection
    }

    /// Opens a connection with all rights, on which the broker works for itself or for a client.
    pub(crate) fn connect_internal(&self, host: Arc<VirtualHost>, role: Role) -> Connection {
        self.open(Caller::internal(&self.services, Some(host), role, None))
    }

    /// Opens the internal connection that receives the messages for which `addressed` is true.
    pub(crate) fn connect_inbox(&self, vhost: &str, addressed: Addressed) -> Result<Connection, Refusal> {
        let (queues, now) = (self.services.queues(), self.services.clock().now());
        let host =
            self.services.hosts().host(vhost).ok_or_else(|| Refusal::NoVirtualHost(vhost.to_owned()))?;
        let limits = Limits {
            max_messages: Some(INTERNAL_MESSAGES),
            max_bytes: Some(INTERNAL_BYTES),
            overflow: Some(Overflow::Reject),
            ..Limits::default()
        };
        let cell = queues.create_private(Arc::clone(&host), "".into(), &limits, now);
        let mut connection = self.connect_internal(host, Role::Internal(None));
        connection.consuming().attach(
            (SessionId(1), ConsumerId(1)),
            Arc::clone(&cell),
            ConsumerSettings::default(),
            now,
        )?;
        match queues.internal().set(InternalQueue::new(cell, addressed)) {
            Ok(()) => Ok(connection),
            Err(_) => Err(Refusal::InExclusiveUse("the broker's internal inbox".to_owned())),
        }
    }
}
