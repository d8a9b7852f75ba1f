//! Executes the frames of a client.

use super::{Connection, Phase, Then};
use crate::destination::{
    Destination, QueueHeaders, SUBSCRIPTION_PREFIX, TEMPORARY_PREFIX, durable_queue_name,
};
use crate::frame::{Head, Version, invalid_header, number};
use crate::procedures::{self, SESSION, unknown_transaction};
use crate::subscriptions::{Subscription, Transaction, name_of};
use crate::{Fault, properties};
use fairlead_adapter::{Composed, ComposedBatch};
use fairlead_amqp_0_9_1::translate::{checked_publish, declared_binding};
use fairlead_kernel::session::{Outcome, OwnedPublish, Publish, Request, SessionEnd};
use fairlead_kernel::settings::{self, ConsumerSettings, QueueSettings};
use fairlead_kernel::{Body, ConnectionId, MessageView, Origin, SessionId};
use std::sync::Arc;

/// The most queue declarations that a connection remembers.
const MAX_DECLARED: usize = 1024;

/// The publishes of one read buffer.
#[derive(Debug, Default)]
pub struct Batch<'a> {
    pub(super) composed: ComposedBatch<'a>,
    /// Memory for encoding properties.
    head: Vec<u8>,
}

/// The body of a frame.
#[derive(Clone, Copy)]
pub(super) enum Content<'a, 'c> {
    InBuffer(&'a [u8]),
    Collected(&'c [bytes::Bytes]),
}

fn receipt_of(head: &Head<'_>) -> Result<Option<Box<str>>, Fault> {
    match head.get("receipt") {
        Some(id) if id.len() > 1024 => Err(invalid_header("receipt", id, "at most 1024 bytes")),
        id => Ok(id.map(Into::into)),
    }
}

impl Connection {
    /// Starts the declarations that a frame needs. Returns true if there are any, or if the frame has to wait for the
    /// batch. The frame is then read again afterwards.
    pub(super) fn prepare(&mut self, head: &Head<'_>, batch: &Batch<'_>) -> Result<bool, Fault> {
        if head.command != "SEND" || self.phase != Phase::Open {
            // These frames must have no effect if an earlier SEND ends the connection.
            self.awaits_receipts = head.command == "COMMIT" && !self.receipts.is_empty();
            let is_settlement = matches!(head.command, "ACK" | "NACK");
            return Ok(self.awaits_receipts || (is_settlement && !batch.composed.publishes.is_empty()));
        }
        let mut requests = Vec::new();
        if let Destination::Queue(name) = Destination::parse(head.require("destination")?)?
            && !self.state.declared.contains_key(&*name)
        {
            if self.state.declared.len() >= MAX_DECLARED {
                // The messages of the batch may need their declarations again.
                if !batch.composed.publishes.is_empty() {
                    return Ok(true);
                }
                self.state.declared.clear();
            }
            requests.push(QueueHeaders::of(head)?.declaration(&name, &self.state.vhost, false)?);
            self.state.declared.insert(name.into_owned(), Arc::new(requests[0].clone()));
        }
        if let Some(address) = head.get("reply-to").filter(|address| address.starts_with(TEMPORARY_PREFIX))
            && !self.state.reply_queues.contains_key(address)
        {
            requests.extend(self.create_reply_queue(address)?);
        }
        if requests.is_empty() {
            return Ok(false);
        }
        self.run(Then::Declared(receipt_of(head)?), |engine| procedures::ask_all(engine, requests));
        Ok(true)
    }

    fn create_reply_queue(&mut self, address: &str) -> Result<[Request; 2], Fault> {
        if address.len() > 1024 {
            return Err(invalid_header("reply-to", address, "at most 1024 bytes"));
        }
        let subscription = Subscription {
            id: Some(address.to_owned()),
            name: address.to_owned(),
            ..Subscription::default()
        };
        let consumer = self.state.subscriptions.add(subscription, self.settings.max_subscriptions)?;
        let name = self.peer.names.next("amq.gen-");
        self.state.reply_queues.insert(address.to_owned(), name.clone());
        let queue =
            QueueSettings { auto_delete: true, exclusive: Some(ConnectionId(0)), ..QueueSettings::default() };
        let settings = Box::new(ConsumerSettings { tag: name.clone(), ..ConsumerSettings::default() });
        Ok([
            Request::DeclareQueue { name: name.clone(), settings: Some(Box::new(queue)) },
            Request::Subscribe { consumer, queue: name, settings },
        ])
    }

    pub(super) fn execute<'a>(
        &mut self,
        head: &Head<'_>,
        body: Content<'a, '_>,
        batch: &mut Batch<'a>,
    ) -> Result<(), Fault> {
        let receipt = receipt_of(head)?;
        match (head.command, self.phase) {
            ("CONNECT" | "STOMP", Phase::AwaitConnect) => return self.connect(head),
            (command, Phase::AwaitConnect) => {
                return Err(format!("unexpected command '{command:.100}', expected CONNECT or STOMP").into());
            }
            ("SEND", _) => return self.send(head, body, receipt, batch),
            ("SUBSCRIBE", _) => return self.subscribe(head, receipt),
            ("UNSUBSCRIBE", _) => return self.unsubscribe(head, receipt),
            ("COMMIT" | "ABORT", _) => {
                let (name, commits) = (head.require("transaction")?.to_owned(), head.command == "COMMIT");
                self.run(Then::Receipt(receipt), move |engine| {
                    procedures::end_transaction(engine, name, commits)
                });
                return Ok(());
            }
            ("ACK", _) => self.settle(head, Outcome::Accepted)?,
            ("NACK", _) => self.settle(
                head,
                if head.flag("requeue")? == Some(false) { Outcome::Rejected } else { Outcome::Nacked },
            )?,
            ("BEGIN", _) => self.begin(head.require("transaction")?)?,
            ("DISCONNECT", _) => {
                (self.phase, self.end) = (Phase::Disconnecting, SessionEnd::InOrder);
                self.timers.set_deadline(self.timers.now().after(self.settings.common.handshake_timeout));
            }
            ("CONNECT" | "STOMP", _) => {
                return Err("unexpected CONNECT, the client is connected already".into());
            }
            (command, _) => return Err(format!("unknown command '{command:.100}'").into()),
        }
        self.add_receipt(receipt);
        Ok(())
    }

    fn connect(&mut self, head: &Head<'_>) -> Result<(), Fault> {
        let accepted = head.get("accept-version").unwrap_or("1.0");
        let version = Version::ALL
            .into_iter()
            .rfind(|version| accepted.split(',').any(|it| it.trim() == version.number()));
        self.version = version
            .ok_or_else(|| invalid_header("accept-version", accepted, "the version 1.0, 1.1 or 1.2"))?;
        let intervals = head.get("heart-beat").unwrap_or("0,0");
        let (sent, expected) = intervals
            .split_once(',')
            .ok_or_else(|| invalid_header("heart-beat", intervals, "two numbers"))?;
        let heartbeats = (number("heart-beat", sent)?, number("heart-beat", expected)?);
        let (user, password) =
            (head.get("login").unwrap_or_default(), head.get("passcode").filter(|it| !it.is_empty()));
        let host = head.get("host").unwrap_or("/").to_owned();
        let login =
            self.settings.common.login(&self.peer.transport, user, password.map(str::as_bytes), &host)?;
        self.run(Then::Connected { heartbeats }, |engine| procedures::connect(engine, login, host));
        Ok(())
    }

    fn send<'a>(
        &mut self,
        head: &Head<'_>,
        body: Content<'a, '_>,
        receipt: Option<Box<str>>,
        batch: &mut Batch<'a>,
    ) -> Result<(), Fault> {
        let destination = Destination::parse(head.require("destination")?)?;
        let transaction = transaction_of(head, &mut self.state.transactions)?;
        let session = transaction.as_ref().map_or(SESSION, |transaction| transaction.session);
        if let (Some(transaction), Destination::Queue(name)) = (transaction, &destination)
            && !transaction.declared.contains_key(&**name)
            && let Some(declaration) = self.state.declared.get(&**name)
        {
            transaction.declared.insert(name.to_string(), Arc::clone(declaration));
        }
        let reply_to = head.get("reply-to").and_then(|address| self.state.reply_queues.get(address));
        batch.head.clear();
        properties::encode(head, reply_to.map(String::as_str), &mut batch.head)?;
        let (exchange, routing_key) = destination.route();
        let empty =
            MessageView { origin: Origin::Amqp091, publisher: self.peer.connection, ..MessageView::EMPTY };
        let message = MessageView { exchange, routing_key, head: &batch.head, ..empty };
        let publish = Publish {
            // A queue that was deleted since its declaration must not swallow the message.
            mandatory: matches!(destination, Destination::Queue(_)),
            transacted: session != SESSION,
            ..checked_publish(session, message, self.timers.now())?
        };
        let publish = Publish { confirm: Some(self.receipts.push(receipt)), ..publish };
        match body {
            Content::InBuffer(body) => {
                let parts =
                    Composed { exchange, key: routing_key, head: &batch.head, user_id: publish.user_id };
                let message =
                    MessageView { persistent: publish.message.persistent, body: Body::Slice(body), ..empty };
                batch.composed.push(publish.with_message(message), parts);
            }
            Content::Collected(segments) => {
                let message = MessageView { body: Body::Segments(segments), ..publish.message };
                self.state.requests.push_batch(vec![OwnedPublish::of(&Publish { message, ..publish })]);
            }
        }
        self.is_stalled |= self.is_blocked;
        Ok(())
    }

