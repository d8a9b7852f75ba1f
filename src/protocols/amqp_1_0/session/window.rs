//! Flow control of a session, which counts transfer frames.

use crate::context::Context;
use crate::error::Fault;
use crate::spec::{Begin, Flow, session_error};

/// The broker's windows. Link credit limits publishers, so the incoming window is reopened as frames are read.
const WINDOW: u32 = 1 << 20;

pub(super) struct Window {
    pub(super) channel: u16,
    next_incoming: u32,
    /// The value of `next_incoming` that the client was told last.
    announced_incoming: u32,
    next_outgoing: u32,
    /// How many more frames the client accepts.
    remote: u32,
}

impl Window {
    /// Answers a `begin` frame.
    pub(super) fn begin(channel: u16, begin: &Begin<'_>, cx: &mut Context) -> Window {
        let answer = Begin {
            remote_channel: Some(channel),
            incoming_window: WINDOW,
            outgoing_window: WINDOW,
            handle_max: cx.config.max_links - 1,
            ..Begin::default()
        };
        cx.frames.send(channel, &answer);
        let next_incoming = begin.next_outgoing_id;
        Window {
            channel,
            next_incoming,
            announced_incoming: next_incoming,
            next_outgoing: 0,
            remote: begin.incoming_window,
        }
    }

    #[inline]
    pub(super) fn is_open(&self) -> bool {
        self.remote > 0
    }

    #[inline]
    pub(super) fn count_sent(&mut self) {
        self.remote -= 1;
        self.next_outgoing = self.next_outgoing.wrapping_add(1);
    }

    #[inline]
    pub(super) fn count_received(&mut self, frames: u32, cx: &mut Context) {
        self.next_incoming = self.next_incoming.wrapping_add(frames);
        if self.next_incoming.wrapping_sub(self.announced_incoming) >= WINDOW / 2 {
            self.send_flow(Flow::default(), cx);
        }
    }

    pub(super) fn handle_flow(&mut self, flow: &Flow<'_>) -> Result<(), Fault> {
        let in_flight = self.next_outgoing.wrapping_sub(flow.next_incoming_id.unwrap_or(0));
        if in_flight.cast_signed() < 0 {
            let text = format!("expected a next-incoming-id of at most {}", self.next_outgoing);
            return Err(Fault::new(session_error::WINDOW_VIOLATION, text));
        }
        if flow.next_outgoing_id.wrapping_sub(self.announced_incoming).cast_signed() > WINDOW.cast_signed() {
            let text = format!("next-outgoing-id is beyond the incoming window of {WINDOW} frames");
            return Err(Fault::new(session_error::WINDOW_VIOLATION, text));
        }
        self.remote = flow.incoming_window.saturating_sub(in_flight);
        Ok(())
    }

    /// Sends the session's state, together with the link's fields of `link`.
    pub(super) fn send_flow(&mut self, link: Flow<'_>, cx: &mut Context) {
        self.announced_incoming = self.next_incoming;
        let flow = Flow {
            next_incoming_id: Some(self.next_incoming),
            incoming_window: WINDOW,
            next_outgoing_id: self.next_outgoing,
            outgoing_window: WINDOW,
            ..link
        };
        cx.frames.send(self.channel, &flow);
    }
}
