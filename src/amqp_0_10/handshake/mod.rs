//! The handshake, from the protocol header to connection.open-ok. Each phase is a struct that is consumed to
//! make the next one.
//!
//! ```text
//! AwaitStartOk --start-ok--> AwaitLoginResult --Authenticated--> AwaitTuneOk --tune-ok--> AwaitOpen
//!     (AwaitLoginResult --Challenge--> AwaitSecureOk --secure-ok--> AwaitLoginResult, for logins of several steps)
//!     --open--> AwaitVirtualHost --Done--> Opened
//! ```
//!
//! The connection itself sends start, tune and open-ok when it moves to the next phase. Spec: AMQP 0-10,
//! class `connection`.

use crate::codec::{map_of, put_text_entry, put_texts_entry};
use crate::connection::{ConnectionConfig, Peer, SaslMechanism};
use crate::error::ProtocolError;
use crate::spec::connection::{CloseCode, Open, SecureOk, StartOk, TuneOk};
use crate::translate::to_properties;
use fairlead_kernel::session::{Mechanism, Properties, Request, ScramHash, Transport};

/// The smallest frame size that a client may ask for, in bytes. The specification's MIN-MAX-FRAME-SIZE is
/// 4096, but qpidd accepts less and its clients ask for less. Even shorter frames would consist mostly of
/// their headers.
const FRAME_MAX_LEAST: u16 = 256;

/// Features that clients of Apache Qpid ask for by name. With this one, JMS leaves selectors to the broker.
const FEATURES: [&str; 1] = ["qpid.jms-selector"];

/// Phase: connection.start was sent.
#[derive(Debug)]
pub(crate) struct AwaitStartOk {
    /// The mechanisms that this peer may use, best first.
    pub(crate) offered: Vec<SaslMechanism>,
}

/// Phase: the engine is checking the login.
#[derive(Debug)]
pub(crate) struct AwaitLoginResult {
    client: Properties,
}

/// Phase: connection.secure was sent.
#[derive(Debug)]
pub(crate) struct AwaitSecureOk {
    client: Properties,
    /// The mechanism that starts with the client's answer. `None` if the answer continues a login.
    begins: Option<SaslMechanism>,
}

/// The result of connection.start-ok.
#[derive(Debug)]
pub(crate) enum Login {
    /// The engine checks the login.
    Asked(AwaitLoginResult, Request),
    /// The client has not sent the first response of its mechanism, so it gets an empty challenge. RFC 4422,
    /// clause 5.1.
    Silent(AwaitSecureOk),
}

/// Phase: connection.tune was sent.
#[derive(Debug)]
pub(crate) struct AwaitTuneOk {
    client: Properties,
    user: Box<str>,
}

/// Phase: both sides have agreed on the limits.
#[derive(Debug)]
pub(crate) struct AwaitOpen {
    client: Properties,
    user: Box<str>,
    tuned: Tuned,
}

/// Phase: the engine was asked for the virtual host.
#[derive(Debug)]
pub(crate) struct AwaitVirtualHost {
    opened: Opened,
}

/// The limits that both sides have agreed on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tuned {
    pub(crate) channel_max: u16,
    pub(crate) frame_max: u16,
    /// The heartbeat interval in seconds; 0 is off.
    pub(crate) heartbeat: u16,
}

/// The results of the handshake.
#[derive(Clone, Debug)]
pub(crate) struct Opened {
    pub(crate) client: Properties,
    pub(crate) user: Box<str>,
    pub(crate) virtual_host: Box<str>,
    pub(crate) tuned: Tuned,
}

/// The server properties of connection.start, as the content of a map.
///
/// qpidd's `qpid.federation_tag` is sent only to configured qpidd peers. JMS uses it to recognise two sessions of one broker,
/// and then starts and ends their branches together. Transaction managers do that too, and the second time is
/// an error. Without the tag, every session has a branch of its own.
pub(crate) fn server_properties(config: &ConnectionConfig) -> Vec<u8> {
    let names = [fairlead_kernel::hops::IDENTITY_PROPERTY, "qpid.federation_tag"];
    let names = &names[..if config.is_qpid_peer { 2 } else { 1 }];
    let identities: Vec<_> = names.iter().filter_map(|name| Some((name, config.identity.get()?))).collect();
    map_of(config.product.len() + identities.len() + 1, |out| {
        for (name, identity) in &identities {
            put_text_entry(out, name, identity);
        }
        for (name, text) in &config.product {
            put_text_entry(out, name, text);
        }
        put_texts_entry(out, "qpid.features", &FEATURES);
    })
}

impl AwaitStartOk {
    pub(crate) fn new(config: &ConnectionConfig, transport: &Transport) -> AwaitStartOk {
        let offered = config.mechanisms.iter().copied().filter(|mechanism| match mechanism {
            SaslMechanism::External => transport.certificate_user.is_some(),
            other => !other.is_clear_text() || transport.takes_secrets(config.allow_plain),
        });
        AwaitStartOk { offered: offered.collect() }
    }

    /// Reads the client's login.
    pub(crate) fn start_ok(self, control: &StartOk<'_>, peer: Peer) -> Result<Login, ProtocolError> {
        let name = control.mechanism.unwrap_or_default();
        let Some(mechanism) = self.offered.into_iter().find(|offer| offer.name() == name) else {
            return Err(refused(format!("unknown authentication mechanism '{name}'")));
        };
        let client = to_properties(control.client_properties.unwrap_or_default());
        let response = control.response.unwrap_or_default();
        if response.is_empty() && !matches!(mechanism, SaslMechanism::Anonymous | SaslMechanism::External) {
            return Ok(Login::Silent(AwaitSecureOk { client, begins: Some(mechanism) }));
        }
        Ok(Login::Asked(AwaitLoginResult { client }, credentials(mechanism, response, peer)?))
    }
}

