//! Opens the connections of a bridge, within what its owner may reach.

use super::allowed_hosts::must_be_listed;
use super::amqp_0_9_1::Amqp091;
use super::amqp_0_10::Amqp010;
use super::amqp_1_0::{self, Amqp100};
use super::socket::RemoteEnd;
use super::{LocalEnd, LocalUser};
use crate::pump::Job;
use crate::pump::end::{Connecting, Connector, End, Failure, Peer, Product, Role};
use crate::remote::{Endpoint, MASK, Material, Remote, Tls};
use crate::route::{Place, Target};
use crate::service::{Settings, SharedSettings};
use fairlead_amqp_1_0::bridging::CAPABILITY;
use fairlead_client::{self as client, LoggedIn, Login, amqp_0_10 as client_0_10, amqp_1_0 as client_1_0};
use fairlead_engine::Broker;
use fairlead_engine::access::Owner;
use fairlead_kernel::{Origin, hops};
use fairlead_tls::{PemFile, Stream};
use std::io::Read;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};

/// The shortest and the longest time for connecting and logging in. In between, it is two heartbeat intervals.
const LOGIN_TIMEOUTS: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(30));
/// The largest frame that a bridge agrees on, in bytes. Properties must fit into one frame.
const FRAME_MAX: u32 = 1 << 20;
const MAX_PASSWORD_BYTES: u64 = 64 << 10;

/// What the owner of a bridge may do at the moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Grant {
    /// The owner's name. It is empty for a bridge from a file.
    pub(crate) user: Arc<str>,
    /// The owner whose rights local ends have.
    pub(crate) owner: Owner,
    /// Whether the owner's permissions apply to local ends.
    pub(crate) is_restricted: bool,
    /// Whether an empty `bridges.allowed_hosts` allows every host.
    pub(crate) may_reach_any_host: bool,
    /// Whether files outside `bridges.files` may be read.
    pub(crate) may_read_any_file: bool,
}

impl Grant {
    fn is_unlimited(&self, settings: &Settings) -> bool {
        self.may_reach_any_host && settings.allowed_hosts.is_empty()
    }

    fn for_remote(&self, remote: &Remote) -> Grant {
        let may_reach_any_host = self.may_reach_any_host || remote.is_configured;
        Grant {
            may_reach_any_host,
            may_read_any_file: self.may_read_any_file || remote.is_configured,
            ..self.clone()
        }
    }

    /// Refuses a remote with an address or a file that a connect would refuse. This resolves no names.
    pub(crate) fn check(&self, remote: &Remote, settings: &Settings) -> Result<(), String> {
        let grant = self.for_remote(remote);
        remote.endpoints.iter().try_for_each(|endpoint| grant.check_endpoint(endpoint, settings))
    }

    fn check_endpoint(&self, endpoint: &Endpoint, settings: &Settings) -> Result<(), String> {
        let Endpoint { host, port, .. } = endpoint;
        let ip = host.parse().ok().or((host == "localhost").then_some(IpAddr::from([127, 0, 0, 1])));
        let is_allowed = (self.is_unlimited(settings) && !ip.is_some_and(must_be_listed))
            || ip.is_some_and(|ip| is_own_listener(SocketAddr::new(ip, *port), settings))
            || settings.allowed_hosts.iter().any(|entry| entry.may_allow(host, *port));
        if !is_allowed {
            return Err(format!("{endpoint} is not in bridges.allowed_hosts"));
        }
        endpoint.files().try_for_each(|path| self.path_of(path, settings).map(drop))
    }

    /// The path to read. The error is the same whether or not a file outside the directory exists.
    fn path_of(&self, path: &Path, settings: &Settings) -> Result<PathBuf, String> {
        if self.may_read_any_file {
            return Ok(path.to_owned());
        }
        let directory = settings.files.as_deref().and_then(|directory| directory.canonicalize().ok());
        let found =
            directory.and_then(|it| it.join(path).canonicalize().ok().filter(|path| path.starts_with(it)));
        found.ok_or_else(|| {
            format!("{:?} is not a file in the directory bridges.files", path.display().to_string())
        })
    }
}

/// Whether a connection to this address would reach this broker.
fn is_own_listener(address: SocketAddr, settings: &Settings) -> bool {
    let ip = address.ip().to_canonical();
    // Only an address of this machine can be bound. Nothing is sent.
    let is_here = || ip.is_loopback() || UdpSocket::bind((ip, 0)).is_ok();
    let mut on_port = settings.listeners.iter().filter(|own| own.port() == address.port());
    on_port.any(|own| own.ip() == ip || ip.is_unspecified() || (own.ip().is_unspecified() && is_here()))
}

