//! An AMQP 1.0 client, with one sender for each address. With transactions, it declares the next one after each discharge.

use super::protocol::{Codec, Command, Event};
use crate::model::{Message, Outcome};
use crate::plan::{Harm, Profile, Protocol, Publishing, Queue, Role, User};
use crate::report::{Checked, violation};
use fairlead_amqp_1_0::codec::frame::{self, AMQP, AMQP_HEADER, Frame, SASL, SASL_HEADER};
use fairlead_amqp_1_0::codec::{Composite, Encoded, Reader, Symbols, Writer};
use fairlead_amqp_1_0::message::{address_of, parse};
use fairlead_amqp_1_0::spec::sender_settle_mode::{SETTLED, UNSETTLED};
use fairlead_amqp_1_0::spec::{
    self, Attach, Disposition, Header, Source, Target, Transfer, descriptor, role,
};
use fairlead_client::amqp_1_0::{self as client, Handle, Session};
use std::collections::BTreeMap;
use std::fmt::Debug;

const CHANNEL: u16 = 0;
const FRAME_MAX: u32 = 131_072;
/// What a transaction adds to a transfer.
const STATE_BYTES: u32 = 64;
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
    coordinator: Option<Handle>,
    /// The message for the coordinator that waits for credit, and the delivery id of the last one.
    control: Option<Vec<u8>>,
    control_id: Option<u32>,
    transaction: Option<Vec<u8>>,
    /// Whether it settles in its transactions.
    is_worker: bool,
}

fn malformed<T>(what: impl Debug) -> Checked<T> {
    violation("content: an AMQP 1.0 client cannot decode what it receives", format_args!("{what:?}"))
}

fn encode(message: &Message, to: Option<&str>, body: &[u8]) -> Vec<u8> {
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
        if message.user_id.is_some() || to.is_some() {
            let user_id = message.user_id.as_deref().map(str::as_bytes);
            writer.composite(&spec::Properties { user_id, to, ..Default::default() });
        }
        writer.descriptor(descriptor::APPLICATION_PROPERTIES);
        writer.map(|map| {
            for (name, value) in message.headers() {
                map.string(name);
                map.string(&value);
            }
        });
        writer.descriptor(descriptor::DATA);
        writer.binary(body);
    })
}

