//! The handshake of every connection: identifies the peer, and verifies that it knows the shared secret.
//!
//! Both sides send a handshake message with a challenge. The dialler proves the secret first, so an
//! unauthenticated caller receives nothing from which to guess it. A proof covers both handshake messages and
//! the role of its sender.

use std::time::Duration;

use bytes::Bytes;
use fairlead_consensus::codec;
use fairlead_consensus::codec::Codec;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Failure, other_cluster, printable};
use crate::log::roster::Contact;
use crate::options::is_name;
use crate::problem::Problem;
use crate::state::{Process, Shared, State};
use crate::{DialError, MAX_NODES, NodeId, Secrets, Stream, clocks, format, rollback};

const MAGIC: &[u8; 8] = b"FAIRLEAD";
/// The most bytes in a message of the handshake.
const MAX_MESSAGE: usize = 4096;
const DIAL_WITHIN: Duration = Duration::from_secs(3);
pub const OTHER_SECRET: &str = "it has a different cluster secret";
pub const TIME_LIMIT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// The dialler has no cluster, or announces its cluster to a peer that is not a member.
    Introduction,
    Control,
    /// One long request.
    Bulk,
    Link,
    /// The log entries of queue groups.
    Log,
    /// One snapshot of a queue group.
    Snapshot,
}

/// Later formats may add fields at the end.
#[derive(Clone)]
pub struct Hello {
    /// The oldest and the newest.
    pub formats: (u32, u32),
    pub challenge: (u64, u64),
    pub contact: Contact,
    pub id: NodeId,
    pub process: u64,
    pub cluster: Option<u64>,
    /// The sender's time, in seconds since 1970.
    pub wall_clock: u64,
    pub purpose: Purpose,
    /// The last index in the sender's log when its process started.
    pub log_end: u64,
    /// The durable position of the sender's engine journal when its process started.
    pub position: u64,
}

#[derive(Clone)]
pub enum Verdict {
    Accepted,
    Refused(String),
    /// The acceptor has yet to join the cluster.
    NotYet,
    Forgotten,
    /// The dialler's journal ends before a position that it has reported.
    OldCopy,
}

codec!(enum Purpose { 0 => Introduction, 1 => Control, 2 => Bulk, 3 => Link, 4 => Log, 5 => Snapshot });

codec!(enum Verdict { 0 => Accepted, 1 => Refused(reason), 2 => NotYet, 3 => Forgotten, 4 => OldCopy });

