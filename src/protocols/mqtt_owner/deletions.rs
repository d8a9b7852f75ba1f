//! Deletes the queues of expired sessions, one at a time. After a failure, their own `x-expires` deletes them later.

use crate::port::{Input, Port};
use fairlead_kernel::Time;
use fairlead_kernel::session::Request;
use fairlead_mqtt::owner::{Sessions, queues_of};
use std::collections::VecDeque;
use std::task::Context;

pub(crate) struct Deletions {
    /// A deletion may wait for a node that is down, so it does not share the owner's connection.
    port: Port<()>,
    /// Client ids and queues.
    waiting: VecDeque<(String, String)>,
    /// The client whose queue is being deleted.
    current: Option<String>,
}

impl Deletions {
    pub(crate) fn new(port: Port<()>) -> Deletions {
        Deletions { port, waiting: VecDeque::new(), current: None }
    }

    pub(crate) fn add(&mut self, client: &str) {
        self.waiting.extend(queues_of(client).map(|queue| (client.to_owned(), queue)));
    }

    pub(crate) fn has_input(&self, context: &mut Context<'_>) -> bool {
        self.port.has_input(context)
    }

    pub(crate) fn work(&mut self, sessions: &Sessions, now: Time) -> Result<(), String> {
        for input in self.port.receive(|_| ()) {
            let Input::Reply(result) = input else { return Err("a deletion was interrupted".to_owned()) };
            // A session that remains needs its other queue too.
            if let Some(client) = self.current.take().filter(|_| result.is_err()) {
                self.waiting.pop_front_if(|(next, _)| *next == client);
            }
        }
        while self.current.is_none()
            && let Some((client, name)) = self.waiting.pop_front()
        {
            if !sessions.has_session(&client) {
                self.port.request(
                    Request::DeleteQueue { name, if_unused: true, if_empty: false, if_drained: false },
                    now,
                );
                self.current = Some(client);
            }
        }
        Ok(())
    }
}
