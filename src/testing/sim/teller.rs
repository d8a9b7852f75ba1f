//! A client that uses distributed transactions and acts as their transaction manager. It moves tokens between
//! dedicated queues, prepares, commits and rolls back, and recovers in-doubt branches after a restart. A
//! token is a numbered message. The invariant is in `oracle::tokens`.

use crate::bug::Bug;
use crate::client::{Client, Mode, SESSION};
use crate::oracle::tokens::{Branch, FoundTokens, Move, Phase, Tokens};
use crate::oracle::{Checked, violated};
use crate::trace::Trace;
use fairlead_engine::Broker;
use fairlead_journal::backend::simulated::Random;
use fairlead_kernel::branch::{BranchStep, Standing, Xid};
use fairlead_kernel::message::Body;
use fairlead_kernel::queue::Source;
use fairlead_kernel::session::{Event, Outcome, Publish, Reply, Request, SessionEnd, Unsettled};
use fairlead_kernel::settings::{ConsumerSettings, QueueSettings};
use fairlead_kernel::{ConsumerId, MessageView, Origin, Time};
use std::ops::ControlFlow;
use std::sync::Arc;

/// Their queues; nobody else uses names with a b.
const QUEUES: [&str; 4] = ["b0", "b1", "b2", "b3"];
/// Tokens at a time.
const TOKENS_MOST: usize = 24;
/// Branches that wait at a time.
const WAITING_MOST: usize = 4;
/// Moves of a branch.
const MOVES_MOST: usize = 5;

/// What a step works with.
pub struct Around<'a> {
    /// The broker.
    pub broker: &'a Arc<Broker>,
    /// The seed's numbers.
    pub random: &'a mut Random,
    /// What happened.
    pub trace: &'a Trace,
    /// The time.
    pub now: Time,
    /// The bug that was put in.
    pub bug: Bug,
}

/// See the module's text.
#[derive(Default)]
pub struct Teller {
    tokens: Tokens,
    client: Option<Client>,
    /// The branch whose step is not answered.
    pending: Option<u64>,
    /// The branch that it works on.
    working: Option<u64>,
    last_token: u64,
    last_branch: u64,
    /// Branches whose preparation was answered.
    pub prepared: u64,
}

/// Whether a queue is one of the teller's.
#[must_use]
pub fn is_its_queue(name: &str) -> bool {
    QUEUES.contains(&name)
}

fn xid(number: u64) -> Box<Xid> {
    Box::new(Xid { format: 1, global: number.to_le_bytes().into(), branch: Box::default() })
}

/// A token's body follows from its number; some are longer than a queue keeps in memory.
fn body(token: u64) -> Vec<u8> {
    vec![token as u8; (token * 331 % 3000) as usize]
}

/// The token that a message is.
fn token_of(message: &MessageView<'_>) -> Checked<u64> {
    let token = message.head.try_into().ok().map(u64::from_le_bytes);
    let whole = |token: &u64| match message.body {
        Body::Slice(slice) => slice == body(*token),
        Body::Segments(segments) => segments.concat() == body(*token),
    };
    token
        .filter(whole)
        .ok_or_else(|| violated("tokens", "a message that is no token, or not whole".to_owned()))
}

impl Teller {
    /// Declare the queues: to be on disk before tokens are.
    ///
    /// # Errors
    /// The broker refuses, which it has no reason for; so everywhere below, or an invariant is violated.
    pub fn declare(&mut self, around: &mut Around<'_>) -> Checked {
        let mut client = Client::connect(around.broker, 0, Mode::Plain, around.now)?;
        for name in QUEUES {
            let settings = Some(Box::new(QueueSettings { durable: true, ..QueueSettings::default() }));
            let request = Request::DeclareQueue { name: name.to_owned(), settings };
            client.connection().execute(SESSION, request, around.now);
        }
        Ok(())
    }

    /// The broker has gone, and with it all that was not prepared.
    pub fn crash(&mut self) {
        (self.client, self.pending, self.working) = (None, None, None);
    }

    /// Go: what it works on is undone.
    pub fn leave(&mut self, now: Time) {
        if let Some(mut client) = self.client.take() {
            client.connection().end(&[], SessionEnd::Broken, now);
        }
        if let Some(number) = self.working.take() {
            self.tokens.end(number, false);
        }
        // An answer that does not come leaves it open what has become of the branch.
        self.pending = None;
    }