/// The connector of one bridge.
#[derive(Clone)]
pub(crate) struct Dialer {
    pub(crate) broker: Arc<Broker>,
    pub(crate) job: Arc<Job>,
    pub(crate) grant: Grant,
    pub(crate) settings: SharedSettings,
}

impl Connector for Dialer {
    fn connect(&self, place: &Place, role: Role, attempt: usize) -> Connecting {
        let (dialer, place) = (self.clone(), place.clone());
        Box::pin(async move {
            let remote = match &place {
                Place::Local(vhost) => return dialer.local(vhost, role),
                Place::Remote(remote) => remote,
            };
            let dialer = Dialer { grant: dialer.grant.for_remote(remote), ..dialer };
            let endpoint = &remote.endpoints[attempt % remote.endpoints.len()];
            let timeout = Duration::from_secs(2 * u64::from(endpoint.heartbeat))
                .clamp(LOGIN_TIMEOUTS.0, LOGIN_TIMEOUTS.1);
            let opened = tokio::time::timeout(timeout, dialer.remote(endpoint, remote.protocol, role)).await;
            let opened = opened.unwrap_or_else(|_| Err(format!("no answer within {} s", timeout.as_secs())));
            opened.map_err(|text| Failure::other(format!("{endpoint}: {text}")))
        })
    }
}

impl Dialer {
    fn local(&self, vhost: &str, role: Role) -> Result<Box<dyn End>, Failure> {
        let user = LocalUser { name: Arc::clone(&self.grant.user), subject: self.grant.owner.subject() };
        let max_size = if role == Role::Parking { u64::MAX } else { self.settings.load().message_size };
        Ok(Box::new(LocalEnd::open(&self.broker, &self.job.identity, vhost, &user, max_size)?))
    }

    async fn remote(
        &self,
        endpoint: &Endpoint,
        protocol: Origin,
        role: Role,
    ) -> Result<Box<dyn End>, String> {
        let settings = self.settings.load();
        let resolved = lookup_host((&*endpoint.host, endpoint.port)).await;
        let mut addresses: Vec<_> =
            resolved.map_err(|error| format!("cannot resolve the host: {error}"))?.collect();
        // A login over the network could use `guest`, which is meant for people on this machine.
        if addresses.iter().any(|address| is_own_listener(*address, &settings)) {
            if endpoint.refuses_self {
                return Err("the host is this broker, expected another broker".to_owned());
            }
            if amqp_1_0::is_address(&self.job, role) {
                return Err("an address is for another broker, expected a queue or an exchange".to_owned());
            }
            return self.local(&endpoint.vhost, role).map_err(|failure| failure.text);
        }
        addresses.retain(|address| {
            (self.grant.is_unlimited(&settings) && !must_be_listed(address.ip()))
                || settings.allowed_hosts.iter().any(|entry| entry.allows(&endpoint.host, *address))
        });
        if addresses.is_empty() {
            return Err("the host's address is not in bridges.allowed_hosts".to_owned());
        }
        let password = endpoint
            .password
            .as_ref()
            .map(|it| self.password(it, &settings))
            .transpose()?
            .unwrap_or_default();
        let connector = endpoint.tls.as_ref().map(|tls| self.tls_connector(tls, &settings)).transpose()?;
        let socket =
            TcpStream::connect(&addresses[..]).await.and_then(|it| it.set_nodelay(true).map(|()| it));
        let socket = socket.map_err(|error| format!("cannot connect: {error}"))?;
        let stream = match connector.zip(endpoint.tls.as_ref()) {
            Some((connector, tls)) => {
                let handshake =
                    connector.connect(tls.server_name.as_deref().unwrap_or(&endpoint.host), socket).await;
                handshake.map_err(|error| format!("the TLS handshake failed: {error}"))?
            }
            None => socket.into(),
        };
        let external =
            endpoint.user.is_none() && endpoint.tls.as_ref().is_some_and(|tls| tls.certificate.is_some());
        let login = (Login { heartbeat: endpoint.heartbeat, external }, password.clone());
        let begin = |logged_in| self.begin(logged_in, endpoint, (protocol, role), settings.arriving_size);
        let opened = match protocol {
            Origin::Amqp091 => self.log_in_0_9_1(stream, endpoint, login).await.and_then(begin),
            Origin::Amqp010 => self.log_in_0_10(stream, endpoint, login).await.and_then(begin),
            Origin::Amqp100 => {
                let opened = self.log_in_1_0(stream, endpoint, role, login).await;
                opened.and_then(|opened| self.begin_1_0(opened, endpoint, role, settings.arriving_size))
            }
        };
        // A broker may quote the login in its refusal. A short password would also mask ordinary words.
        opened.map_err(|text| if password.len() < 8 { text } else { text.replace(&password, MASK) })
    }