fn refused(text: impl Into<String>) -> ProtocolError {
    ProtocolError::connection(CloseCode::CONNECTION_FORCED, text)
}

/// The login request for the client's response. The response contains a password, so an error describes only
/// its form.
fn credentials(mechanism: SaslMechanism, response: &[u8], peer: Peer) -> Result<Request, ProtocolError> {
    let scram = |hash| Ok(Request::BeginScram { hash, nonce: peer.nonce, response: response.to_vec() });
    match mechanism {
        SaslMechanism::ScramSha1 => scram(ScramHash::Sha1),
        SaslMechanism::ScramSha256 => scram(ScramHash::Sha256),
        SaslMechanism::ScramSha512 => scram(ScramHash::Sha512),
        SaslMechanism::External => Ok(Request::Authenticate {
            mechanism: Mechanism::External,
            user: String::new(),
            secret: Vec::new(),
        }),
        SaslMechanism::Anonymous => Ok(Request::Authenticate {
            mechanism: Mechanism::Anonymous,
            user: "anonymous".to_owned(),
            secret: Vec::new(),
        }),
        SaslMechanism::Plain => {
            let (user, secret) =
                plain(response).ok_or_else(|| refused("invalid response for mechanism PLAIN"))?;
            let (user, secret) = (user.to_owned(), secret.to_vec());
            Ok(Request::Authenticate { mechanism: Mechanism::Plain, user, secret })
        }
    }
}

/// Reads `[authorization identity] NUL user NUL password`. RFC 4616, clause 2.
fn plain(response: &[u8]) -> Option<(&str, &[u8])> {
    let mut parts = response.split(|&byte| byte == 0);
    let (_identity, user, secret, None) = (parts.next()?, parts.next()?, parts.next()?, parts.next()) else {
        return None;
    };
    Some((std::str::from_utf8(user).ok()?, secret))
}

impl AwaitLoginResult {
    /// Moves on after a successful login.
    pub(crate) fn authenticated(self, user: String) -> AwaitTuneOk {
        AwaitTuneOk { client: self.client, user: user.into() }
    }

    /// Waits for the client's answer to a challenge.
    pub(crate) fn challenged(self) -> AwaitSecureOk {
        AwaitSecureOk { client: self.client, begins: None }
    }
}

impl AwaitSecureOk {
    /// Reads the client's answer to a challenge.
    pub(crate) fn secure_ok(
        self,
        control: &SecureOk<'_>,
        peer: Peer,
    ) -> Result<(AwaitLoginResult, Request), ProtocolError> {
        let response = control.response.unwrap_or_default();
        let request = match self.begins {
            Some(mechanism) => credentials(mechanism, response, peer)?,
            None => Request::ContinueScram { response: response.to_vec() },
        };
        Ok((AwaitLoginResult { client: self.client }, request))
    }
}

impl AwaitTuneOk {
    /// Reads the limits that the client chooses. If it leaves one out, ours applies.
    pub(crate) fn tune_ok(
        self,
        control: &TuneOk,
        config: &ConnectionConfig,
    ) -> Result<AwaitOpen, ProtocolError> {
        let channel_max = control.channel_max.unwrap_or(config.channel_max).min(config.channel_max);
        let frame_max = control.max_frame_size.filter(|size| *size != 0).unwrap_or(config.frame_max);
        if frame_max < FRAME_MAX_LEAST {
            return Err(ProtocolError::connection(
                CloseCode::FRAMING_ERROR,
                format!("max-frame-size {frame_max} is below the minimum of {FRAME_MAX_LEAST}"),
            ));
        }
        let frame_max = frame_max.min(config.frame_max);
        let heartbeat = control.heartbeat.unwrap_or(0);
        Ok(AwaitOpen {
            client: self.client,
            user: self.user,
            tuned: Tuned { channel_max, frame_max, heartbeat },
        })
    }
}

impl AwaitOpen {
    /// Reads the name of the virtual host, if the client gives one.
    pub(crate) fn open(self, control: &Open<'_>) -> (AwaitVirtualHost, Request) {
        let name = control.virtual_host.filter(|name| !name.is_empty()).unwrap_or("/");
        let opened =
            Opened { client: self.client, user: self.user, virtual_host: name.into(), tuned: self.tuned };
        (AwaitVirtualHost { opened }, Request::OpenVirtualHost { name: name.to_owned() })
    }

    pub(crate) fn tuned(&self) -> Tuned {
        self.tuned
    }
}

impl AwaitVirtualHost {
    /// Asks for the default virtual host, because the named one does not exist. Clients of 0-10 use any name,
    /// since brokers of 0-10 had only one virtual host. `None` if the default one was asked for already.
    pub(crate) fn or_default(&mut self) -> Option<Request> {
        if &*self.opened.virtual_host == "/" {
            return None;
        }
        self.opened.virtual_host = "/".into();
        Some(Request::OpenVirtualHost { name: "/".to_owned() })
    }

    /// Moves on after the engine has opened the virtual host.
    pub(crate) fn entered(self) -> Opened {
        self.opened
    }
}
