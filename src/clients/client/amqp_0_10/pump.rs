//! Assembles incoming frames into controls and commands, and dispatches them to the connection or their
//! session.

use super::connection::Slot;
use super::incoming::Assembly;
use super::{Connection, Delivery, Error, Event, Limits};
use fairlead_amqp_0_10::codec::frame::TRACK_CONTROL;
use fairlead_amqp_0_10::codec::{Frame, SegmentKind};
use fairlead_amqp_0_10::spec::Control;
use fairlead_amqp_0_10::spec::connection::{CloseOk, Heartbeat};
use fairlead_amqp_0_10::spec::session::Detached;

impl Connection {
    /// Waits for bytes and sorts what they are; answers what wants an answer. Nothing is lost when it is given up.
    pub(super) async fn pump(&mut self) -> Result<(), Error> {
        // What an earlier write has read is sorted first.
        if !self.sort()? {
            self.wire.read().await?;
            self.sort()?;
        }
        if self.out.is_empty() { Ok(()) } else { self.flush().await }
    }

    /// Sorts what was read; true if there was a frame.
    pub(super) fn sort(&mut self) -> Result<bool, Error> {
        let mut any = false;
        while let Some(frame) = self.wire.next_frame()? {
            any = true;
            if frame.kind == SegmentKind::Control || frame.track == TRACK_CONTROL {
                let channel = frame.channel;
                if let Some(whole) = feed(&mut self.controls, &frame)? {
                    self.control(channel, &whole.control()?)?;
                }
            } else if let Some(slot) = self.sessions.get_mut(&frame.channel) {
                slot.receive(&frame, &mut self.out)?;
            }
        }
        Ok(any)
    }

    /// Waits for a control of the handshake that `pick` takes; a close is an error, another one too.
    pub(super) async fn handshake_control<T>(
        &mut self,
        expected: &'static str,
        pick: impl Fn(&Control<'_>) -> Option<Result<T, Error>>,
    ) -> Result<T, Error> {
        loop {
            while let Some(frame) = self.wire.next_frame()? {
                let Some(whole) = feed(&mut self.controls, &frame)? else { continue };
                let control = whole.control()?;
                if let Some(picked) = pick(&control) {
                    return picked;
                }
                match &control {
                    Control::ConnectionHeartbeat(_) => {}
                    Control::ConnectionClose(close) => return Err(close.into()),
                    other => return Err(Error::Unexpected { found: other.name().to_owned(), expected }),
                }
            }
            self.wire.read().await?;
        }
    }

    fn control(&mut self, channel: u16, control: &Control<'_>) -> Result<(), Error> {
        match control {
            Control::ConnectionHeartbeat(_) => self.put_control(0, &Heartbeat),
            Control::ConnectionClose(close) => {
                self.put_control(0, &CloseOk);
                return Err(close.into());
            }
            Control::ConnectionCloseOk(_) => self.closed = true,
            Control::SessionDetach(it) => self.put_control(channel, &Detached { name: it.name, code: None }),
            Control::SessionAttached(_)
            | Control::SessionDetached(_)
            | Control::SessionCommandPoint(_)
            | Control::SessionCompleted(_)
            | Control::SessionKnownCompleted(_)
            | Control::SessionFlush(_)
            | Control::SessionTimeout(_)
            | Control::SessionExpected(_)
            | Control::SessionConfirmed(_) => {}
            other => {
                let found = other.name().to_owned();
                return Err(Error::Unexpected { found, expected: "a control for an open connection" });
            }
        }
        self.sessions.get_mut(&channel).map_or(Ok(()), |slot| slot.control(control, &mut self.out))
    }
}

fn feed(
    controls: &mut std::collections::BTreeMap<u16, Assembly>,
    frame: &Frame<'_>,
) -> Result<Option<Assembly>, Error> {
    let whole = controls.entry(frame.channel).or_default().feed(frame, &Limits::default())?;
    Ok(if whole { controls.remove(&frame.channel) } else { None })
}

impl Slot {
    fn control(&mut self, control: &Control<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
        match (control, self.state.handle_control(control, out)?) {
            (_, Some(Event::Ended(end, _))) => _ = self.end.get_or_insert(end),
            (Control::SessionTimeout(it), _) => self.timeout = Some(it.timeout.unwrap_or(0)),
            (Control::SessionExpected(it), _) => {
                self.expected = Some(it.commands.unwrap_or_default().ranges().map(|(first, _)| first).next());
            }
            _ => {}
        }
        Ok(())
    }

    fn receive(&mut self, frame: &Frame<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
        match self.state.receive(frame, out)? {
            Some(Event::Transfer(number, arguments, it)) => {
                self.deliveries.push_back(Delivery::decode(number.0, arguments, &it.header, it.body)?);
            }
            Some(Event::Result(id, answer)) => self.state.outgoing.answered(id, answer),
            Some(Event::Ended(end, _)) => _ = self.end.get_or_insert(end),
            Some(Event::Unhandled(name)) => {
                return Err(Error::Unexpected {
                    found: name.into(),
                    expected: "a command that brokers send",
                });
            }
            Some(Event::Completed) | None => {}
        }
        Ok(())
    }
}