/// The size of the first frame of a transfer, and a frame with this state to replace it.
fn with_state(frames: &[u8], state: &[u8]) -> Option<(usize, Vec<u8>)> {
    let first = frame::read(frames, FRAME_MAX as usize).ok()??;
    let (mut reader, mut output) = (Reader::new(first.body), Vec::new());
    let transfer: Transfer<'_> = reader.descriptor().and_then(|_| reader.fields()).ok()?;
    frame::write(&mut output, AMQP, CHANNEL, &Transfer { state: Some(Encoded(state)), ..transfer });
    output.extend(reader.rest());
    frame::set_size(&mut output, 0);
    Some((first.size, output))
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
            coordinator: None,
            control: None,
            control_id: None,
            transaction: None,
            is_worker: false,
        }
    }

    /// Attaches a link without a name of its own. An empty address is that of the anonymous relay.
    fn attach(&mut self, role: bool, address: &str, is_settled: bool, output: &mut Vec<u8>) -> Handle {
        let address = Some(address).filter(|it| !it.is_empty());
        let source = Source { address: address.filter(|_| role == role::RECEIVER), ..Source::default() };
        let target = Target { address: address.filter(|_| role == role::SENDER), ..Target::default() };
        self.links += 1;
        self.attach_as((&self.links.to_string(), role, is_settled), &source, &target.to_bytes(), output)
    }

    fn attach_as(
        &mut self,
        (name, role, is_settled): (&str, bool, bool),
        source: &Source<'_>,
        target: &[u8],
        output: &mut Vec<u8>,
    ) -> Handle {
        let (source, snd_settle_mode) = (source.to_bytes(), if is_settled { SETTLED } else { UNSETTLED });
        let (source, target) = (Some(Encoded(&source)), Some(Encoded(target)));
        self.session
            .attach(&Attach { name, role, snd_settle_mode, source, target, ..Attach::default() }, output)
    }

    fn attach_receiver(&mut self, queue: &Queue, is_settled: bool, output: &mut Vec<u8>) -> Handle {
        let Some(pattern) =
            queue.pattern.as_ref().filter(|_| queue.role == Role::Subscription(Protocol::Amqp10))
        else {
            return self.attach(role::RECEIVER, &address_of("", &queue.name), is_settled, output);
        };
        let (address, name) =
            (address_of("amq.topic", pattern), queue.name.rsplit('/').next().unwrap_or_default());
        let source = Source { address: Some(&address), ..Source::default() };
        let source = match queue.is_auto_delete {
            true => Source { capabilities: Symbols::Listed(&["shared"]), ..source },
            false => Source { durable: 2, expiry_policy: "never", ..source },
        };
        self.attach_as((name, role::RECEIVER, is_settled), &source, &Target::default().to_bytes(), output)
    }

    /// The address of the link that sends to an exchange with a key.
    fn link_address(&self, (exchange, key): (&str, &str)) -> String {
        if self.profile.is_unusual { String::new() } else { address_of(exchange, key) }
    }

    /// The state of a transfer or an outcome in its transaction, if it has one.
    fn in_transaction(&self, outcome: Option<&[u8]>) -> Option<Vec<u8>> {
        let txn_id = self.transaction.as_deref()?;
        Some(spec::TransactionalState { txn_id, outcome: outcome.map(Encoded) }.to_bytes())
    }

    /// The library's client has no transactions, so this adds the state to the first frame that it writes.
    fn transfer(&mut self, sender: Handle, is_settled: bool, message: &[u8], output: &mut Vec<u8>) {
        let start = output.len();
        self.session.send(sender, is_settled, &[message], output);
        self.next_id += 1;
        let first = self.in_transaction(None).and_then(|state| with_state(&output[start..], &state));
        first.into_iter().for_each(|(replaced, frame)| drop(output.splice(start..start + replaced, frame)));
    }

    /// Sends a request to the coordinator, as soon as its link has credit.
    fn coordinate<'a>(&mut self, request: &impl Composite<'a>) {
        self.control = Some(Writer::collect(|writer| {
            writer.descriptor(descriptor::AMQP_VALUE);
            writer.composite(request);
        }));
    }

    fn send_control(&mut self, output: &mut Vec<u8>) {
        let Some(coordinator) = self.coordinator.filter(|it| self.session.can_send(*it)) else { return };
        if let Some(message) = self.control.take() {
            self.control_id = Some(self.next_id);
            self.transfer(coordinator, false, &message, output);
        }
    }

    /// The answer to a discharge is followed by the declaration of the next transaction.
    fn on_control_outcome(&mut self, state: Encoded<'_>) -> Checked<Option<Event>> {
        Ok(match state.descriptor() {
            Some(descriptor::DECLARED) => {
                self.transaction =
                    Some(state.decode::<spec::Declared<'_>>().or_else(malformed)?.txn_id.to_vec());
                None
            }
            Some(descriptor::ACCEPTED) => {
                self.coordinate(&spec::Declare::default());
                Some(Event::Done(0))
            }
            _ => Some(Event::Closed {
                code: None,
                text: format!("{:?}", state.decode::<spec::Rejected<'_>>()),
            }),
        })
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
                self.session = Session::begin(CHANNEL, frame_max - STATE_BYTES, u64::MAX, output);
                if self.profile.publishing == Publishing::Transactions {
                    let (link, target) =
                        (("coordinator", role::SENDER, false), spec::Coordinator::default().to_bytes());
                    self.coordinator = Some(self.attach_as(link, &Source::default(), &target, output));
                    self.coordinate(&spec::Declare::default());
                }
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
            client::Event::Outcome(Disposition { first, last, state: Some(state), .. })
                if self.control_id.take_if(|it| (first..=last.unwrap_or(first)).contains(it)).is_some() =>
            {
                self.on_control_outcome(state)?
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
        let state = match outcome {
            Outcome::Rejected => spec::Rejected::default().to_bytes(),
            Outcome::Requeued if self.profile.is_unusual => {
                spec::Modified { delivery_failed: Some(true), ..Default::default() }.to_bytes()
            }
            Outcome::Requeued => spec::Released {}.to_bytes(),
            _ => spec::Accepted {}.to_bytes(),
        };
        let state = self.in_transaction(Some(&state)).filter(|_| self.is_worker).unwrap_or(state);
        let (role, state) = (role::RECEIVER, Some(Encoded(&state)));
        frame::write(
            output,
            AMQP,
            CHANNEL,
            &Disposition { role, first: id, last: None, settled: true, state, batchable: false },
        );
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

    fn can_publish(&mut self, route: (&str, &str), output: &mut Vec<u8>) -> bool {
        let address = self.link_address(route);
        if !self.senders.contains_key(&address) {
            let handle =
                self.attach(role::SENDER, &address, self.profile.publishing == Publishing::Plain, output);
            self.senders.insert(address.clone(), handle);
        }
        self.session.can_send(self.senders[&address]) && self.is_ready()
    }

    fn is_ready(&self) -> bool {
        self.coordinator.is_none() || self.transaction.is_some()
    }

    fn send(&mut self, command: Command<'_>, output: &mut Vec<u8>) -> bool {
        match command {
            Command::Heartbeat => output.extend([0, 0, 0, 8, 2, AMQP, 0, 0]),
            Command::Publish { number, message, route, body } => {
                let (sender, publishing) = (self.senders[&self.link_address(route)], self.profile.publishing);
                let to = self.profile.is_unusual.then(|| address_of(route.0, route.1));
                self.unconfirmed
                    .extend((publishing == Publishing::Confirms).then_some((self.next_id, number)));
                self.transfer(
                    sender,
                    publishing == Publishing::Plain,
                    &encode(message, to.as_deref(), body),
                    output,
                );
            }
            Command::Commit | Command::Rollback if let Some(txn_id) = self.transaction.take() => {
                self.coordinate(&spec::Discharge {
                    txn_id: &txn_id,
                    fail: Some(matches!(command, Command::Rollback)),
                });
                self.send_control(output);
            }
            Command::Tamper(queue, harm) => {
                let handle = self.attach_receiver(queue, true, output);
                match harm {
                    Harm::Empty => self.session.grant(handle, PLENTY, false, output),
                    // Closing the link of a durable subscription deletes it.
                    Harm::Delete | Harm::Unbind => self.session.detach(handle, output),
                }
            }
            Command::Listen { subscriptions, .. } => {
                for _ in 0..subscriptions {
                    let handle = self.attach(role::RECEIVER, &address_of("amq.topic", "#"), true, output);
                    self.session.grant(handle, PLENTY, false, output);
                }
            }
            Command::Settle { tag, outcome } => self.settle(tag, outcome, output),
            Command::Consume { consumer, queue, prefetch, acknowledges, is_worker, .. } => {
                self.is_worker = is_worker;
                let handle = self.attach_receiver(queue, !acknowledges, output);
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
        self.send_control(output);
        Ok(frame.size)
    }
}
