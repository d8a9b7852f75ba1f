//! Accepts clients. Each gets a task that reads its protocol header and then moves its frames.
//!
//! A client that has not logged in can hold only a few bytes for a few seconds. One deadline covers the
//! proxy's header, TLS and the protocol's header, and the adapter has its own for the rest of the handshake.

use crate::net::sniff::{self, Sniffed};
use crate::net::{handshakes, proxy_protocol};
use arc_swap::ArcSwap;
use fairlead_adapter::Adapter;
use fairlead_amqp_0_9_1::connection::{self as of_0_9_1, ConnectionConfig, Peer, SaslMechanism};
use fairlead_amqp_0_9_1::translate::names::{NameKey, Names};
use fairlead_amqp_0_10::connection as of_0_10;
use fairlead_amqp_1_0::connection as of_1_0;
use fairlead_bridge::Bridges;
use fairlead_driver::sessions::{Sessions, SharedSessions};
use fairlead_driver::{Driver, End, Pipe, Pump, PumpSettings, Socket};
use fairlead_engine::auth::is_local_connection;
use fairlead_engine::counters::Counter;
use fairlead_engine::{Broker, Connection, Endpoints, LogLimit, explain};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::session::Transport;
use fairlead_management::{Protocol, open_files};
use fairlead_resumption::{ResumableSessions, SessionRegistry};
use fairlead_tls::{Acceptor, Stream};
use ipnet::IpNet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// How long to wait after the system had no socket for a new connection.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The first byte of a TLS handshake. RFC 8446, clause 5.1.
const TLS_HANDSHAKE: u8 = 22;

/// A connection's task. It returns how the connection has ended, and whether its client had logged in.
type Task = Pin<Box<dyn Future<Output = (io::Result<End>, bool)> + Send>>;

/// A new connection's task and name; `None` if the client was rejected.
pub(super) type Greeted = io::Result<Option<(Task, String)>>;

/// Whether the clients of a port speak TLS.
#[derive(Clone, Debug)]
pub enum Tls {
    /// None do.
    Off,
    /// Some do, and their first byte tells.
    Optional(Arc<Acceptor>),
    /// All must.
    Required(Arc<Acceptor>),
}

impl Tls {
    async fn begin(&self, stream: TcpStream) -> io::Result<Stream> {
        let (Tls::Optional(acceptor) | Tls::Required(acceptor)) = self else { return Ok(stream.into()) };
        let mut first = [0];
        let is_closed = stream.peek(&mut first).await? == 0;
        if first == [TLS_HANDSHAKE] {
            Box::pin(handshakes::accept(Arc::clone(acceptor), stream)).await
        } else if is_closed || matches!(self, Tls::Optional(_)) {
            Ok(stream.into())
        } else {
            Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the client did not start TLS, which this port requires",
            ))
        }
    }
}

/// What a port expects of its clients.
#[derive(Clone, Debug)]
pub struct Port {
    /// Whether they speak TLS.
    pub tls: Tls,
    /// Their protocol. `None` stands for [`Service::protocols`].
    pub only: Option<Protocol>,
}