impl Codec for Hello {
    fn put(&self, out: &mut Vec<u8>) {
        (self.formats, self.challenge).put(out);
        self.contact.put(out);
        self.id.put(out);
        (self.process, (self.cluster, self.wall_clock)).put(out);
        self.purpose.put(out);
        (self.log_end, self.position).put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, fairlead_consensus::Error> {
        let ((formats, challenge), contact) = Codec::get(input)?;
        let id = NodeId::get(input)?;
        let (process, (cluster, wall_clock)) = Codec::get(input)?;
        let purpose = Codec::get(input)?;
        // An unsupported version may lack the last fields, and its refusal must still name the version as the cause.
        let mut optional = || if input.is_empty() { Ok(0) } else { u64::get(input) };
        let (log_end, position) = (optional()?, optional()?);
        Ok(Hello {
            formats,
            challenge,
            contact,
            id,
            process,
            cluster,
            wall_clock,
            purpose,
            log_end,
            position,
        })
    }
}

pub fn same_name(name: &str) -> String {
    format!("two nodes have the name {name}; each needs its own name and data directory")
}

pub fn other_disk(name: &str) -> String {
    format!(
        "{name} has an empty or different data directory; restore the original, or remove the node with \
         `fairlead ctl cluster forget {name}`"
    )
}

pub fn forgotten(name: &str) -> String {
    format!("node {name} was removed from the cluster; it can only rejoin with an empty data directory")
}

fn other_secret() -> Failure {
    Failure::Rejected(OTHER_SECRET.into())
}

async fn write(stream: &mut dyn Stream, bytes: &[u8]) -> Result<(), Failure> {
    stream.write_all(bytes).await?;
    Ok(stream.flush().await?)
}

/// Send a short message.
pub async fn send(stream: &mut dyn Stream, message: Bytes) -> Result<(), Failure> {
    write(stream, &message.encode()).await
}

/// Read a short message, and nothing behind it.
pub async fn receive(stream: &mut dyn Stream) -> Result<Bytes, Failure> {
    let length = stream.read_u32().await? as usize;
    if length > MAX_MESSAGE {
        return Err(Failure::Rejected(format!(
            "its handshake has a message of more than {MAX_MESSAGE} bytes"
        )));
    }
    let mut message = vec![0; length];
    stream.read_exact(&mut message).await?;
    Ok(message.into())
}

async fn send_hello(shared: &Shared, stream: &mut dyn Stream, purpose: Purpose) -> Result<Bytes, Failure> {
    let (cluster, formats, log_end, position, time) = {
        let state = shared.lock();
        (
            state.charter.as_ref().map(|charter| charter.cluster),
            format::offered(shared, &state),
            state.own_log.end_at_startup,
            state.own_log.position_at_startup,
            clocks::for_handshake(&state),
        )
    };
    let hello = Hello {
        formats,
        log_end,
        position,
        challenge: (shared.runtime.random(), shared.runtime.random()),
        contact: shared.contact(),
        id: shared.id,
        process: shared.process,
        cluster,
        wall_clock: time.as_secs(),
        purpose,
    };
    let bytes = hello.encode();
    write(stream, &[&MAGIC[..], &bytes.encode()].concat()).await?;
    Ok(bytes)
}

async fn receive_hello(stream: &mut dyn Stream) -> Result<(Hello, Bytes), Failure> {
    let mut magic = [0; MAGIC.len()];
    stream.read_exact(&mut magic).await?;
    if magic != *MAGIC {
        let what = match magic {
            [0x15 | 0x16, 3, ..] => "TLS, which this node does not use for the cluster",
            [b'A', b'M', b'Q', b'P', ..] => "AMQP",
            _ => "garbage",
        };
        return Err(Failure::Rejected(format!("it sent {what}; expected the handshake of a Fairlead node")));
    }
    let bytes = receive(stream).await?;
    let hello = Hello::get(&mut bytes.clone())?;
    if !is_name(&hello.contact.name) || !is_name(&hello.contact.address) {
        return Err(Failure::Rejected("its name or address is empty, too long, or not printable".into()));
    }
    Ok((hello, bytes))
}

fn proof(secret: &[u8], parts: &[&[u8]]) -> Result<Hmac<Sha256>, Failure> {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret).map_err(|_| other_secret())?;
    for part in parts {
        mac.update(&(part.len() as u32).to_be_bytes());
        mac.update(part);
    }
    Ok(mac)
}

fn sign(mac: Hmac<Sha256>) -> Bytes {
    Bytes::copy_from_slice(&mac.finalize().into_bytes())
}

/// Connects to a node, whose identity may be known. A node that lacks the current secret gets a second connection with
/// the previous one.
pub async fn dial(
    shared: &Shared,
    to: &Contact,
    id: Option<NodeId>,
    purpose: Purpose,
) -> Result<(Box<dyn Stream>, Hello), Failure> {
    let Secrets { current, previous } = shared.secrets.lock().clone();
    match (dial_with(shared, &current, to, id, purpose).await, previous) {
        (Err(Failure::Rejected(reason)), Some(previous)) if reason == OTHER_SECRET => {
            Box::pin(dial_with(shared, &previous, to, id, purpose)).await
        }
        (result, _) => result,
    }
}