    fn begin(
        &self,
        login: LoggedIn,
        endpoint: &Endpoint,
        (protocol, role): (Origin, Role),
        max_size: u64,
    ) -> Result<Box<dyn End>, String> {
        let peer = peer_of(&login, endpoint, protocol);
        if protocol != Origin::Amqp010 {
            let session = Amqp091::begin(login.frame_max, max_size);
            return Ok(Box::new(RemoteEnd::new(login, peer, session, &self.broker)));
        }
        let target_queue = match &self.job.route.target {
            Target::Queue(queue) if role == Role::Target => Some(queue.name.clone()),
            _ => None,
        };
        let name = client_0_10::random_uuid().map_err(|error| error.to_string())?;
        let session =
            Amqp010::begin(&name, login.frame_max.try_into().unwrap_or(u16::MAX), max_size, target_queue);
        Ok(Box::new(RemoteEnd::new(login, peer, session, &self.broker)))
    }

    fn begin_1_0(
        &self,
        opened: client_1_0::Opened,
        endpoint: &Endpoint,
        role: Role,
        max_size: u64,
    ) -> Result<Box<dyn End>, String> {
        let client_1_0::Opened { login, idle_timeout, capabilities } = opened;
        let has_origin_ids = capabilities.iter().any(|offered| offered == CAPABILITY);
        let peer = Peer { has_origin_ids, ..peer_of(&login, endpoint, Origin::Amqp100) };
        // Another broker could create a queue with the name of the management node. A broker without properties is
        // usually about to refuse the connection, and its own reason is more useful.
        let has_management =
            has_origin_ids || peer.product == Product::RabbitMq || peer.product == Product::Fairlead;
        if !has_management && !login.server.is_empty() && !amqp_1_0::is_address(&self.job, role) {
            return Err(
                "the broker is neither Fairlead nor RabbitMQ, expected an address as the bridge's end"
                    .to_owned(),
            );
        }
        let session = Amqp100::begin(&self.job, role, &peer, login.frame_max, max_size);
        Ok(Box::new(RemoteEnd::new(login, peer, session, &self.broker).with_peer_timeout(idle_timeout)))
    }

    fn password(&self, material: &Material, settings: &Settings) -> Result<String, String> {
        let path = match material {
            Material::Text(secret) => return Ok(secret.0.clone()),
            Material::File(path) => self.grant.path_of(path, settings)?,
        };
        let mut text = String::new();
        let read = std::fs::File::open(&path)
            .and_then(|file| file.take(MAX_PASSWORD_BYTES).read_to_string(&mut text));
        read.map_err(|error| format!("cannot read the password from {}: {error}", path.display()))?;
        Ok(text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned())
    }

    fn tls_connector(&self, tls: &Tls, settings: &Settings) -> Result<fairlead_tls::Connector, String> {
        let load = |material: &Material, field: &str| match material {
            Material::Text(text) => Ok(PemFile::from_text(Path::new(field), &text.0)),
            Material::File(path) => {
                PemFile::read(&self.grant.path_of(path, settings)?).map_err(|it| it.to_string())
            }
        };
        let authorities = tls.authorities.as_ref().map(|it| load(it, "ca_pem")).transpose()?;
        let identity = tls.certificate.as_ref().map(|certificate| {
            Ok::<_, String>((
                load(certificate, "certificate_pem")?,
                load(tls.key.as_ref().unwrap_or(certificate), "key_pem")?,
            ))
        });
        fairlead_tls::Connector::from_pem(authorities.as_ref(), identity.transpose()?.as_ref())
            .map_err(|it| it.to_string())
    }

    fn connection_name(&self) -> String {
        format!("bridge {} of {}", self.job.key.1, self.job.identity)
    }

