//! The opening of a connection: header, start, tune, open. Spec: AMQP 0-10, class `connection`.

use super::wire::Wire;
use super::{Address, Connection, Credentials, Error, Options};
use crate::Tls;
use fairlead_amqp_0_10::codec::{Array, Map, Value as Field, protocol_header::PROTOCOL_HEADER};
use fairlead_amqp_0_10::spec::Control;
use fairlead_amqp_0_10::spec::connection::{Open, SecureOk, StartOk, TuneOk};
use fairlead_amqp_0_10::translate::{map_content, to_map};
use fairlead_kernel::Value;
use fairlead_tls::Stream;

/// Spec: constant MIN-MAX-FRAME-SIZE.
const FRAME_MAX_LEAST: u16 = 4096;

/// Logs in over a fresh socket and leaves `connection` open. Returns the agreed heartbeat interval.
pub async fn run(
    connection: &mut Connection,
    address: &Address,
    options: &Options,
    external: bool,
) -> Result<u16, Error> {
    let (mechanism, response) = match &address.credentials {
        Some(Credentials { user, password }) => ("PLAIN", &*format!("\0{user}\0{password}")),
        None if external || address.tls.as_ref().is_some_and(Tls::has_certificate) => ("EXTERNAL", ""),
        None => ("ANONYMOUS", "anonymous"),
    };
    start(connection, options, (mechanism, response)).await?;
    open(connection, options).await
}

/// A login with a SASL mechanism whose challenges the caller answers.
#[derive(Debug)]
pub struct Handshake(Connection);

impl Handshake {
    /// Starts to log in with a mechanism and its initial response.
    pub async fn start(stream: Stream, options: &Options, sasl: (&'static str, &str)) -> Result<Self, Error> {
        let mut connection = Connection::over(Wire::over(stream));
        start(&mut connection, options, sasl).await?;
        Ok(Handshake(connection))
    }

    /// Waits for a challenge, and sends the response that `respond` computes from it.
    pub async fn answer(
        &mut self,
        respond: impl FnOnce(String) -> Result<String, Error>,
    ) -> Result<(), Error> {
        let challenge = self.0.handshake_control("connection.secure", |control| {
            let Control::ConnectionSecure(secure) = control else { return None };
            Some(Ok(String::from_utf8_lossy(secure.challenge.unwrap_or_default()).into_owned()))
        });
        let response = respond(challenge.await?)?;
        self.0.put_control(0, &SecureOk { response: Some(response.as_bytes()) });
        self.0.flush().await
    }

    /// Opens the virtual host after the last challenge.
    pub async fn open(mut self, options: &Options) -> Result<Connection, Error> {
        open(&mut self.0, options).await.map(|_| self.0)
    }
}

async fn start(
    connection: &mut Connection,
    options: &Options,
    (mechanism, response): (&'static str, &str),
) -> Result<(), Error> {
    connection.wire.write(&PROTOCOL_HEADER).await?;
    await_header(connection).await?;
    await_start(connection, mechanism).await?;
    let properties = map_content(&client_properties(options));
    connection.put_control(
        0,
        &StartOk {
            client_properties: Some(Map::from_content(&properties)),
            mechanism: Some(mechanism),
            response: Some(response.as_bytes()),
            locale: Some("en_US"),
        },
    );
    connection.flush().await
}

async fn open(connection: &mut Connection, options: &Options) -> Result<u16, Error> {
    let tuned = await_tune(connection, options).await?;
    connection.put_control(0, &tuned);
    connection.put_control(0, &Open { virtual_host: options.virtual_host.as_deref(), ..Open::default() });
    connection.flush().await?;
    connection
        .handshake_control("connection.open-ok", |control| match control {
            Control::ConnectionOpenOk(_) => Some(Ok(tuned.heartbeat.unwrap_or(0))),
            _ => None,
        })
        .await
}

/// A broker that speaks 0-10 begins with our header; another one with the header that it speaks.
async fn await_header(connection: &mut Connection) -> Result<(), Error> {
    loop {
        match connection.wire.socket.take(|bytes| Ok::<_, Error>(bytes.first_chunk().map(|it| (*it, 8))))? {
            Some(PROTOCOL_HEADER) => return Ok(()),
            Some(header) => return Err(Error::ProtocolRefused(header)),
            None => connection.wire.read().await?,
        }
    }
}

/// Waits for connection.start, which must offer the mechanism, and stores the server properties.
async fn await_start(connection: &mut Connection, wanted: &'static str) -> Result<(), Error> {
    let (server, offered) = connection
        .handshake_control("connection.start", |control| match control {
            Control::ConnectionStart(start) => Some(
                to_map(start.server_properties.unwrap_or_default())
                    .map(|server| (server, texts(start.mechanisms.unwrap_or_default())))
                    .map_err(Error::Decode),
            ),
            _ => None,
        })
        .await?;
    connection.server = server;
    if offered.iter().any(|offer| offer == wanted) {
        return Ok(());
    }
    let has_no_user = matches!(wanted, "EXTERNAL" | "ANONYMOUS");
    let hint = if has_no_user { "; give user and password: user/password@host" } else { "" };
    Err(Error::NoMechanism { wanted, offered: offered.join(" "), hint })
}

fn texts(array: Array<'_>) -> Vec<String> {
    array
        .values()
        .map_while(Result::ok)
        .filter_map(|value| match value {
            Field::Text(text) => Some(text.to_owned()),
            _ => None,
        })
        .collect()
}

/// Our answer to connection.tune: the broker's channels, the smaller frame, our heartbeat within its range.
async fn await_tune(connection: &mut Connection, options: &Options) -> Result<TuneOk, Error> {
    let tune = connection
        .handshake_control("connection.tune", |control| match control {
            Control::ConnectionTune(tune) => Some(Ok(*tune)),
            _ => None,
        })
        .await?;
    let offered = tune.max_frame_size.filter(|size| *size >= FRAME_MAX_LEAST).unwrap_or(u16::MAX);
    let frame_max = options.frame_max.max(FRAME_MAX_LEAST).min(offered);
    connection.wire.frame_max = frame_max;
    connection.channel_max = tune.channel_max.unwrap_or(u16::MAX);
    let heartbeat = options.heartbeat.min(tune.heartbeat_max.unwrap_or(u16::MAX));
    Ok(TuneOk {
        channel_max: Some(connection.channel_max),
        max_frame_size: Some(frame_max),
        heartbeat: Some(heartbeat),
    })
}

fn client_properties(options: &Options) -> Vec<(String, Value)> {
    let text = |text: &str| Value::Text(text.to_owned());
    let mut properties = vec![
        ("product".to_owned(), text("fairlead-client")),
        ("version".to_owned(), text(env!("CARGO_PKG_VERSION"))),
        ("platform".to_owned(), text(std::env::consts::OS)),
        ("qpid.client_process".to_owned(), text(&options.process)),
        ("qpid.client_pid".to_owned(), Value::Int64(std::process::id().into())),
        ("qpid.client_ppid".to_owned(), Value::Int64(std::os::unix::process::parent_id().into())),
    ];
    properties.extend(options.properties.iter().cloned());
    properties
}
