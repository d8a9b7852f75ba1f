//! An AMQP 1.0 client, with one sender for each address. It has no transactions.

use super::protocol::{Codec, Command, Event, ID_HEADER, PADDING_HEADER};
use crate::draw::settings::KEY_HEADER;
use crate::model::{Message, Outcome};
use crate::oracle::content;
use crate::plan::{Profile, Publishing, User};
use crate::report::{Checked, violation};
use fairlead_amqp_1_0::codec::frame::{self, AMQP, AMQP_HEADER, Frame, SASL, SASL_HEADER};
use fairlead_amqp_1_0::codec::{Composite, Encoded, Reader, Writer};
use fairlead_amqp_1_0::message::{address_of, parse};
use fairlead_amqp_1_0::spec::sender_settle_mode::{SETTLED, UNSETTLED};
use fairlead_amqp_1_0::spec::{self, Attach, Disposition, Header, Source, Target, descriptor, role};
use fairlead_client::amqp_1_0::{self as client, Handle, Session};
use std::collections::BTreeMap;
use std::fmt::Debug;

const CHANNEL: u16 = 0;
const FRAME_MAX: u32 = 131_072;
/// The credit of a receiver without a prefetch limit.
const PLENTY: u32 = 1 << 30;

pub struct Amqp10 {
    profile: Profile,
    session: Session,
    /// By their addresses.
    senders: BTreeMap<String, Handle>,
    /// The consumer and the credit of each receiver, by its handle.
    receivers: BTreeMap<u32, (usize, u32)>,
    /// The numbers of messages by their delivery ids.
    unconfirmed: BTreeMap<u32, usize>,
    next_id: u32,
    /// The number of links that it has attached.
    links: usize,
    /// The link that it attaches only for the answer.
    probe: Option<Handle>,
}

fn malformed<T>(what: impl Debug) -> Checked<T> {
    violation("content: an AMQP 1.0 client cannot decode what it receives", format_args!("{what:?}"))
}

fn encode(message: &Message, body: &[u8]) -> Vec<u8> {
    Writer::collect(|writer| {
        let ttl = message.time_to_live.map(|time| time as u32);
        let priority = (message.priority > 0).then_some(message.priority);
        writer.composite(&Header {
            durable: Some(message.is_persistent),
            ttl,
            priority,
            ..Header::default()
        });
        if message.delay > 0 {
            writer.descriptor(descriptor::MESSAGE_ANNOTATIONS);
            writer.map(|map| {
                map.symbol(message.delay_header());
                map.long(message.delay.cast_signed());
            });
        }
        if let Some(user) = &message.user_id {
            writer.composite(&spec::Properties { user_id: Some(user.as_bytes()), ..Default::default() });
        }
        writer.descriptor(descriptor::APPLICATION_PROPERTIES);
        writer.map(|map| {
            if message.padding > 0 {
                map.string(PADDING_HEADER);
                map.string(&content::padding(message.padding));
            }
            for name in [KEY_HEADER, ID_HEADER] {
                map.string(name);
                map.string(&message.key.to_string());
            }
        });
        writer.descriptor(descriptor::DATA);
        writer.binary(body);
    })
}

/// Whether the message may have been delivered before.
fn is_flagged(message: &[u8]) -> Checked<bool> {
    let mut reader = Reader::new(message);
    if reader.descriptor().or_else(malformed)? != descriptor::HEADER {
        return Ok(true);
    }
    Ok(reader.fields::<Header>().or_else(malformed)?.first_acquirer != Some(true))
}

impl Amqp10 {
    pub fn new(profile: Profile) -> Amqp10 {
        let (senders, receivers, unconfirmed) = Default::default();
        Amqp10 {
            profile,
            session: Session::default(),
            senders,
            receivers,
            unconfirmed,
            next_id: 0,
            links: 0,
            probe: None,
        }
    }

    fn attach(&mut self, role: bool, address: &str, is_settled: bool, output: &mut Vec<u8>) -> Handle {
        self.links += 1;
        let name = self.links.to_string();
        let source =
            Source { address: (role == role::RECEIVER).then_some(address), ..Source::default() }.to_bytes();
        let target =
            Target { address: (role == role::SENDER).then_some(address), ..Target::default() }.to_bytes();
        let (source, target) = (Some(Encoded(&source)), Some(Encoded(&target)));
        let snd_settle_mode = if is_settled { SETTLED } else { UNSETTLED };
        self.session.attach(
            &Attach { name: &name, role, snd_settle_mode, source, target, ..Attach::default() },
            output,
        )
    }