async fn dial_with(
    shared: &Shared,
    secret: &[u8],
    to: &Contact,
    id: Option<NodeId>,
    purpose: Purpose,
) -> Result<(Box<dyn Stream>, Hello), Failure> {
    let mut stream = match shared.runtime.within(DIAL_WITHIN, shared.transport.dial(&to.address)).await {
        Some(Ok(stream)) => stream,
        Some(Err(error @ DialError::Refused)) => return Err(Failure::Gone(error.to_string())),
        Some(Err(DialError::Failed(reason))) => return Err(Failure::Broken(printable(&reason))),
        None => return Err(Failure::Silent),
    };
    let greeting = shared.runtime.within(TIME_LIMIT, greet(shared, secret, &mut *stream, purpose));
    let (hello, verdict) = greeting.await.ok_or(Failure::Silent)??;
    if hello.contact.name != to.name {
        return Err(Failure::Rejected(format!(
            "the node at that address is {}; expected {}",
            hello.contact.name, to.name
        )));
    }
    // The peer's own refusal may lack the advice.
    format::negotiate(shared, &shared.lock(), &to.name, hello.formats).map_err(Failure::Rejected)?;
    let is_other = id.is_some_and(|id| id != hello.id);
    let verdict = match verdict {
        Verdict::Forgotten => {
            shared.scope.fail(&forgotten(&shared.options.name));
            verdict
        }
        Verdict::OldCopy => {
            shared.change(|state| state.own_log.has_gone_back = true);
            return Err(Failure::Rejected(rollback::old_copy(&shared.options.name)));
        }
        Verdict::Refused(reason) if is_other => return Err(Failure::Gone(printable(&reason))),
        Verdict::Accepted | Verdict::NotYet if is_other => return Err(Failure::Gone(other_disk(&to.name))),
        Verdict::Accepted => shared.change(|state| judge(shared, state, &hello)),
        Verdict::Refused(_) | Verdict::NotYet => verdict,
    };
    outcome(verdict, &hello).map(|()| (stream, hello))
}

async fn greet(
    shared: &Shared,
    secret: &[u8],
    stream: &mut dyn Stream,
    purpose: Purpose,
) -> Result<(Hello, Verdict), Failure> {
    let ours = send_hello(shared, stream, purpose).await?;
    let (hello, theirs) = receive_hello(stream).await?;
    send(stream, sign(proof(secret, &[b"dialler", &ours, &theirs])?)).await?;
    let (verdict, signature) =
        Option::<(Bytes, Bytes)>::decode(receive(stream).await?)?.ok_or_else(other_secret)?;
    proof(secret, &[b"acceptor", &ours, &theirs, &verdict])?
        .verify_slice(&signature)
        .map_err(|_| other_secret())?;
    Ok((Hello { purpose, ..hello }, Verdict::decode(verdict)?))
}

/// Answers a dialler whose connection comes from `origin`. `name` is set to what it calls itself.
pub async fn accept(
    shared: &Shared,
    stream: &mut dyn Stream,
    origin: &str,
    name: &mut Option<String>,
) -> Result<Hello, Failure> {
    let (hello, theirs) = receive_hello(stream).await?;
    *name = Some(hello.contact.name.clone());
    let ours = send_hello(shared, stream, hello.purpose).await?;
    let signature = receive(stream).await?;
    let Secrets { current, previous } = shared.secrets.lock().clone();
    let is_proved = |secret: &Vec<u8>| {
        proof(secret, &[b"dialler", &theirs, &ours]).is_ok_and(|mac| mac.verify_slice(&signature).is_ok())
    };
    let Some(secret) = [current].into_iter().chain(previous).find(is_proved) else {
        send(stream, None::<Bytes>.encode()).await?;
        return Err(other_secret());
    };
    let verdict = shared.change(|state| {
        other_cluster::note_caller(shared, state, &hello);
        let verdict = judge(shared, state, &hello);
        if matches!(verdict, Verdict::Accepted | Verdict::NotYet) {
            shared.transport.note_origin(&shared.route(&hello.contact).address, origin);
            call_back(state, &hello);
        }
        verdict
    });
    let signature = sign(proof(&secret, &[b"acceptor", &theirs, &ours, &verdict.encode()])?);
    send(stream, Some((verdict.encode(), signature)).encode()).await?;
    outcome(verdict, &hello).map(|()| hello)
}

fn outcome(verdict: Verdict, hello: &Hello) -> Result<(), Failure> {
    match verdict {
        Verdict::Accepted => Ok(()),
        Verdict::Refused(reason) => Err(Failure::Rejected(printable(&reason))),
        Verdict::NotYet => Err(Failure::NotYet("it has not joined the cluster yet".into())),
        Verdict::Forgotten => Err(Failure::Rejected(forgotten(&hello.contact.name))),
        Verdict::OldCopy => Err(Failure::Rejected(rollback::old_copy(&hello.contact.name))),
    }
}