/// Everything that new connections need.
#[derive(Debug)]
pub struct Service {
    /// The engine.
    pub broker: Arc<Broker>,
    /// The settings of new AMQP 0-9-1 connections. A reload replaces them.
    pub amqp_0_9_1: ArcSwap<ConnectionConfig>,
    /// The settings of new AMQP 0-10 connections. A reload replaces them.
    pub amqp_0_10: ArcSwap<of_0_10::ConnectionConfig>,
    /// The settings of new AMQP 1.0 connections. A reload replaces them.
    pub amqp_1_0: ArcSwap<of_1_0::ConnectionConfig>,
    /// The settings of new MQTT connections. A reload replaces them.
    pub mqtt: ArcSwap<fairlead_mqtt::Settings>,
    /// The commands of MQTT connections for the owner of wills and retained messages.
    pub mqtt_commands: Arc<fairlead_mqtt_owner::Submissions>,
    /// The settings of new STOMP connections. A reload replaces them.
    pub stomp: ArcSwap<fairlead_stomp::Settings>,
    /// The protocols of the AMQP ports.
    pub protocols: Vec<Protocol>,
    /// The bridges, which know the broker's identity.
    pub bridges: Arc<Bridges>,
    /// The addresses of the qpidd brokers that may propagate bindings.
    pub qpid_peers: ArcSwap<Vec<IpNet>>,
    /// All AMQP 0-10 sessions by their names.
    pub sessions: Arc<SessionRegistry>,
    /// Reads the heads of messages of every protocol.
    pub readers: HeadReaders,
    /// The key for names that the broker generates.
    pub name_key: NameKey,
    /// Whether connections begin with a PROXY protocol header.
    pub proxy_protocol: bool,
    /// Whether a connection may busy-poll for its client's reply.
    pub busy_poll: bool,
    /// Limits the log lines about connections that were turned away.
    pub turned_away: Arc<LogLimit>,
}

