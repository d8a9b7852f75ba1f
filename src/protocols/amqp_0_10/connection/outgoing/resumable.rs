//! Deliveries of sessions that can be resumed. Each is kept, to be sent again over another connection, whose
//! frames may have another size.

use super::deliver::put_body;
use crate::codec::SegmentKind;
use crate::codec::frame::{FIRST_SEGMENT, LAST_SEGMENT, Segment, put_segment};
use crate::connection::Connection;
use crate::session::Sent;
use crate::spec::session::Flush;
use crate::translate::is_without_body;
use bytes::Bytes;
use fairlead_kernel::message::{Body, MessageView};
use fairlead_kernel::output::Output;

impl Connection {
    /// Keeps a delivery, and sends it unless the peer has to say first where to continue.
    #[cold]
    pub(crate) fn deliver_resumable(&mut self, channel: u16, sent: Sent, output: &mut Output) {
        let frame_max = self.frame_max;
        let half = self.config.session_replay_bytes / 2;
        let Some(session) = self.sessions.get_mut(&channel) else { return };
        let Some(replay) = &mut session.replay else { return };
        if !replay.held {
            put_sent(output, channel, frame_max, &sent);
        }
        replay.push(sent);
        if replay.bytes() > half && !replay.held && !std::mem::replace(&mut replay.asked, true) {
            self.send_control(channel, &Flush { expected: false, confirmed: true, completed: true });
        }
    }
}

/// A copy of a message's body; `None` if it has none.
pub(crate) fn body_of(message: &MessageView<'_>) -> Option<Vec<Bytes>> {
    (!is_without_body(message)).then(|| match message.body {
        Body::Slice(slice) => vec![Bytes::copy_from_slice(slice)],
        Body::Segments(segments) => segments.to_vec(),
    })
}

/// Encodes a kept command as it was sent the first time.
pub(crate) fn put_sent(output: &mut Output, channel: u16, frame_max: u16, sent: &Sent) {
    let segment = |kind, flags| Segment { kind, channel, flags };
    let Some(header) = &sent.header else {
        let alone = segment(SegmentKind::Command, FIRST_SEGMENT | LAST_SEGMENT);
        return output.inline(|out| put_segment(out, alone, frame_max, &sent.command));
    };
    let last = if sent.body.is_none() { LAST_SEGMENT } else { 0 };
    output.inline(|out| {
        put_segment(out, segment(SegmentKind::Command, FIRST_SEGMENT), frame_max, &sent.command);
        put_segment(out, segment(SegmentKind::Header, last), frame_max, header);
    });
    if let Some(body) = &sent.body {
        put_body(output, segment(SegmentKind::Body, LAST_SEGMENT), frame_max, body);
    }
}