    async fn log_in_0_9_1(
        &self,
        stream: Stream,
        endpoint: &Endpoint,
        (login, password): (Login, String),
    ) -> Result<LoggedIn, String> {
        let (user, password) =
            endpoint.user.clone().map_or_else(|| ("guest".into(), "guest".into()), |user| (user, password));
        let (host, vhost) = (endpoint.host.clone(), endpoint.vhost.clone());
        let address = client::Address { host, port: endpoint.port, user, password, vhost, tls: None };
        let options =
            client::Options { frame_max: FRAME_MAX, name: self.connection_name(), ..Default::default() };
        client::Connection::log_in(stream, &address, &options, login).await.map_err(|error| match error {
            client::Error::Closed { code, text, .. } => {
                format!("the broker refused the login: {code} {text:.400}")
            }
            client::Error::Io { .. } | client::Error::EndOfStream(_) => error.to_string(),
            client::Error::NoPlain(_) | client::Error::NoExternal(_) => format!("{:.400}", error.to_string()),
            _ => "the peer does not speak AMQP 0-9-1".to_owned(),
        })
    }

    async fn log_in_0_10(
        &self,
        stream: Stream,
        endpoint: &Endpoint,
        (login, password): (Login, String),
    ) -> Result<LoggedIn, String> {
        use client_0_10::{Address, Connection, Credentials, Error, Options};
        let credentials = endpoint.user.clone().map(|user| Credentials { user, password });
        let address = Address { host: endpoint.host.clone(), port: endpoint.port, credentials, tls: None };
        let virtual_host = Some(endpoint.vhost.clone()).filter(|vhost| vhost != "/");
        let options = Options { process: self.connection_name(), virtual_host, ..Default::default() };
        Connection::log_in(stream, &address, &options, login).await.map_err(|error| match error {
            Error::Closed { code, text } => format!("the broker refused the login: {code} {text:.400}"),
            Error::Io { .. } | Error::EndOfStream => error.to_string(),
            Error::NoMechanism { wanted, offered, .. } => {
                format!("the broker does not offer SASL {wanted}, only `{offered:.200}`")
            }
            _ => "the peer does not speak AMQP 0-10".to_owned(),
        })
    }

    async fn log_in_1_0(
        &self,
        stream: Stream,
        endpoint: &Endpoint,
        role: Role,
        (login, password): (Login, String),
    ) -> Result<client_1_0::Opened, String> {
        let (mechanism, response) = match &endpoint.user {
            Some(user) => ("PLAIN", format!("\0{user}\0{password}")),
            None => (if login.external { "EXTERNAL" } else { "ANONYMOUS" }, String::new()),
        };
        // Connections with the same container id would steal each other's links.
        let unique = client_0_10::random_uuid().map_err(|error| error.to_string())?;
        let host = endpoint.tls.as_ref().and_then(|tls| tls.server_name.as_deref()).unwrap_or(&endpoint.host);
        let options = client_1_0::Options {
            login: (mechanism, &response),
            // Fairlead would take the name of the host for a virtual host, if it had one with that name.
            host: if amqp_1_0::is_address(&self.job, role) { host } else { "vhost:/" },
            vhost: &endpoint.vhost,
            name: &format!("{:.200} ({unique:.8})", self.connection_name()),
            frame_max: amqp_1_0::FRAME_MAX,
            heartbeat: login.heartbeat,
            capabilities: &[CAPABILITY],
        };
        client_1_0::log_in(stream, &options).await.map_err(|error| match error {
            client_1_0::Error::Frame(_) | client_1_0::Error::Decode(_) => {
                "the peer does not speak AMQP 1.0".to_owned()
            }
            _ => error.to_string(),
        })
    }
}

fn peer_of(login: &LoggedIn, endpoint: &Endpoint, protocol: Origin) -> Peer {
    let names = [
        (hops::IDENTITY_PROPERTY, Product::Fairlead),
        ("cluster_name", Product::RabbitMq),
        ("qpid.federation_tag", Product::Qpid),
    ];
    let named = names.into_iter().find_map(|(property, product)| {
        let (_, value) = login.server.iter().find(|(name, _)| name == property)?;
        Some((format!("{:.255}", String::from_utf8_lossy(value.as_bytes()?)), product))
    });
    let (broker, product) =
        named.unwrap_or_else(|| (format!("{}:{}", endpoint.host, endpoint.port), Product::Unknown));
    Peer { broker, vhost: endpoint.vhost.clone(), product, protocol, has_origin_ids: false }
}
