//! A session with its links, as a state machine over frames.

use super::Error;
use super::link::{Delivery, Handle, Link};
use fairlead_amqp_1_0::codec::frame::{self, AMQP, Frame};
use fairlead_amqp_1_0::codec::{Encoded, Reader};
use fairlead_amqp_1_0::spec::{
    self, Attach, Begin, Close, Detach, Disposition, End, Flow, Transfer, descriptor, role,
};
use std::collections::VecDeque;

/// The client's windows, in frames. Link credit and the socket limit the input, so the window is only renewed.
const WINDOW: u32 = 1 << 30;
/// An upper bound for the bytes of a transfer frame before its payload.
const TRANSFER_OVERHEAD: usize = 80;
const ACCEPTED: Encoded<'static> = Encoded(&[0x00, 0x53, descriptor::ACCEPTED as u8, 0x45]);

/// What a frame means for the user of a session.
#[derive(Debug)]
pub enum Event<'a> {
    /// The broker has accepted a link. A refused link gets only [`Event::Detached`].
    Attached(Handle, Box<Attach<'a>>),
    /// The broker has refused or ended a link that the client has not detached.
    Detached(Handle, Option<spec::Error<'a>>),
    /// A message has arrived.
    Delivery(Handle, Delivery<'a>),
    /// The broker reports the state of messages that the client has sent.
    Outcome(Disposition<'a>),
    /// The broker has ended the session. Another session may use the channel.
    Ended(Option<spec::Error<'a>>),
}

/// One session. Its methods append frames to `out`, which the caller writes in order.
#[derive(Debug, Default)]
pub struct Session {
    channel: u16,
    remote_channel: Option<u16>,
    max_payload: usize,
    max_message_size: u64,
    truncates: bool,
    /// Indexed by handle.
    links: Vec<Option<Link>>,
    next_delivery_id: u32,
    next_outgoing_id: u32,
    /// The transfer frames that the broker still accepts.
    remote_window: u32,
    /// The rest of a message that exceeded `remote_window`.
    held_frames: VecDeque<Vec<u8>>,
    next_incoming_id: u32,
    is_ending: bool,
}

impl Session {
    /// Begins a session. `frame_max` limits outgoing frames and `max_message_size` incoming messages, in bytes.
    pub fn begin(channel: u16, frame_max: u32, max_message_size: u64, out: &mut Vec<u8>) -> Session {
        let begin = Begin { incoming_window: WINDOW, outgoing_window: WINDOW, ..Begin::default() };
        frame::write(out, AMQP, channel, &begin);
        let max_payload = frame_max.max(frame::MIN_MAX_SIZE) as usize - TRANSFER_OVERHEAD;
        Session { channel, max_payload, max_message_size, ..Session::default() }
    }

    /// Makes a message above `max_message_size` a delivery instead of an error. It is cut off after the frame that
    /// exceeds the limit, so the caller recognises it by its length.
    #[must_use]
    pub fn truncating(self) -> Session {
        Session { truncates: true, ..self }
    }

    /// Attaches a link. The session sets the handle and the initial delivery count.
    pub fn attach(&mut self, attach: &Attach<'_>, out: &mut Vec<u8>) -> Handle {
        let index = self.links.iter().position(Option::is_none).unwrap_or_else(|| {
            self.links.push(None);
            self.links.len() - 1
        });
        self.links[index] = Some(Link { name: attach.name.to_owned(), role: attach.role, ..Link::default() });
        let (handle, initial_delivery_count) = (index as u32, (attach.role == role::SENDER).then_some(0));
        frame::write(out, AMQP, self.channel, &Attach { handle, initial_delivery_count, ..*attach });
        Handle(handle)
    }

    /// Closes a link. No further event names it.
    pub fn detach(&mut self, handle: Handle, out: &mut Vec<u8>) {
        if self.link_mut(handle).is_some_and(|link| !std::mem::replace(&mut link.is_detaching, true)) {
            frame::write(out, AMQP, self.channel, &Detach { handle: handle.0, closed: true, error: None });
        }
    }

    /// Ends the session. Only [`Event::Ended`] follows.
    pub fn end(&mut self, out: &mut Vec<u8>) {
        if !std::mem::replace(&mut self.is_ending, true) {
            frame::write(out, AMQP, self.channel, &End::default());
        }
    }

    fn link(&self, handle: Handle) -> Option<&Link> {
        self.links.get(handle.0 as usize)?.as_ref()
    }

    fn link_mut(&mut self, handle: Handle) -> Option<&mut Link> {
        self.links.get_mut(handle.0 as usize)?.as_mut()
    }

    /// The link that the broker calls `remote`.
    #[inline]
    fn remote_link(&mut self, remote: u32) -> Result<(Handle, &mut Link), Error> {
        let mut links =
            (0..).zip(&mut self.links).filter_map(|(index, link)| Some((Handle(index), link.as_mut()?)));
        links
            .find(|(_, link)| link.remote == Some(remote))
            .ok_or(Error::Unexpected("a frame for an unknown link"))
    }

    /// How many more messages a link may carry.
    #[must_use]
    pub fn credit(&self, handle: Handle) -> u32 {
        self.link(handle).map_or(0, |link| link.credit)
    }

    /// Adds to the credit of a receiving link, after its [`Event::Attached`]. With `drain`, the credit falls to 0 as
    /// soon as the broker has no more messages.
    pub fn grant(&mut self, handle: Handle, more: u32, drain: bool, out: &mut Vec<u8>) {
        if let Some(link) = self.link_mut(handle) {
            link.credit = link.credit.saturating_add(more);
            self.write_flow(Some(handle), drain, out);
        }
    }

    fn write_flow(&self, handle: Option<Handle>, drain: bool, out: &mut Vec<u8>) {
        let link = handle.and_then(|handle| self.link(handle)).filter(|link| !link.is_detaching);
        let flow = Flow {
            next_incoming_id: Some(self.next_incoming_id),
            incoming_window: WINDOW,
            next_outgoing_id: self.next_outgoing_id,
            outgoing_window: WINDOW,
            handle: link.and(handle).map(|handle| handle.0),
            delivery_count: link.map(|link| link.delivery_count),
            link_credit: link.map(|link| link.credit),
            drain,
            ..Flow::default()
        };
        frame::write(out, AMQP, self.channel, &flow);
    }

    /// Accepts and settles the deliveries `first..=last`.
    pub fn accept(&self, first: u32, last: u32, out: &mut Vec<u8>) {
        let (role, last, state) = (role::RECEIVER, Some(last), Some(ACCEPTED));
        frame::write(
            out,
            AMQP,
            self.channel,
            &Disposition { role, first, last, settled: true, state, batchable: false },
        );
    }

    /// Whether link credit and the session window allow another message.
    #[inline]
    #[must_use]
    pub fn can_send(&self, handle: Handle) -> bool {
        self.remote_window > 0 && self.credit(handle) > 0
    }

    /// Sends the message that consists of `parts`, which [`Session::can_send`] must allow. Delivery ids count the calls
    /// from 0.
    #[inline]
    pub fn send(&mut self, handle: Handle, settled: bool, parts: &[&[u8]], out: &mut Vec<u8>) {
        self.send_tagged(handle, &self.next_delivery_id.to_be_bytes(), settled, parts, out);
    }

    /// Like [`Session::send`], with a delivery tag of at most 32 bytes.
    #[inline]
    pub fn send_tagged(
        &mut self,
        handle: Handle,
        tag: &[u8],
        settled: bool,
        parts: &[&[u8]],
        out: &mut Vec<u8>,
    ) {
        debug_assert!(self.can_send(handle));
        self.link_mut(handle).into_iter().for_each(|link| link.count_deliveries(1));
        let mut transfer = Transfer {
            handle: handle.0,
            delivery_id: Some(self.next_delivery_id),
            delivery_tag: Some(tag),
            message_format: Some(0),
            settled: Some(settled),
            ..Transfer::default()
        };
        self.next_delivery_id = self.next_delivery_id.wrapping_add(1);
        let mut remaining: usize = parts.iter().map(|part| part.len()).sum();
        let (mut parts, mut part) = (parts.iter().copied(), &[][..]);
        loop {
            let (start, mut missing) = (out.len(), remaining.min(self.max_payload));
            remaining -= missing;
            transfer.more = remaining > 0;
            frame::write(out, AMQP, self.channel, &transfer);
            while missing > part.len() {
                out.extend_from_slice(part);
                missing -= part.len();
                part = parts.next().unwrap_or_default();
            }
            out.extend_from_slice(&part[..missing]);
            part = &part[missing..];
            frame::set_size(&mut out[start..], 0);
            if self.remote_window == 0 {
                self.held_frames.push_back(out.split_off(start));
            } else {
                self.count_outgoing_frame();
            }
            if remaining == 0 {
                return;
            }
        }
    }

    /// Reserves link credit and session window for up to `count` messages of one frame each, which the caller encodes
    /// and writes itself. Returns the first delivery id and the number of messages.
    pub fn reserve(&mut self, handle: Handle, count: u32) -> (u32, u32) {
        let (first, count) = (self.next_delivery_id, count.min(self.remote_window).min(self.credit(handle)));
        self.link_mut(handle).into_iter().for_each(|link| link.count_deliveries(count));
        self.next_delivery_id = first.wrapping_add(count);
        self.next_outgoing_id = self.next_outgoing_id.wrapping_add(count);
        self.remote_window -= count;
        (first, count)
    }

    /// Counts transfer frames, and the deliveries in them, that the caller has handled without [`Session::receive`].
    /// Only [`Session::grant`] then renews the session window.
    pub fn count_received(&mut self, handle: Handle, frames: u32, deliveries: u32) {
        self.next_incoming_id = self.next_incoming_id.wrapping_add(frames);
        self.link_mut(handle).into_iter().for_each(|link| link.count_deliveries(deliveries));
    }

    fn count_outgoing_frame(&mut self) {
        (self.next_outgoing_id, self.remote_window) =
            (self.next_outgoing_id.wrapping_add(1), self.remote_window - 1);
    }

    /// Whether the frame is a transfer of this session.
    #[must_use]
    pub fn is_transfer(&self, frame: &Frame<'_>) -> bool {
        self.remote_channel == Some(frame.channel)
            && Encoded(frame.body).descriptor() == Some(descriptor::TRANSFER)
    }

    /// Handles a frame. Heartbeats and the frames of other sessions are ignored, and a `close` is an error.
    #[inline]
    pub fn receive<'a>(&mut self, frame: &Frame<'a>, out: &mut Vec<u8>) -> Result<Option<Event<'a>>, Error> {
        if frame.body.is_empty() {
            return Ok(None);
        }
        let mut reader = Reader::new(frame.body);
        match reader.descriptor()? {
            descriptor::CLOSE => Err(reader.fields::<Close<'_>>()?.into()),
            descriptor::BEGIN => {
                let begin: Begin<'_> = reader.fields()?;
                if begin.remote_channel == Some(self.channel) && self.remote_channel.is_none() {
                    self.remote_channel = Some(frame.channel);
                    (self.next_incoming_id, self.remote_window) =
                        (begin.next_outgoing_id, begin.incoming_window);
                }
                Ok(None)
            }
            _ if self.remote_channel != Some(frame.channel) => Ok(None),
            other if self.is_ending && other != descriptor::END => Ok(None),
            descriptor::TRANSFER => self.handle_transfer(&reader.fields()?, reader.rest(), out),
            descriptor::DISPOSITION => {
                let disposition: Disposition<'_> = reader.fields()?;
                Ok((disposition.role == role::RECEIVER).then_some(Event::Outcome(disposition)))
            }
            descriptor::FLOW => self.handle_flow(&reader.fields()?, out).map(|()| None),
            descriptor::ATTACH => self.handle_attach(&reader.fields()?),
            descriptor::DETACH => {
                let detach: Detach<'_> = reader.fields()?;
                let (handle, link) = self.remote_link(detach.handle)?;
                let event = (!link.is_detaching).then_some(Event::Detached(handle, detach.error));
                self.detach(handle, out);
                self.links[handle.0 as usize] = None;
                Ok(event)
            }
            descriptor::END => {
                self.end(out);
                (self.remote_channel, self.links) = (None, Vec::new());
                Ok(Some(Event::Ended(reader.fields::<End<'_>>()?.error)))
            }
            _ => Err(Error::Unexpected("a performative that does not belong to a session")),
        }
    }

    #[inline]
    fn handle_transfer<'a>(
        &mut self,
        transfer: &Transfer<'a>,
        payload: &'a [u8],
        out: &mut Vec<u8>,
    ) -> Result<Option<Event<'a>>, Error> {
        self.next_incoming_id = self.next_incoming_id.wrapping_add(1);
        if self.next_incoming_id.is_multiple_of(WINDOW / 2) {
            self.write_flow(None, false, out);
        }
        let (max_size, truncates) = (self.max_message_size, self.truncates);
        let (handle, link) = self.remote_link(transfer.handle)?;
        if link.is_detaching {
            return Ok(None);
        }
        Ok(link
            .handle_transfer(transfer, payload, max_size, truncates)?
            .map(|delivery| Event::Delivery(handle, delivery)))
    }

    fn handle_flow(&mut self, flow: &Flow<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
        let in_flight = self.next_outgoing_id.wrapping_sub(flow.next_incoming_id.unwrap_or(0));
        self.remote_window = flow.incoming_window.saturating_sub(in_flight);
        while self.remote_window > 0
            && let Some(frame) = self.held_frames.pop_front()
        {
            out.extend_from_slice(&frame);
            self.count_outgoing_frame();
        }
        let (mut handle, mut drains) = (None, false);
        if let Some((found, link)) = flow.handle.map(|remote| self.remote_link(remote)).transpose()? {
            link.handle_flow(flow);
            (handle, drains) = (Some(found), flow.drain && link.role == role::SENDER);
            if drains {
                link.delivery_count = link.delivery_count.wrapping_add(std::mem::take(&mut link.credit));
            }
        }
        if flow.echo || drains {
            self.write_flow(handle, drains, out);
        }
        Ok(())
    }

    fn handle_attach<'a>(&mut self, attach: &Attach<'a>) -> Result<Option<Event<'a>>, Error> {
        let mut links =
            (0..).zip(&mut self.links).filter_map(|(index, link)| Some((Handle(index), link.as_mut()?)));
        let (handle, link) = links
            .find(|(_, link)| link.remote.is_none() && link.role != attach.role && link.name == attach.name)
            .ok_or(Error::Unexpected("an attach that was not requested"))?;
        link.remote = Some(attach.handle);
        let terminus = if link.role == role::RECEIVER {
            link.delivery_count = attach.initial_delivery_count.unwrap_or(0);
            attach.source
        } else {
            attach.target
        };
        Ok((terminus.is_some() && !link.is_detaching).then(|| Event::Attached(handle, Box::new(*attach))))
    }
}
