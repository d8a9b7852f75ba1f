//! A client, which works through its tasks and tells the model what it does and sees.
//!
//! - `protocol`: commands and events. `amqp_0_9_1`, `amqp_0_10`, `amqp_1_0`, `mqtt` and `stomp` turn them into bytes.
//! - `session`: the state of one connection. `requests`, `publishing` and `deliveries`: what it does.
//! - `socket`: its bytes.

mod amqp_0_10;
mod amqp_0_9_1;
mod amqp_1_0;
mod deliveries;
mod mqtt;
mod protocol;
mod publishing;
mod requests;
mod session;
mod socket;
mod stomp;

pub use mqtt::SessionState;
pub use protocol::{KEEPER, LISTENER, Properties};
pub use publishing::next_address;
pub use socket::Socket;

use crate::model::Model;
use crate::plan::{Batch, Harm, Profile, Settling, Start, User};
use crate::report::{Checked, note};
use crate::site::{Port, Site};
use session::Session;
use std::collections::VecDeque;

/// Queues are named by their positions in the model.
#[derive(Clone, Debug)]
pub enum Task {
    Publish(Batch),
    Declare(usize),
    Count(usize),
    Purge(usize),
    Consume {
        queue: usize,
        prefetch: u16,
        settling: Settling,
        is_selective: bool,
    },
    Read {
        queue: usize,
        start: Start,
        settling: Settling,
    },
    Poll {
        queue: usize,
        count: usize,
        settling: Settling,
    },
    /// One request of [`Task::Poll`].
    Get {
        consumer: usize,
    },
    Cancel,
    /// Settles the deliveries that it holds.
    Settle(Settling),
    Listen {
        subscriptions: u64,
        is_selective: bool,
    },
    Tamper(usize, Harm),
    /// Connects over MQTT with a large will that is due tomorrow, and leaves.
    LeaveWill,
    ReadRetained,
    Close,
    Commit,
    Prepare,
    Rollback,
    RoundTrip,
    OpenChannels(u16),
}

pub struct Client {
    pub profile: Profile,
    pub tasks: VecDeque<Task>,
    pub is_stalled: bool,
    /// Whether it still writes while it is stalled.
    pub keeps_writing: bool,
    session: Option<Session>,
}

impl Client {
    pub fn new(profile: Profile) -> Client {
        Client { profile, tasks: VecDeque::new(), is_stalled: false, keeps_writing: false, session: None }
    }

    /// The number of its connection in the model.
    pub fn connection(&self) -> Option<usize> {
        self.session.as_ref().map(|session| session.connection)
    }

    /// Whether it waits for the broker.
    pub fn is_waiting(&self) -> bool {
        !self.is_stalled && (!self.tasks.is_empty() || self.session.as_ref().is_some_and(Session::is_waiting))
    }

    /// Whether it has sent its first message, or has asked to consume.
    pub fn has_begun(&self, model: &Model) -> bool {
        self.connection()
            .map(|it| &model.connections[it])
            .is_some_and(|it| it.has_published || !it.consumers.is_empty())
    }

    /// The answer to its last [`Task::Count`].
    pub fn count(&self) -> Option<u32> {
        self.session.as_ref()?.count
    }

    /// The answer to [`Task::ReadRetained`].
    pub fn retained(&self) -> Option<Vec<usize>> {
        self.session.as_ref().filter(|_| !self.is_waiting()).map(|session| session.retained.clone())
    }

    /// Leaves its connection to a stalled client, which it returns, and connects to this node.
    pub fn roam(&mut self, node: usize) -> Client {
        let old = Client { session: self.session.take(), is_stalled: true, ..Client::new(self.profile) };
        (self.profile.node, self.is_stalled) = (node, false);
        self.tasks.push_front(Task::RoundTrip);
        old
    }

    /// Judges what the broker has sent since the client stalled, if it has lost its permissions. It must then leave.
    pub fn check_unread(&mut self, model: &Model) -> Checked {
        let is_judged = self.is_stalled && model.first_forbidden(self.profile).is_some();
        self.session.as_mut().filter(|_| is_judged).map_or(Ok(()), |session| session.check_unread(model))
    }

    /// Closes the socket, and gives up the remaining tasks.
    pub fn leave(&mut self, model: &mut Model) {
        self.tasks.clear();
        if let Some(session) = self.session.take() {
            note(format_args!("connection {} ends", session.connection));
            model.end_connection(session.connection);
        }
    }

    /// Does all that it can do now. Returns whether any bytes have moved.
    pub fn run(&mut self, model: &mut Model, site: &dyn Site) -> Checked<bool> {
        if self.is_stalled {
            let session = self.session.as_mut().filter(|_| self.keeps_writing);
            return Ok(session.is_some_and(|session| session.send(&mut self.tasks, model)));
        } else if self.session.is_none() && self.tasks.is_empty() {
            return Ok(false);
        }
        let port = if self.profile.user == User::Remote { Port::Remote } else { Port::Amqp };
        let session = self.session.get_or_insert_with(|| {
            Session::new(self.profile, site.connect(self.profile.node, port), self.tasks.front(), model)
        });
        let has_moved = session.run(&mut self.tasks, model)?;
        if session.has_ended() {
            session.check_end(model);
            self.leave(model);
        }
        Ok(has_moved)
    }
}