    fn subscribe(&mut self, head: &Head<'_>, receipt: Option<Box<str>>) -> Result<(), Fault> {
        let destination = Destination::parse(head.require("destination")?)?;
        let (mut subscription, mut settings) = Subscription::of(head, self.settings.max_unsettled)?;
        let (mut headers, vhost) = (QueueHeaders::of(head)?, &self.state.vhost);
        let (queue, mut requests) = match destination {
            Destination::Queue(name) => (name.to_string(), vec![headers.declaration(&name, vhost, false)?]),
            Destination::ExistingQueue(name) => (name.into_owned(), Vec::new()),
            Destination::Exchange(exchange, key) => {
                let name = lasting_queue(head, &headers, &key)?.unwrap_or_else(|| {
                    // No other client knows this name, so the queue must not outlive the connection.
                    headers.exclusive = headers.exclusive.or((!headers.has_type()).then_some(true));
                    self.peer.names.next(SUBSCRIPTION_PREFIX)
                });
                subscription.own_queue = Some(name.clone());
                settings.is_subscription = true;
                // Other consumers may want the remaining messages of a named queue.
                subscription.filter = settings.selector.take_if(|_| head.get("x-queue-name").is_none());
                let binding =
                    declared_binding(&exchange, &settings::Destination::Queue(name.clone()), &key, &[])?;
                let check = Request::DeclareExchange { name: exchange.into_owned(), settings: None };
                let declaration = headers.declaration(&name, vhost, true)?;
                (name, vec![check, declaration, Request::Bind(binding)])
            }
        };
        self.timers.note_consumer_timeout(subscription.timeout);
        let consumer = self.state.subscriptions.add(subscription, self.settings.max_subscriptions)?;
        requests.push(Request::Subscribe { consumer, queue, settings: Box::new(settings) });
        self.run(Then::Receipt(receipt), |engine| procedures::ask_all(engine, requests));
        Ok(())
    }