/// A node that calls is there, so this one need not wait to dial it.
fn call_back(state: &State, hello: &Hello) {
    if let Some(peer) = state.peers.get(&hello.id).filter(|_| hello.purpose == Purpose::Control) {
        peer.redial.notify_one();
    }
    let candidate = state.founding.peers.get(&hello.contact.name);
    if let Some(peer) = candidate.filter(|peer| peer.found.is_none() || hello.cluster.is_some()) {
        peer.redial.notify_one();
    }
}

/// Whether to talk to a node that knows the secret. Reasons name both nodes, because both log them.
fn judge(shared: &Shared, state: &mut State, hello: &Hello) -> Verdict {
    let (options, own, name) = (&shared.options, &shared.options.name, &hello.contact.name);
    let format = match format::negotiate(shared, state, name, hello.formats) {
        Ok(format) => format,
        Err(reason) => return Verdict::Refused(reason),
    };
    // A machine that was suspended learns only from the handshakes that it refuses how much time has passed.
    if !state.hears(hello.id) && state.roster.members.contains_key(&hello.id) {
        let time = hello.wall_clock.saturating_mul(1000);
        let reading = clocks::Reading { system: time, broker: time, lead: 0, knows_time: false };
        state.clocks.note(hello.id, reading, state.now);
    }
    let (apart, limit) =
        (hello.wall_clock.abs_diff(clocks::for_handshake(state).as_secs()), options.max_clock_difference);
    if apart > limit.as_secs() {
        let minutes = apart.saturating_add(30) / 60;
        return Verdict::Refused(format!(
            "the clocks of {name} and {own} are {minutes} minutes apart; expected at most {limit:?}; correct the \
             wrong clock, and restart its node"
        ));
    }
    format::note_offer(state, hello.id, hello.formats.1);
    let clusters = state.charter.as_ref().map(|charter| charter.cluster).zip(hello.cluster);
    match clusters {
        Some((ours, theirs)) if ours != theirs => Verdict::Refused(format!(
            "{name} belongs to a different cluster ({theirs:016x}) than {own} ({ours:016x})"
        )),
        _ if state.roster.forgotten.contains(&hello.id) => Verdict::Forgotten,
        _ if name == own => Verdict::Refused(same_name(name)),
        _ if hello.id == shared.id => {
            Verdict::Refused(format!("{name} and {own} have copies of the same data directory"))
        }
        _ if hello.purpose == Purpose::Introduction => Verdict::Accepted,
        Some(_) if shared.group.get().is_some() => meet(state, hello, format),
        Some(_) | None => Verdict::NotYet,
    }
}

/// Note the process of a member. It may have joined in a part of the log that this node has not seen yet.
fn meet(state: &mut State, hello: &Hello, format: u32) -> Verdict {
    let name = &hello.contact.name;
    if state.peers.len() >= 2 * MAX_NODES && !state.peers.contains_key(&hello.id) {
        return Verdict::Refused(format!("the cluster is full: the limit is {MAX_NODES} nodes"));
    }
    let connected = state.hears(hello.id) && state.connection(hello.id).is_some();
    let logged = state.roster.members.get(&hello.id).map_or(0, |member| member.process);
    let required = rollback::required_log_end(state, hello.id);
    let has_gone_back = hello.position < rollback::required_position(state, hello.id);
    let peer = state.peers.entry(hello.id).or_default();
    if hello.process != peer.process.number {
        if connected {
            return Verdict::Refused(same_name(name));
        }
        let newest = logged.max(peer.process.number);
        let has_fewer_starts = hello.process >> 32 <= newest >> 32;
        if hello.process != newest && (has_gone_back || has_fewer_starts || hello.log_end < required) {
            peer.problem.iter_mut().for_each(|problem| *problem = Problem::old_copy(name));
            return if has_gone_back { Verdict::OldCopy } else { Verdict::Refused(rollback::old_copy(name)) };
        }
        let held = std::mem::take(&mut peer.process.held);
        peer.process = Process {
            number: hello.process,
            format: Some(format),
            position_at_startup: Some(hello.position),
            held,
            ..Process::default()
        };
        peer.contact = hello.contact.clone();
    }
    Verdict::Accepted
}
