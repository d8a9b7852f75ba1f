//! A STOMP 1.2 client. Receipts are its confirms.

use super::protocol::{Codec, Command, Details, Event, HEARTBEAT_SECONDS, Properties, SELECTOR};
use crate::model::{KEY_HEADER, Message, Outcome, PADDING_HEADER};
use crate::plan::{Harm, Profile, Protocol, Publishing, Queue, Role, User};
use crate::report::{Checked, violation};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// The header of a frame that is answered with [`Event::Done`].
const ANSWERED: &str = "receipt:done\n";
const IN_TRANSACTION: &str = "transaction:t\n";

pub struct Stomp {
    profile: Profile,
    has_transaction: bool,
    is_worker: bool,
}

fn write(command: &str, headers: &str, body: &[u8], output: &mut Vec<u8>) {
    for part in [command.as_bytes(), b"\n", headers.as_bytes(), b"\n", body, b"\0"] {
        output.extend_from_slice(part);
    }
}

fn destination((exchange, key): (&str, &str)) -> String {
    let kind = match exchange {
        "" => "amq/queue".to_owned(),
        "amq.topic" => "topic".to_owned(),
        other => format!("exchange/{other}"),
    };
    format!("destination:/{kind}/{}\n", utf8_percent_encode(key, NON_ALPHANUMERIC))
}

/// The headers with which a client subscribes to a queue.
fn source(queue: &Queue) -> String {
    let Some(pattern) = queue.pattern.as_ref().filter(|_| queue.role == Role::Subscription(Protocol::Stomp))
    else {
        return destination(("", &queue.name));
    };
    let lifetime = if queue.is_auto_delete { "" } else { "durable:true\nauto-delete:false\n" };
    destination(("amq.topic", pattern)) + &format!("x-queue-name:{}\n{lifetime}", escape(&queue.name))
}

/// The headers of a SEND that describe its message.
fn properties(message: &Message) -> String {
    let (persistent, length) = (message.is_persistent, message.size);
    let mut headers = format!("persistent:{persistent}\ncontent-length:{length}\n");
    headers.extend(
        message.headers().iter().map(|(name, value)| format!("{}:{}\n", escape(name), escape(value))),
    );
    headers.extend(message.time_to_live.map(|time| format!("expiration:{time}\n")));
    headers.extend(message.user_id.iter().map(|user| format!("user-id:{user}\n")));
    if message.priority > 0 {
        headers += &format!("priority:{}\n", message.priority);
    }
    if message.delay > 0 {
        headers += &format!("{}:{}\n", message.delay_header(), message.delay);
    }
    headers
}

fn escape(text: &str) -> String {
    text.replace('\\', r"\\").replace('\n', r"\n").replace(':', r"\c")
}