impl Service {
    /// Accepts clients for as long as the task lives.
    pub async fn accept(self: Arc<Self>, listener: TcpListener, port: Port) {
        loop {
            match listener.accept().await {
                Ok((stream, peer)) if !open_files::are_left(&stream, open_files::FOR_PROBES) => {
                    self.refuse_client(peer);
                }
                Ok((stream, peer)) => {
                    let (service, peer, port) = (Arc::clone(&self), canonical(peer), port.clone());
                    tokio::spawn(async move {
                        service.serve(peer, Box::pin(service.greet(stream, peer, &port))).await
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    /// Serves a client of the AMQP port that has no OS socket.
    pub async fn serve_pipe(self: Arc<Self>, pipe: Box<dyn Pipe>, peer: SocketAddr, local: SocketAddr) {
        let loopback = is_local_connection(peer, local);
        let (endpoints, transport) = (Endpoints { peer, local, loopback }, Transport::plain(loopback));
        self.serve(peer, Box::pin(self.greet_socket(pipe.into(), None, endpoints, transport))).await;
    }

    /// Turns a client away because it would take a file that the journal needs.
    pub(super) fn refuse_client(&self, peer: SocketAddr) {
        self.broker.counters().add(Counter::ConnectionsRefused, 1);
        if let Some(withheld) = self.may_log() {
            let peer = canonical(peer);
            tracing::warn!(
                %peer,
                withheld,
                "connection rejected: the limit of open files is reached; \
                 raise it with ulimit -n or LimitNOFILE"
            );
        }
    }

    /// Runs a connection. `greeting` is boxed, so that the task does not keep the memory of the handshake.
    pub(super) async fn serve(
        &self,
        peer: SocketAddr,
        greeting: Pin<Box<dyn Future<Output = Greeted> + Send + '_>>,
    ) {
        let handshake_timeout = self.amqp_0_9_1.load().handshake_timeout;
        let greeted = Box::pin(timeout(handshake_timeout, greeting)).await;
        let (task, name) = match greeted {
            Ok(Ok(Some(greeted))) => greeted,
            Ok(Ok(None)) => return,
            Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                self.broker.counters().add(Counter::ConnectionsRefused, 1);
                if let Some(withheld) = self.may_log() {
                    tracing::warn!(
                        target: "audit",
                        audit = "refusal",
                        %peer,
                        withheld,
                        "connection rejected: {error}"
                    );
                }
                return;
            }
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionReset => {
                // Many health checks end like this.
                tracing::debug!(%peer, "connection reset before its protocol header");
                return;
            }
            Ok(Err(error)) => {
                if let Some(withheld) = self.may_log() {
                    tracing::info!(%peer, %error, withheld, "connection ended before its protocol header");
                }
                return;
            }
            Err(_) => {
                self.broker.counters().add(Counter::ConnectionsRefused, 1);
                if let Some(withheld) = self.may_log() {
                    tracing::info!(%peer, withheld, "timed out waiting for the protocol header");
                }
                return;
            }
        };
        let (end, authenticated) = task.await;
        // Clients that have not logged in could fill the log with these lines, so their number is limited.
        let withheld = if authenticated { None } else { self.may_log() };
        if authenticated || withheld.is_some() {
            log_end(&name, end, authenticated, withheld.flatten());
        }
    }

    /// Logs that a client from another machine cannot log in with a password. Without TLS, mechanisms that send
    /// the password in clear text are not offered, and clients end without saying why.
    fn log_mechanisms(&self, connection: &str, protocol: &Sniffed, of_0_9_1: &[SaslMechanism]) {
        let clear_text: Vec<bool> = if *protocol != Sniffed::Amqp091 {
            self.amqp_0_10
                .load()
                .mechanisms
                .iter()
                .filter(|it| **it != of_0_10::SaslMechanism::External)
                .map(|mechanism| mechanism.is_clear_text())
                .collect()
        } else {
            of_0_9_1
                .iter()
                .filter(|it| **it != SaslMechanism::External)
                .map(|mechanism| mechanism.is_clear_text())
                .collect()
        };
        if !clear_text.contains(&true) {
            return;
        }
        let key = "authentication.plain_without_tls";
        let Some(withheld) = self.may_log() else { return };
        if clear_text.contains(&false) {
            tracing::info!(
                connection,
                key,
                withheld,
                "PLAIN is not offered: without TLS, passwords are accepted from this machine only"
            );
        } else {
            tracing::warn!(
                connection,
                key,
                withheld,
                "no authentication mechanism is offered: without TLS, passwords are accepted from this \
                 machine only"
            );
        }
    }

    /// Whether a log line about a rejected connection may be written. If so, returns how many were left out
    /// since the last one.
    pub(super) fn may_log(&self) -> Option<Option<u64>> {
        self.turned_away.pass(self.broker.clock().now())
    }

    /// Reads the headers; `None` if the client is turned away.
    async fn greet(&self, mut stream: TcpStream, peer: SocketAddr, port: &Port) -> Greeted {
        // Sockets inherit this from the listener on Linux, but not on other systems.
        stream.set_nodelay(true)?;
        let local = canonical(stream.local_addr()?);
        let client = if self.proxy_protocol { proxy_protocol::read(&mut stream).await? } else { None };
        let loopback = client.is_none() && !self.proxy_protocol && is_local_connection(peer, local);
        let mut stream = port.tls.begin(stream).await?;
        let before_login = self.amqp_0_9_1.load().initial_frame_max as usize;
        stream.allow_before_login(before_login);
        let transport = Transport {
            loopback,
            encrypted: stream.is_encrypted(),
            certificate_user: stream.certificate_user().map(Arc::from),
        };
        if stream.has_certificate()
            && transport.certificate_user.is_none()
            && let Some(withheld) = self.may_log()
        {
            tracing::info!(
                %peer,
                withheld,
                "EXTERNAL is not offered: tls.user_from finds no name in the client's certificate"
            );
        }
        let endpoints = Endpoints { peer: client.map_or(peer, canonical), local, loopback };
        self.greet_socket(stream.into(), port.only, endpoints, transport).await
    }

    /// Reads the protocol header. `only` is as in [`Port`].
    async fn greet_socket(
        &self,
        mut socket: Socket,
        only: Option<Protocol>,
        endpoints: Endpoints,
        transport: Transport,
    ) -> Greeted {
        if let Some(protocol) = only {
            return self
                .admit(&sniff::expect(&mut socket, protocol).await?, socket, endpoints, transport)
                .await;
        }
        let sniffed = sniff::sniff(&mut socket).await?;
        if sniffed.protocol().is_some_and(|protocol| !self.protocols.contains(&protocol)) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "its protocol is not in listeners.protocols",
            ));
        }
        self.admit(&sniffed, socket, endpoints, transport).await
    }

    /// Registers a client whose protocol header was read, unless the header or a limit forbids that.
    pub(super) async fn admit(
        &self,
        sniffed: &Sniffed,
        stream: Socket,
        endpoints: Endpoints,
        transport: Transport,
    ) -> Greeted {
        let peer = endpoints.peer;
        match sniffed {
            Sniffed::Amqp091
            | Sniffed::Amqp010
            | Sniffed::Amqp10 { .. }
            | Sniffed::Mqtt(_)
            | Sniffed::Stomp(_) => {}
            Sniffed::Closed => {
                tracing::debug!(%peer, "connection closed before its protocol header");
                return Ok(None);
            }
            Sniffed::Other(sent) => {
                self.broker.counters().add(Counter::ConnectionsRefused, 1);
                if let Some(withheld) = self.may_log() {
                    let hint = sniff::hint(sent);
                    let sent = sent.escape_ascii();
                    tracing::warn!(%peer, %sent, withheld, "connection rejected: {hint}");
                }
                return Ok(None);
            }
        }
        if !self.broker.has_joined() {
            // The rest of the handshake needs time, too: it tells the client why it is refused.
            let _ = tokio::time::timeout(
                fairlead_engine::cluster::REQUEST_TIMEOUT / 2,
                Box::pin(self.broker.joined()),
            )
            .await;
        }
        let now = self.broker.clock().now();
        let engine: Connection = match self.broker.connect_over(endpoints, transport.clone(), now) {
            Ok(engine) => engine,
            Err(refusal) => {
                if let Some(withheld) = self.may_log() {
                    tracing::warn!(%peer, withheld, "connection rejected: {}", explain(&refusal));
                }
                let Some(engine) = self.broker.connect_to_refuse(endpoints, transport.clone(), refusal)
                else {
                    return Ok(None);
                };
                engine
            }
        };
        let name = engine.entry().name();
        tracing::debug!(connection = name, "connection accepted");
        let config = self.amqp_0_9_1.load();
        if !transport.takes_secrets(config.allow_plain) && sniffed.protocol() == Some(Protocol::Amqp) {
            self.log_mechanisms(&name, sniffed, &config.mechanisms);
        }
        Ok(Some((self.task(sniffed, (&transport, endpoints.peer), stream, engine)?, name)))
    }

    /// Creates the adapter for the client's protocol, and the task that drives it.
    fn task(
        &self,
        sniffed: &Sniffed,
        (transport, address): (&Transport, SocketAddr),
        stream: Socket,
        engine: Connection,
    ) -> io::Result<Task> {
        // This fills the cell from which the adapters send the identity. A node knows it only after it has joined.
        drop(self.bridges.identity());
        let (connection, now, &Transport { loopback, encrypted, .. }) =
            (engine.id(), self.broker.clock().now(), transport);
        let names = || Names::new(self.name_key, connection);
        Ok(if let Sniffed::Amqp10 { uses_sasl } = *sniffed {
            self.drive(
                self.adapter_1_0(transport, uses_sasl, &stream, &engine)?,
                SharedSessions,
                (&[], stream),
                engine,
            )
        } else if let Sniffed::Mqtt(read) = sniffed {
            let peer = fairlead_mqtt::Peer { connection, transport: transport.clone(), names: names() };
            self.drive(
                fairlead_mqtt::Connection::new(self.mqtt.load_full(), peer, self.mqtt_commands.clone(), now),
                SharedSessions,
                (read, stream),
                engine,
            )
        } else if let Sniffed::Stomp(read) = sniffed {
            let peer = fairlead_stomp::Peer { connection, transport: transport.clone(), names: names() };
            self.drive(
                fairlead_stomp::Connection::new(self.stomp.load_full(), peer, now),
                SharedSessions,
                (read, stream),
                engine,
            )
        } else if *sniffed == Sniffed::Amqp010 {
            let peer = of_0_10::Peer { connection, loopback, encrypted, nonce: nonce()? };
            let mut config = self.amqp_0_10.load_full();
            if self.qpid_peers.load().iter().any(|network| network.contains(&address.ip())) {
                Arc::make_mut(&mut config).is_qpid_peer = true;
            }
            let adapter = of_0_10::Connection::over(transport, config, self.readers, peer, now);
            self.drive(adapter, ResumableSessions::new(Arc::clone(&self.sessions)), (&[], stream), engine)
        } else {
            let peer = Peer { connection, loopback, encrypted };
            let adapter =
                of_0_9_1::Connection::over(transport, self.amqp_0_9_1.load_full(), peer, now, self.name_key);
            self.drive(adapter, SharedSessions, (&[], stream), engine)
        })
    }

    fn adapter_1_0(
        &self,
        transport: &Transport,
        uses_sasl: bool,
        socket: &Socket,
        engine: &Connection,
    ) -> io::Result<of_1_0::Connection> {
        let mut names = Names::new(self.name_key, engine.id());
        let peer = of_1_0::Peer {
            connection: engine.id(),
            transport: transport.clone(),
            uses_sasl,
            is_websocket: socket.is_websocket(),
            needs_plain: self.broker.needs_plain_logins(),
            nonce: nonce()?,
            next_token: Box::new(move || names.next("")),
        };
        Ok(of_1_0::Connection::new(self.amqp_1_0.load_full(), peer, self.broker.clock().now()))
    }

    fn drive<A: Adapter>(
        &self,
        adapter: A,
        sessions: impl Sessions<A>,
        (read, stream): (&[u8], Socket),
        engine: Connection,
    ) -> Task {
        let pre_authentication_bytes = self.amqp_0_9_1.load().initial_frame_max as usize;
        let settings = PumpSettings { pre_authentication_bytes, busy_poll: self.busy_poll };
        let driver = Driver::new(adapter, sessions, &self.broker, &engine);
        // Without the box, the future would have space for each place that the pump was moved through.
        let mut pump = Box::new(Pump::new(stream, Arc::clone(&self.broker), driver, engine, settings));
        pump.preload(read);
        Box::pin(async move { pump.run().await })
    }
}

/// A random number for logins that prove a password without sending it.
fn nonce() -> io::Result<u128> {
    let mut nonce = [0; 16];
    getrandom::fill(&mut nonce).map_err(io::Error::other)?;
    Ok(u128::from_ne_bytes(nonce))
}

/// Turns a mapped IPv6 address back into the IPv4 address that it stands for. Listeners for both see IPv4
/// clients with mapped addresses.
pub(super) fn canonical(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        IpAddr::V4(v4) => (v4, address.port()).into(),
        // The address is left as it is, so that it keeps its scope.
        IpAddr::V6(_) => address,
    }
}

/// Logs how a connection ended.
fn log_end(connection: &str, end: io::Result<End>, authenticated: bool, withheld: Option<u64>) {
    match end {
        Ok(End::ByClient) => tracing::info!(connection, withheld, "connection closed by its client"),
        Ok(End::ByBroker(reason)) => {
            tracing::info!(connection, reason, withheld, "connection closed by the broker");
        }
        Ok(End::Lost) if authenticated => {
            tracing::info!(connection, "connection lost: its client closed the socket");
        }
        Ok(End::Lost) => {
            tracing::info!(
                connection,
                withheld,
                "connection lost: its client closed the socket before it logged in"
            );
        }
        Ok(End::TooManyBytes) => {
            let key = "limits.pre_authentication_bytes";
            tracing::warn!(
                target: "audit",
                audit = "refusal",
                connection,
                key,
                withheld,
                "connection closed by the broker: the client sent too many bytes before logging in"
            );
        }
        Err(error) => tracing::info!(connection, %error, withheld, "connection lost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv4_address_is_shown_as_one() {
        for (given, expect) in [
            ("[::ffff:127.0.0.1]:5672", "127.0.0.1:5672"),
            ("[::ffff:10.1.2.3]:1", "10.1.2.3:1"),
            ("[::1]:5672", "[::1]:5672"),
            ("192.0.2.1:5672", "192.0.2.1:5672"),
        ] {
            assert_eq!(canonical(given.parse().unwrap()).to_string(), expect);
        }
    }
}