    /// One step.
    pub fn act(&mut self, around: &mut Around<'_>) -> Checked {
        if self.client.is_none() {
            self.client = Some(Client::connect(around.broker, 0, Mode::Plain, around.now)?);
        }
        self.hear()?;
        if self.pending.is_some() {
            return Ok(());
        }
        let Some(number) = self.working else { return self.begin_or_end(around) };
        let moves = self.tokens.branches.get(&number).map_or(0, |branch| branch.moves.len());
        if moves < MOVES_MOST && !around.random.one_in(4) {
            return if around.random.one_in(3) && self.tokens.places.len() < TOKENS_MOST {
                self.make(number, around)
            } else {
                self.take(number, around)
            };
        }
        if around.random.one_in(8) {
            around.trace.note(format_args!("the teller goes, branch {number} open"));
            self.leave(around.now);
            return Ok(());
        }
        self.end(number, around)
    }

    fn begin_or_end(&mut self, around: &mut Around<'_>) -> Checked {
        let waiting: Vec<u64> = self.tokens.branches.keys().copied().collect();
        if waiting.len() < WAITING_MOST && (waiting.is_empty() || around.random.one_in(2)) {
            self.last_branch += 1;
            let branch = Branch { moves: Vec::new(), phase: Phase::Open };
            self.tokens.branches.insert(self.last_branch, branch);
            self.working = Some(self.last_branch);
            return self.ask(self.last_branch, BranchStep::Start { join: false }, around);
        }
        let number = waiting[around.random.below(waiting.len() as u64) as usize];
        match self.tokens.branches.get_mut(&number) {
            Some(branch) if branch.phase == Phase::Prepared => {
                let commits = !around.random.one_in(3);
                branch.phase =
                    if commits { Phase::Committing { prepared: true } } else { Phase::RollingBack };
                let step =
                    if commits { BranchStep::Commit { one_phase: false } } else { BranchStep::RollBack };
                self.ask(number, step, around)
            }
            // What became of it is known after the next restart.
            _ => Ok(()),
        }
    }

    /// A new token.
    fn make(&mut self, number: u64, around: &mut Around<'_>) -> Checked {
        self.last_token += 1;
        let to = around.random.below(QUEUES.len() as u64) as usize;
        self.publish(number, Move { token: self.last_token, from: None, to: Some(to) }, around)
    }

    /// A token out of a queue, into another or for good.
    fn take(&mut self, number: u64, around: &mut Around<'_>) -> Checked {
        let from = around.random.below(QUEUES.len() as u64) as usize;
        let Some(client) = &mut self.client else { return Ok(()) };
        let request = Request::Get { queue: QUEUES[from].to_owned(), acknowledge: true };
        let mut told = client.connection().execute(SESSION, request, around.now);
        let (token, unsettled) = loop {
            let mut got = None;
            client.connection().walk_deliveries(|delivery| {
                let (queue, sequence, consumer) = (delivery.queue, delivery.sequence, delivery.consumer);
                got = Some((token_of(&delivery.message), Unsettled { queue, sequence, consumer }));
                ControlFlow::Continue(())
            });
            client.connection().delivered(around.now);
            told = told.or_else(|| client.connection().next_event());
            match (got, &told) {
                (Some((token, unsettled)), _) => break (token?, unsettled),
                (None, Some(Event::Reply { result: Ok(Reply::Empty), .. })) => return Ok(()),
                (None, None) if around.broker.fetch_next(around.now) => {}
                (None, told) => {
                    return Err(violated("service", format!("{} gives {told:?}", QUEUES[from])));
                }
            }
        };
        let outcome = if self.tokens.delivered(token, from)? {
            Outcome::Accepted
        } else {
            Outcome::Released { delivered: true }
        };
        let request = Request::Settle { outcome, deliveries: vec![unsettled] };
        client.connection().execute(SESSION, request, around.now);
        if outcome != Outcome::Accepted {
            return Ok(());
        }
        let to = (from + 1 + around.random.below(QUEUES.len() as u64 - 1) as usize) % QUEUES.len();
        let to = (!around.random.one_in(6)).then_some(to);
        self.publish(number, Move { token, from: Some(from), to }, around)
    }

    /// The rest of a move.
    fn publish(&mut self, number: u64, made: Move, around: &mut Around<'_>) -> Checked {
        around.trace.note(format_args!("branch {number}: {made:?}"));
        if let Some(branch) = self.tokens.branches.get_mut(&number) {
            branch.moves.push(made);
        }
        let (Some(to), Some(client)) = (made.to, &mut self.client) else { return Ok(()) };
        let (head, body) = (made.token.to_le_bytes(), body(made.token));
        let message = MessageView {
            origin: Origin::Amqp091,
            persistent: true,
            publisher: client.connection().id(),
            exchange: "",
            routing_key: QUEUES[to],
            head: &head,
            body: Body::Slice(&body),
            overlay: None,
            shared: None,
        };
        let publish = Publish {
            session: SESSION,
            message,
            time_to_live: None,
            priority: 0,
            mandatory: false,
            transacted: around.bug != Bug::BranchInPieces,
            extra_keys: false,
            due: None,
            independent: false,
            source: Source::Client,
            user_id: None,
            confirm: None,
        };
        let mut events = Vec::new();
        client.connection().publish_batch(&[publish], around.now, &mut events);
        match events.first() {
            None => Ok(()),
            Some(event) => Err(violated("service", format!("branch {number} is told {event:?}"))),
        }
    }