fn malformed<T>(head: &str) -> Checked<T> {
    violation("content: a STOMP client cannot decode what it receives", head.escape_debug())
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().skip(1).find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

fn event(head: &str, body: &[u8]) -> Option<Event> {
    Some(match head.lines().next()? {
        "CONNECTED" => Event::Opened,
        "RECEIPT" => match header(head, "receipt-id")? {
            "done" => Event::Done(0),
            number => Event::Confirmed { numbers: vec![number.parse().ok()?], is_accepted: true },
        },
        "MESSAGE" => Event::Delivered {
            consumer: header(head, "subscription")?.parse().ok()?,
            tag: header(head, "ack").unwrap_or_default().to_owned(),
            is_flagged: header(head, "redelivered")?.parse().ok()?,
            details: Details {
                properties: Some(Properties {
                    key: header(head, KEY_HEADER).map(str::to_owned),
                    padding: header(head, PADDING_HEADER).map_or(0, str::len) as u64,
                    priority: header(head, "priority").map_or(Ok(0), str::parse).ok()?,
                }),
                ..Details::default()
            },
            body: body.to_vec(),
        },
        "ERROR" => Event::Closed { code: None, text: header(head, "message")?.to_owned() },
        _ => return None,
    })
}

impl Stomp {
    pub fn new(profile: Profile) -> Stomp {
        Stomp { profile, has_transaction: false, is_worker: false }
    }

    fn begin(&mut self, output: &mut Vec<u8>) {
        if !std::mem::replace(&mut self.has_transaction, true) {
            write("BEGIN", IN_TRANSACTION, &[], output);
        }
    }

    fn end(&mut self, command: &str, output: &mut Vec<u8>) {
        self.begin(output);
        self.has_transaction = false;
        write(command, &[IN_TRANSACTION, ANSWERED].concat(), &[], output);
    }
}

impl Codec for Stomp {
    fn open(&mut self, output: &mut Vec<u8>) {
        let interval = if self.profile.has_heartbeats { HEARTBEAT_SECONDS * 1000 } else { 0 };
        let (user, password) = (self.profile.user.name(), User::PASSWORD);
        let headers = format!(
            "accept-version:1.2\nhost:/\nlogin:{user}\npasscode:{password}\nheart-beat:{interval},0\n"
        );
        write("CONNECT", &headers, &[], output);
    }

    fn send(&mut self, command: Command<'_>, output: &mut Vec<u8>) -> bool {
        match command {
            Command::Heartbeat => output.push(b'\n'),
            Command::Publish { number, message, route, body } => {
                let mut headers = destination(route) + &properties(message);
                match self.profile.publishing {
                    Publishing::Plain => {}
                    Publishing::Confirms | Publishing::ExactlyOnce => {
                        headers += &format!("receipt:{number}\n")
                    }
                    Publishing::Transactions => {
                        self.begin(output);
                        headers += IN_TRANSACTION;
                    }
                }
                write("SEND", &headers, body, output);
            }
            Command::Settle { tag, outcome: Outcome::Consumed } => {
                let mut headers = format!("id:{tag}\n");
                if self.is_worker && self.profile.publishing == Publishing::Transactions {
                    self.begin(output);
                    headers += IN_TRANSACTION;
                }
                write("ACK", &headers, &[], output);
            }
            Command::Settle { tag, outcome } => {
                write("NACK", &format!("id:{tag}\nrequeue:{}\n", outcome == Outcome::Requeued), &[], output);
            }
            Command::Consume { consumer, queue, prefetch, acknowledges, is_worker, is_selective } => {
                self.is_worker = is_worker;
                let mode = if acknowledges { "client-individual" } else { "auto" };
                let mut headers = format!("id:{consumer}\nack:{mode}\nprefetch-count:{prefetch}\n{ANSWERED}");
                headers.extend(is_selective.then(|| format!("selector:{SELECTOR}\n")));
                write("SUBSCRIBE", &(source(queue) + &headers), &[], output);
            }
            Command::Tamper(queue, harm) => {
                let topic = destination(("amq.topic", queue.pattern.as_deref().unwrap_or_default()));
                let headers = format!(
                    "{topic}id:0\nx-queue-name:{}\ndurable:true\nauto-delete:false\n",
                    escape(&queue.name)
                );
                write(if harm == Harm::Empty { "SUBSCRIBE" } else { "UNSUBSCRIBE" }, &headers, &[], output);
            }
            Command::Listen { subscriptions, is_selective } => {
                let mut headers = destination(("amq.topic", "#"));
                headers.extend(is_selective.then(|| format!("selector:{SELECTOR}\n")));
                (0..subscriptions)
                    .for_each(|id| write("SUBSCRIBE", &format!("{headers}id:{id}\n"), &[], output));
            }
            Command::Cancel(consumer) => {
                write("UNSUBSCRIBE", &format!("id:{consumer}\n{ANSWERED}"), &[], output)
            }
            Command::Commit => self.end("COMMIT", output),
            Command::Rollback => self.end("ABORT", output),
            Command::RoundTrip => {
                write("BEGIN", "transaction:empty\n", &[], output);
                write("ABORT", &["transaction:empty\n", ANSWERED].concat(), &[], output);
            }
            Command::Close => write("DISCONNECT", ANSWERED, &[], output),
            _ => return false,
        }
        true
    }

    fn receive(&mut self, input: &[u8], _: &mut Vec<u8>, events: &mut Vec<Event>) -> Checked<usize> {
        if input.first() == Some(&b'\n') {
            return Ok(1);
        }
        let Some(end) = input.windows(2).position(|pair| pair == b"\n\n") else { return Ok(0) };
        let (head, rest) = (String::from_utf8_lossy(&input[..end]), &input[end + 2..]);
        let length = match header(&head, "content-length") {
            Some(length) => Some(length.parse().or_else(|_| malformed(&head))?),
            None => rest.iter().position(|byte| *byte == 0),
        };
        let Some(length) = length.filter(|length| *length < rest.len()) else { return Ok(0) };
        match event(&head, &rest[..length]).filter(|_| rest[length] == 0) {
            Some(event) => events.push(event),
            None => return malformed(&head),
        }
        Ok(end + 2 + length + 1)
    }
}
