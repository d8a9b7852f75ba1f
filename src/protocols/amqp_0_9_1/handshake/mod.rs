//! The handshake, from the protocol header to connection.open-ok. Each phase is a struct that is consumed to
//! make the next one.
//!
//! ```text
//! AwaitStartOk --start-ok--> AwaitLoginResult --Authenticated--> AwaitTuneOk --tune-ok--> AwaitOpen
//!     --open--> AwaitVirtualHost --Done--> Opened
//! ```
//!
//! The connection itself sends start, tune and open-ok when it moves to the next phase. Nothing here is
//! larger than one frame of the peer. Spec: AMQP 0-9-1, clause 2.2.4 "The Connection Class".
//!
//! - `sasl`: reads AMQPLAIN, and maps SASL errors to reply codes.
//! - `tune`: checks the limits that the client chooses.
//! - `properties`: server properties and client capabilities.

mod properties;
mod sasl;
mod tune;

pub(crate) use properties::{Capabilities, server_properties};

use crate::connection::ConnectionConfig;
use crate::error::Fault;
use crate::spec::{ReplyCode, connection};
use fairlead_kernel::session::sasl::{Profile, Sasl, SaslError, Step};
use fairlead_kernel::session::{Request, Transport};

/// Phase: connection.start was sent.
#[derive(Debug)]
pub(crate) struct AwaitStartOk {
    pub(crate) sasl: Box<Sasl>,
}

/// Phase: the engine is checking the login.
#[derive(Debug)]
pub(crate) struct AwaitLoginResult {
    client: Client,
    /// The user name that the client gave.
    pub(crate) claimed_user: Box<str>,
    mechanism: Box<str>,
}

/// Phase: connection.tune was sent.
#[derive(Debug)]
pub(crate) struct AwaitTuneOk {
    client: Client,
    user: Box<str>,
}

/// Phase: both sides have agreed on the limits.
#[derive(Debug)]
pub(crate) struct AwaitOpen {
    client: Client,
    user: Box<str>,
    tuned: Tuned,
}

/// Phase: the engine was asked for the virtual host.
#[derive(Debug)]
pub(crate) struct AwaitVirtualHost {
    opened: Opened,
}

/// What the client said about itself.
#[derive(Clone, Debug, Default)]
pub(crate) struct Client {
    /// The client's properties as encoded bytes, which were validated when start-ok was decoded.
    pub(crate) properties: Box<[u8]>,
    pub(crate) capabilities: Capabilities,
}

/// The limits that both sides have agreed on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tuned {
    pub(crate) channel_max: u16,
    pub(crate) frame_max: u32,
    /// The heartbeat interval in seconds; 0 is off.
    pub(crate) heartbeat: u16,
}

/// The results of the handshake.
#[derive(Clone, Debug)]
pub(crate) struct Opened {
    pub(crate) client: Client,
    pub(crate) user: Box<str>,
    pub(crate) virtual_host: Box<str>,
    pub(crate) tuned: Tuned,
}

impl AwaitStartOk {
    pub(crate) fn new(config: &ConnectionConfig, transport: &Transport) -> AwaitStartOk {
        let profile = Profile::WithoutChallenges { amqplain: sasl::amqplain };
        AwaitStartOk { sasl: Box::new(Sasl::new(profile, &config.mechanisms, transport, config.allow_plain)) }
    }

    /// Reads the client's login.
    pub(crate) fn start_ok(
        mut self,
        method: &connection::StartOk<'_>,
    ) -> Result<(AwaitLoginResult, Request), Fault> {
        // This protocol's profile has no challenges, so the reply to this request is the outcome.
        let Step::Request(request) = self.sasl.start(method.mechanism, method.response)? else {
            return Err(SaslError::OutOfOrder.into());
        };
        let client = Client {
            properties: method.client_properties.as_bytes().into(),
            capabilities: Capabilities::of(method.client_properties),
        };
        let claimed_user = match &request {
            Request::Authenticate { user, .. } => user.as_str().into(),
            _ => Box::default(),
        };
        Ok((AwaitLoginResult { client, claimed_user, mechanism: method.mechanism.into() }, request))
    }
}

impl AwaitLoginResult {
    /// Moves on after a successful login.
    pub(crate) fn authenticated(self, user: String) -> AwaitTuneOk {
        AwaitTuneOk { client: self.client, user: user.into() }
    }

    /// The error for a refused login, and whether the client can read it.
    pub(crate) fn refused(&self) -> (Fault, bool) {
        let text = format!(
            "Login was refused using authentication mechanism {}. For details see the broker logfile.",
            self.mechanism
        );
        (Fault::new(ReplyCode::AccessRefused, text), self.client.capabilities.authentication_failure_close)
    }
}

impl AwaitTuneOk {
    /// Reads the limits that the client chooses.
    pub(crate) fn tune_ok(
        self,
        method: &connection::TuneOk,
        config: &ConnectionConfig,
    ) -> Result<AwaitOpen, Fault> {
        let tuned = tune::negotiate(method, config)?;
        Ok(AwaitOpen { client: self.client, user: self.user, tuned })
    }
}

impl AwaitOpen {
    /// Reads the name of the virtual host.
    pub(crate) fn open(self, method: &connection::Open<'_>) -> (AwaitVirtualHost, Request) {
        let opened = Opened {
            client: self.client,
            user: self.user,
            virtual_host: method.virtual_host.into(),
            tuned: self.tuned,
        };
        (AwaitVirtualHost { opened }, Request::OpenVirtualHost { name: method.virtual_host.to_owned() })
    }

    pub(crate) fn tuned(&self) -> Tuned {
        self.tuned
    }
}

impl AwaitVirtualHost {
    /// Moves on after the engine has opened the virtual host.
    pub(crate) fn entered(self) -> Opened {
        self.opened
    }

    pub(crate) fn opened(&self) -> &Opened {
        &self.opened
    }
}