    fn unsubscribe(&mut self, head: &Head<'_>, receipt: Option<Box<str>>) -> Result<(), Fault> {
        let (name, headers) = (name_of(head)?, QueueHeaders::of(head)?);
        let consumer = self
            .state
            .subscriptions
            .find(name)
            .ok_or_else(|| format!("no subscription has the id '{name:.100}'"))?;
        let queue = self.state.subscriptions.by_consumer.get(&consumer).and_then(|it| it.own_queue.clone());
        let queue = queue.filter(|_| headers.durable == Some(true));
        // The queue of a `/temp-queue/` address is deleted with its consumer.
        self.state.reply_queues.remove(name);
        self.run(Then::Receipt(receipt), move |engine| procedures::unsubscribe(engine, consumer, queue));
        Ok(())
    }

    fn settle(&mut self, head: &Head<'_>, outcome: Outcome) -> Result<(), Fault> {
        let (usual, other) =
            if self.version == Version::V1_2 { ("id", "message-id") } else { ("message-id", "id") };
        let id = head.require(usual).or_else(|fault| head.get(other).ok_or(fault))?;
        let procedures::State { requests, subscriptions, transactions, .. } = &mut self.state;
        let Some(transaction) = transaction_of(head, transactions)? else {
            return subscriptions.take(id, |taken| requests.settle(SESSION, outcome, taken.delivery));
        };
        subscriptions.take(id, |taken| match transaction.settlements.last_mut() {
            Some((last, all)) if *last == outcome => all.push(taken),
            _ => transaction.settlements.push((outcome, vec![taken])),
        })
    }

    fn begin(&mut self, name: &str) -> Result<(), Fault> {
        if name.len() > 1024 || self.state.transactions.contains_key(name) {
            return Err(invalid_header(
                "transaction",
                name,
                "a name of at most 1024 bytes that is not in use",
            ));
        }
        let limit = self.settings.max_transactions.min(u16::MAX - SESSION.0);
        let used: std::collections::BTreeSet<_> =
            self.state.transactions.values().map(|transaction| transaction.session).collect();
        let session =
            (1..=limit).map(|number| SessionId(SESSION.0 + number)).find(|session| !used.contains(session));
        let session = session
            .ok_or_else(|| format!("the limit of {limit} open transactions per connection is reached"))?;
        self.state.requests.push(session, Request::OpenTransaction);
        let transaction = Transaction { session, settlements: Vec::new(), declared: Default::default() };
        self.state.transactions.insert(name.to_owned(), transaction);
        Ok(())
    }
}

/// The name of a subscription's queue, if the client can find that queue again.
fn lasting_queue(head: &Head<'_>, headers: &QueueHeaders, key: &str) -> Result<Option<String>, Fault> {
    Ok(match head.get("x-queue-name") {
        Some(name) => Some(name.to_owned()),
        None if headers.is_durable_subscription() => Some(durable_queue_name(key, head.require("id")?)),
        None => None,
    })
}

fn transaction_of<'t>(
    head: &Head<'_>,
    open: &'t mut std::collections::BTreeMap<String, Transaction>,
) -> Result<Option<&'t mut Transaction>, Fault> {
    head.get("transaction")
        .map(|name| open.get_mut(name).ok_or_else(|| unknown_transaction(name)))
        .transpose()
}
