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
use crate::connection::{ConnectionConfig, Peer};
use crate::error::ProtocolError;
use crate::spec::connection::{CloseCode, Open, SecureOk, StartOk, TuneOk};
use crate::translate::to_properties;
use fairlead_kernel::Refusal;
use fairlead_kernel::session::sasl::{Profile, Sasl, SaslError, Step};
use fairlead_kernel::session::{Properties, Reply, Request, Transport};

/// The smallest frame size that a client may ask for, in bytes. The specification's MIN-MAX-FRAME-SIZE is
/// 4096, but qpidd accepts less and its clients ask for less. Even shorter frames would consist mostly of
/// their headers.
const FRAME_MAX_LEAST: u16 = 256;

/// Features that clients of Apache Qpid ask for by name. With this one, JMS leaves selectors to the broker.
const FEATURES: [&str; 1] = ["qpid.jms-selector"];

/// Phase: connection.start was sent.
#[derive(Debug)]
pub(crate) struct AwaitStartOk {
    pub(crate) sasl: Box<Sasl>,
}

/// Phase: the engine is checking the login.
#[derive(Debug)]
pub(crate) struct AwaitLoginResult {
    client: Properties,
    sasl: Box<Sasl>,
}

/// Phase: connection.secure was sent.
#[derive(Debug)]
pub(crate) struct AwaitSecureOk {
    client: Properties,
    sasl: Box<Sasl>,
}

/// The phase after a step of the SASL exchange.
#[derive(Debug)]
pub(crate) enum Login {
    /// The engine checks the login.
    Asked(AwaitLoginResult, Request),
    /// The client gets this challenge.
    Challenged(AwaitSecureOk, Vec<u8>),
    /// The client has logged in.
    Succeeded(AwaitTuneOk),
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
    pub(crate) fn new(config: &ConnectionConfig, transport: &Transport, peer: Peer) -> AwaitStartOk {
        let profile = Profile::FinalChallenge { nonce: peer.nonce };
        AwaitStartOk { sasl: Box::new(Sasl::new(profile, &config.mechanisms, transport, config.allow_plain)) }
    }

    /// Reads the client's login.
    pub(crate) fn start_ok(mut self, control: &StartOk<'_>) -> Result<Login, ProtocolError> {
        let step =
            self.sasl.start(control.mechanism.unwrap_or_default(), control.response.unwrap_or_default())?;
        Ok(Login::after(step, self.sasl, to_properties(control.client_properties.unwrap_or_default())))
    }
}

impl From<SaslError> for ProtocolError {
    fn from(error: SaslError) -> ProtocolError {
        ProtocolError::connection(CloseCode::CONNECTION_FORCED, error.to_string())
    }
}

impl Login {
    fn after(step: Step, sasl: Box<Sasl>, client: Properties) -> Login {
        match step {
            Step::Request(request) => Login::Asked(AwaitLoginResult { client, sasl }, request),
            Step::Challenge(challenge) => Login::Challenged(AwaitSecureOk { client, sasl }, challenge),
            Step::Success { user, .. } => Login::Succeeded(AwaitTuneOk { client, user: user.into() }),
        }
    }
}

impl AwaitLoginResult {
    /// Handles the engine's reply.
    pub(crate) fn resume(mut self, result: Result<Reply, Refusal>) -> Result<Login, ProtocolError> {
        Ok(Login::after(self.sasl.resume(result)?, self.sasl, self.client))
    }
}

impl AwaitSecureOk {
    /// Reads the client's answer to a challenge.
    pub(crate) fn secure_ok(mut self, control: &SecureOk<'_>) -> Result<Login, ProtocolError> {
        Ok(Login::after(self.sasl.respond(control.response.unwrap_or_default())?, self.sasl, self.client))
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
