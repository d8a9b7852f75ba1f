//! The session for declarations. It carries one request at a time.

use super::calls::{Call, Progress};
use super::{DECLARATIONS, connection_failure, failure, sender};
use crate::pump::end::{Depth, Failure};
use fairlead_amqp_1_0::codec::frame::Frame;
use fairlead_amqp_1_0::codec::{Composite, Encoded, Writer};
use fairlead_amqp_1_0::spec::{Attach, Source, Target, role, sender_settle_mode, terminus_expiry_policy};
use fairlead_client::amqp_1_0::{Event, Handle, Session};

const NODE: &str = "/management";
/// The largest response, in bytes.
const MAX_RESPONSE: u64 = 4 << 20;

type Reply = Result<Depth, Failure>;

/// The two links to the management node.
#[derive(Clone, Copy)]
struct LinkPair {
    requests: Handle,
    responses: Handle,
}

enum Pending {
    /// A link that is attached only to see whether its address exists.
    Probe(Handle),
    /// A call that waits for the links and their credit.
    Unsent(Call),
    Sent(Call),
}

pub(super) struct Management {
    frame_max: u32,
    session: Option<Session>,
    links: Option<LinkPair>,
    pending: Option<Pending>,
}

fn attach_pair(session: &mut Session, out: &mut Vec<u8>) -> LinkPair {
    let (address, expiry_policy) = (Some(NODE), terminus_expiry_policy::LINK_DETACH);
    let source = Source { address, expiry_policy, ..Source::default() }.to_bytes();
    let target = Target { address, expiry_policy, ..Target::default() }.to_bytes();
    let properties = Writer::collect(|writer| {
        writer.map(|map| {
            map.symbol("paired");
            map.boolean(true);
        });
    });
    let attach = Attach {
        name: "management",
        snd_settle_mode: sender_settle_mode::SETTLED,
        source: Some(Encoded(&source)),
        target: Some(Encoded(&target)),
        properties: Some(Encoded(&properties)),
        ..Attach::default()
    };
    let [requests, responses] =
        [role::SENDER, role::RECEIVER].map(|role| session.attach(&Attach { role, ..attach }, out));
    LinkPair { requests, responses }
}

impl Management {
    pub(super) fn new(frame_max: u32) -> Management {
        Management { frame_max, session: None, links: None, pending: None }
    }

    fn session(&mut self, out: &mut Vec<u8>) -> &mut Session {
        self.session.get_or_insert_with(|| Session::begin(DECLARATIONS, self.frame_max, MAX_RESPONSE, out))
    }

    /// Checks that messages can be sent to an address. The management node has no request for that.
    pub(super) fn probe(&mut self, address: &str, out: &mut Vec<u8>) {
        self.pending = Some(Pending::Probe(sender::attach(self.session(out), "probe", Some(address), out)));
    }

    pub(super) fn call(&mut self, call: Call, out: &mut Vec<u8>) {
        if self.links.is_none() {
            self.links = Some(attach_pair(self.session(out), out));
        }
        self.pending = Some(Pending::Unsent(call));
        self.send(out);
    }

    fn send(&mut self, out: &mut Vec<u8>) {
        let (Some(session), Some(links)) = (&mut self.session, self.links) else { return };
        let is_ready = session.can_send(links.requests) && session.credit(links.responses) > 0;
        if let Some(Pending::Unsent(call)) =
            self.pending.take_if(|it| is_ready && matches!(it, Pending::Unsent(_)))
        {
            session.send(links.requests, true, &[call.message()], out);
            self.pending = Some(Pending::Sent(call));
        }
    }

    /// Returns the reply to the pending request, if this frame completes it.
    pub(super) fn receive(&mut self, frame: &Frame<'_>, out: &mut Vec<u8>) -> Result<Option<Reply>, Failure> {
        let Some(session) = &mut self.session else { return Ok(None) };
        let reply = match (session.receive(frame, out).map_err(connection_failure)?, &self.pending) {
            (Some(Event::Attached(handle, _)), Some(Pending::Probe(probe))) if handle == *probe => {
                session.detach(handle, out);
                Some(Ok(Depth::default()))
            }
            (Some(Event::Detached(handle, error)), Some(Pending::Probe(probe))) if handle == *probe => {
                Some(Err(failure(error)))
            }
            (Some(Event::Detached(_, error)), _) => {
                return Err(Failure::other(format!("{NODE}: {}", failure(error))));
            }
            (Some(Event::Attached(handle, attach)), _) if attach.role == role::SENDER => {
                session.grant(handle, 1, false, out);
                None
            }
            (Some(Event::Delivery(handle, response)), Some(Pending::Sent(call))) => {
                session.grant(handle, 1, false, out);
                match call.read_response(&response.message) {
                    Ok(Progress::Done(depth)) => Some(Ok(depth)),
                    Ok(Progress::Next(call)) => {
                        self.pending = Some(Pending::Unsent(call));
                        None
                    }
                    Err(failure) => Some(Err(failure)),
                }
            }
            (Some(Event::Delivery(..)), _) => {
                return Err(Failure::other("the broker sent a response that was not requested"));
            }
            (Some(Event::Ended(error)), _) => {
                (self.session, self.links) = (None, None);
                Some(Err(failure(error)))
            }
            _ => None,
        };
        self.send(out);
        // Only the link for messages can reject a message.
        Ok(reply.filter(|_| self.pending.take().is_some()).map(|reply| reply.map_err(Failure::of_request)))
    }
}