    fn on_frame(&mut self, frame: &Frame<'_>, output: &mut Vec<u8>) -> Checked<Option<Event>> {
        let (body, closed) = (Encoded(frame.body), |text| Ok(Some(Event::Closed { code: None, text })));
        match body.descriptor() {
            Some(descriptor::SASL_MECHANISMS) => Ok(None),
            Some(descriptor::SASL_OUTCOME) => {
                match body.decode::<spec::SaslOutcome<'_>>().or_else(malformed)?.code {
                    spec::sasl_code::OK => {
                        output.extend(AMQP_HEADER);
                        let open = spec::Open {
                            container_id: "client",
                            max_frame_size: FRAME_MAX,
                            ..Default::default()
                        };
                        frame::write(output, AMQP, CHANNEL, &open);
                        Ok(None)
                    }
                    code => closed(format!("SASL code {code}")),
                }
            }
            Some(descriptor::OPEN) => {
                let frame_max =
                    body.decode::<spec::Open<'_>>().or_else(malformed)?.max_frame_size.min(FRAME_MAX);
                self.session = Session::begin(CHANNEL, frame_max, u64::MAX, output);
                Ok(Some(Event::Opened))
            }
            _ => match self.session.receive(frame, output) {
                Ok(event) => event.map_or(Ok(None), |event| self.on_event(event, output)),
                Err(error @ client::Error::Closed(..)) => closed(error.to_string()),
                Err(error) => malformed(error),
            },
        }
    }

    fn on_event(&mut self, event: client::Event<'_>, output: &mut Vec<u8>) -> Checked<Option<Event>> {
        Ok(match event {
            client::Event::Attached(handle, _) if self.probe == Some(handle) => {
                self.probe = None;
                self.session.detach(handle, output);
                Some(Event::Done(0))
            }
            client::Event::Attached(handle, _) => self.receivers.get(&handle.0).map(|(_, credit)| {
                self.session.grant(handle, *credit, false, output);
                Event::Done(0)
            }),
            client::Event::Detached(_, error) | client::Event::Ended(error) => {
                Some(Event::Closed { code: None, text: format!("{error:?}") })
            }
            client::Event::Delivery(handle, delivery) => {
                let Some(&(consumer, _)) = self.receivers.get(&handle.0) else { return malformed(handle) };
                let body = parse(&delivery.message, Default::default()).or_else(malformed)?.body.to_vec();
                let (tag, is_flagged) =
                    (format!("{} {}", handle.0, delivery.id), is_flagged(&delivery.message)?);
                Some(Event::Delivered { consumer, tag, is_flagged, details: Default::default(), body })
            }
            client::Event::Outcome(Disposition { first, last, state, .. }) => {
                let settled = self.unconfirmed.extract_if(first..=last.unwrap_or(first), |_, _| true);
                let is_accepted = state.and_then(Encoded::descriptor) == Some(descriptor::ACCEPTED);
                Some(Event::Confirmed { numbers: settled.map(|(_, number)| number).collect(), is_accepted })
            }
        })
    }

    fn settle(&mut self, tag: &str, outcome: Outcome, output: &mut Vec<u8>) {
        let mut numbers = tag.split(' ').map(|number| number.parse().unwrap_or_default());
        let [handle, id] = [(); 2].map(|()| numbers.next().unwrap_or_default());
        if outcome != Outcome::Consumed {
            let state = match outcome {
                Outcome::Rejected => spec::Rejected::default().to_bytes(),
                _ => spec::Released {}.to_bytes(),
            };
            let (role, state) = (role::RECEIVER, Some(Encoded(&state)));
            let disposition =
                Disposition { role, first: id, last: None, settled: true, state, batchable: false };
            frame::write(output, AMQP, CHANNEL, &disposition);
        } else {
            self.session.accept(id, id, output);
        }
        self.session.grant(Handle(handle), 1, false, output);
    }
}

impl Codec for Amqp10 {
    fn open(&mut self, output: &mut Vec<u8>) {
        let response = format!("\0{}\0{}", self.profile.user.name(), User::PASSWORD);
        let login = spec::SaslInit {
            mechanism: "PLAIN",
            initial_response: Some(response.as_bytes()),
            hostname: None,
        };
        output.extend(SASL_HEADER);
        frame::write(output, SASL, CHANNEL, &login);
    }

    fn can_publish(&mut self, (exchange, key): (&str, &str), output: &mut Vec<u8>) -> bool {
        let address = address_of(exchange, key);
        if !self.senders.contains_key(&address) {
            let handle =
                self.attach(role::SENDER, &address, self.profile.publishing == Publishing::Plain, output);
            self.senders.insert(address.clone(), handle);
        }
        self.session.can_send(self.senders[&address])
    }

    fn send(&mut self, command: Command<'_>, output: &mut Vec<u8>) -> bool {
        match command {
            Command::Heartbeat => output.extend([0, 0, 0, 8, 2, AMQP, 0, 0]),
            Command::Publish { number, message, route: (exchange, key), body } => {
                let is_settled = self.profile.publishing == Publishing::Plain;
                let sender = self.senders[&address_of(exchange, key)];
                self.session.send(sender, is_settled, &[&encode(message, body)], output);
                self.unconfirmed.extend((!is_settled).then_some((self.next_id, number)));
                self.next_id += 1;
            }
            Command::Settle { tag, outcome } => self.settle(tag, outcome, output),
            Command::Consume { consumer, queue, prefetch, acknowledges, .. } => {
                let handle = self.attach(role::RECEIVER, &address_of("", queue), !acknowledges, output);
                let credit = if prefetch == 0 || !acknowledges { PLENTY } else { prefetch.into() };
                self.receivers.insert(handle.0, (consumer, credit));
            }
            Command::RoundTrip => {
                let handle = self.attach(role::SENDER, &address_of("amq.direct", "key"), true, output);
                self.probe = Some(handle);
            }
            _ => return false,
        }
        true
    }

    fn receive(&mut self, input: &[u8], output: &mut Vec<u8>, events: &mut Vec<Event>) -> Checked<usize> {
        match input.first_chunk() {
            None => return Ok(0),
            Some(&SASL_HEADER | &AMQP_HEADER) => return Ok(AMQP_HEADER.len()),
            Some(_) => {}
        }
        let Some(frame) = frame::read(input, FRAME_MAX as usize).or_else(malformed)? else { return Ok(0) };
        events.extend(self.on_frame(&frame, output)?);
        Ok(frame.size)
    }
}