    /// The session's share is done, and the branch goes on.
    fn end(&mut self, number: u64, around: &mut Around<'_>) -> Checked {
        self.ask(number, BranchStep::End { fail: false }, around)?;
        self.working = None;
        let Some(branch) = self.tokens.branches.get_mut(&number) else { return Ok(()) };
        let step = match around.random.below(6) {
            0 => {
                self.tokens.end(number, false);
                BranchStep::RollBack
            }
            1 => {
                branch.phase = Phase::Committing { prepared: false };
                BranchStep::Commit { one_phase: true }
            }
            _ => {
                branch.phase = Phase::Preparing;
                BranchStep::Prepare
            }
        };
        if step == BranchStep::Prepare && around.bug == Bug::PrepareForgotten {
            self.answered(number);
            return Ok(());
        }
        self.ask(number, step, around)
    }

    fn ask(&mut self, number: u64, step: BranchStep, around: &mut Around<'_>) -> Checked {
        around.trace.note(format_args!("branch {number}: {step:?}"));
        let Some(client) = &mut self.client else { return Ok(()) };
        self.pending = Some(number);
        let request = Request::Branch { xid: xid(number), step };
        match client.connection().execute(SESSION, request, around.now) {
            Some(event) => self.on_event(event),
            None => Ok(()),
        }
    }

    fn hear(&mut self) -> Checked {
        while let Some(event) = self.client.as_mut().and_then(|client| client.connection().next_event()) {
            self.on_event(event)?;
        }
        Ok(())
    }

    fn on_event(&mut self, event: Event) -> Checked {
        match (event, self.pending.take()) {
            (Event::Reply { result: Ok(Reply::Branch(Standing::Sound)), .. }, Some(number)) => {
                self.answered(number);
                Ok(())
            }
            (Event::Blocked { .. } | Event::Unblocked, pending) => {
                self.pending = pending;
                Ok(())
            }
            (event, pending) => {
                Err(violated("service", format!("the teller is told {event:?} of branch {pending:?}")))
            }
        }
    }

    fn answered(&mut self, number: u64) {
        let Some(branch) = self.tokens.branches.get_mut(&number) else { return };
        match branch.phase {
            Phase::Open | Phase::Prepared => {}
            Phase::Preparing => {
                self.prepared += 1;
                branch.phase = Phase::Prepared;
            }
            Phase::Committing { .. } => self.tokens.end(number, true),
            Phase::RollingBack => self.tokens.end(number, false),
        }
    }

    /// A start has found what a look at its broker shows.
    pub fn after_restart(&mut self, around: &mut Around<'_>) -> Checked {
        let found = look(around)?;
        around.trace.note(format_args!("tokens found {found:?}"));
        self.tokens.found(&found)
    }
}

/// Look at all its queues, and at what is in doubt.
fn look(around: &mut Around<'_>) -> Checked<FoundTokens> {
    let mut client = Client::connect(around.broker, 0, Mode::Plain, around.now)?;
    let mut found = FoundTokens::default();
    match client.connection().execute(SESSION, Request::RecoverBranches, around.now) {
        Some(Event::Reply { result: Ok(Reply::Branches(xids)), .. }) => {
            for xid in xids {
                let number = xid.global.as_ref().try_into().ok().map(u64::from_le_bytes);
                found.in_doubt.insert(number.ok_or_else(|| violated("tokens", format!("branch {xid}")))?);
            }
        }
        other => return Err(violated("service", format!("recover is answered {other:?}"))),
    }
    for (name, number) in QUEUES.into_iter().zip(1..) {
        let settings = Box::new(ConsumerSettings { browse: true, ..ConsumerSettings::default() });
        let consumer = ConsumerId(number);
        let request = Request::Subscribe { consumer, queue: name.to_owned(), settings };
        client.connection().execute(SESSION, request, around.now);
        let mut tokens = Vec::new();
        loop {
            let before = tokens.len();
            client.connection().walk_deliveries(|delivery| {
                tokens.push(token_of(&delivery.message));
                ControlFlow::Continue(())
            });
            client.connection().delivered(around.now);
            if tokens.len() == before && !around.broker.fetch_next(around.now) {
                break;
            }
        }
        client.connection().execute(SESSION, Request::Unsubscribe { consumer }, around.now);
        while client.connection().next_event().is_some() {}
        found.queues.push(tokens.into_iter().collect::<Checked<Vec<u64>>>()?);
    }
    Ok(found)
}
