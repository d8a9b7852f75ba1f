//! The SASL exchange and the `open` frames.

use super::Error;
use crate::LoggedIn;
use fairlead_amqp_1_0::codec::frame::{self, AMQP, AMQP_HEADER, MIN_MAX_SIZE, SASL, SASL_HEADER};
use fairlead_amqp_1_0::codec::{Encoded, Symbols, Writer};
use fairlead_amqp_1_0::spec::{Close, Open, SaslInit, SaslMechanisms, SaslOutcome, descriptor, sasl_code};
use fairlead_kernel::Value;
use fairlead_tls::Stream;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The largest frame during the handshake, in bytes.
const MAX_HANDSHAKE_FRAME: usize = 64 << 10;

/// How a connection is opened.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    /// A SASL mechanism without challenges, and its initial response. See [`Address::login`](crate::Address::login).
    pub login: (&'a str, &'a str),
    /// The name of the broker's host.
    pub host: &'a str,
    /// The virtual host. Any other than `/` is requested in RabbitMQ's form, in place of the host's name.
    pub vhost: &'a str,
    /// The container id, which is also the connection's name.
    pub name: &'a str,
    /// The largest frame in either direction, in bytes.
    pub frame_max: u32,
    /// The broker is asked to send a frame at least this often, in seconds. 0 asks for no heartbeats.
    pub heartbeat: u16,
    /// The capabilities that the client offers and desires.
    pub capabilities: &'a [&'a str],
}

impl std::fmt::Debug for Options<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options").field("name", &self.name).finish_non_exhaustive()
    }
}

/// An open connection without a session.
#[derive(Debug)]
pub struct Opened {
    /// The socket, and the broker's properties with text values. Its `frame_max` limits the frames that the client
    /// sends. Those of the broker are limited by [`Options::frame_max`].
    pub login: LoggedIn,
    /// The broker closes the connection if the client is silent for this long.
    pub idle_timeout: Option<Duration>,
    /// The capabilities that the broker offers.
    pub capabilities: Vec<String>,
}

struct Handshake {
    stream: Stream,
    unread: Vec<u8>,
}

impl Handshake {
    async fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.stream.write_all(bytes).await?;
        Ok(self.stream.flush().await?)
    }

    async fn read(&mut self) -> Result<(), Error> {
        self.unread.reserve(1024);
        if self.stream.read_buf(&mut self.unread).await? == 0 { Err(Error::EndOfStream) } else { Ok(()) }
    }

    async fn expect_header(&mut self, header: [u8; 8]) -> Result<(), Error> {
        while self.unread.len() < header.len() {
            self.read().await?;
        }
        if self.unread.drain(..header.len()).eq(header) { Ok(()) } else { Err(Error::ProtocolRefused) }
    }

    async fn next_performative(&mut self) -> Result<Vec<u8>, Error> {
        loop {
            let Some(frame) = frame::read(&self.unread, MAX_HANDSHAKE_FRAME)? else {
                self.read().await?;
                continue;
            };
            let (body, size) = (frame.body.to_vec(), frame.size);
            self.unread.drain(..size);
            match Encoded(&body).descriptor() {
                Some(descriptor::CLOSE) => return Err(Encoded(&body).decode::<Close<'_>>()?.into()),
                _ if body.is_empty() => {}
                _ => return Ok(body),
            }
        }
    }

    async fn authenticate(&mut self, options: &Options<'_>) -> Result<(), Error> {
        let (mechanism, response) = options.login;
        self.write(&SASL_HEADER).await?;
        self.expect_header(SASL_HEADER).await?;
        let body = self.next_performative().await?;
        let offered = Encoded(&body).decode::<SaslMechanisms<'_>>()?.sasl_server_mechanisms;
        if !offered.contains(mechanism) {
            return Err(Error::NoMechanism(mechanism.to_owned(), offered.to_vec().join(" ")));
        }
        let (mut out, initial_response) = (Vec::new(), Some(response.as_bytes()));
        frame::write(
            &mut out,
            SASL,
            0,
            &SaslInit { mechanism, initial_response, hostname: Some(options.host) },
        );
        self.write(&out).await?;
        match Encoded(&self.next_performative().await?).decode::<SaslOutcome<'_>>()?.code {
            sasl_code::OK => Ok(()),
            code => Err(Error::LoginRefused(code)),
        }
    }
}

fn header_and_open(options: &Options<'_>) -> Vec<u8> {
    let vhost = (options.vhost != "/").then(|| format!("vhost:{}", options.vhost));
    let properties = Writer::collect(|writer| {
        writer.map(|map| {
            for (key, text) in [("product", "fairlead-client"), ("connection_name", options.name)] {
                map.symbol(key);
                map.string(text);
            }
        });
    });
    let open = Open {
        container_id: options.name,
        hostname: Some(vhost.as_deref().unwrap_or(options.host)),
        max_frame_size: options.frame_max,
        idle_time_out: (options.heartbeat > 0).then_some(u32::from(options.heartbeat) * 1000),
        offered_capabilities: Symbols::Listed(options.capabilities),
        desired_capabilities: Symbols::Listed(options.capabilities),
        properties: Some(Encoded(&properties)),
        ..Open::default()
    };
    let mut out = AMQP_HEADER.to_vec();
    frame::write(&mut out, AMQP, 0, &open);
    out
}

/// Logs in and opens the connection. A broker that refuses the virtual host sends its `close` afterwards.
pub async fn log_in(stream: Stream, options: &Options<'_>) -> Result<Opened, Error> {
    let mut handshake = Handshake { stream, unread: Vec::new() };
    handshake.authenticate(options).await?;
    handshake.write(&header_and_open(options)).await?;
    handshake.expect_header(AMQP_HEADER).await?;
    let body = handshake.next_performative().await?;
    let open: Open<'_> = Encoded(&body).decode()?;
    let text = |encoded: Encoded<'_>| encoded.value().as_text().map(str::to_owned);
    let properties = open.properties.unwrap_or(Encoded::NULL).entries();
    let server =
        properties.filter_map(|(key, value)| Some((text(key)?, Value::Text(text(value)?)))).collect();
    let frame_max = open.max_frame_size.min(options.frame_max).max(MIN_MAX_SIZE);
    let Handshake { stream, unread } = handshake;
    Ok(Opened {
        login: LoggedIn { stream, unread, frame_max, heartbeat: options.heartbeat, server },
        idle_timeout: open
            .idle_time_out
            .filter(|time| *time > 0)
            .map(|time| Duration::from_millis(time.into())),
        capabilities: open.offered_capabilities.to_vec().into_iter().map(str::to_owned).collect(),
    })
}
