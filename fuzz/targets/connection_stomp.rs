//! Runs STOMP connections as `sockets` describes. All output must be valid frames, from CONNECTED to ERROR.

use crate::sockets::{self, Client};
use fairlead_adapter::CommonSettings;
use fairlead_amqp_0_9_1::translate::names::Names;
use fairlead_kernel::session::Transport;
use fairlead_kernel::{ConnectionId, Time};
use fairlead_stomp::{Connection, Peer, Settings, frame_length};
use std::sync::Arc;
use std::time::Duration;

#[derive(Default)]
struct Browser {
    is_connected: bool,
    is_closed: bool,
    /// The `message-id` of the last MESSAGE.
    last_id: Vec<u8>,
}

impl Client for Browser {
    type Adapter = Connection;
    type Service = ();

    fn adapter(
        (): &(),
        common: CommonSettings,
        connection: ConnectionId,
        names: Names,
        now: Time,
    ) -> Connection {
        let settings = Settings {
            common,
            server: "Fairlead".to_owned(),
            max_subscriptions: 4,
            max_transactions: 2,
            max_unsettled: 8,
            acknowledgement_timeout: Duration::from_secs(1800),
        };
        Connection::new(
            Arc::new(settings),
            Peer { connection, transport: Transport::plain(true), names },
            now,
        )
    }

    /// Replaces each `$` by the id of the last message, and appends the NUL byte.
    fn frame(&self, data: &[u8]) -> Vec<u8> {
        let mut frame = data.split(|byte| *byte == b'$').collect::<Vec<_>>().join(&self.last_id[..]);
        frame.push(0);
        frame
    }

    fn receive(&mut self, output: &[u8]) -> usize {
        let frame = &output[..frame_length(output).expect("a whole frame")];
        assert!(!self.is_closed, "nothing follows ERROR");
        let mut lines = frame.split(|byte| *byte == b'\n').take_while(|line| !line.is_empty());
        let Some(command) = lines.next() else { return frame.len() };
        assert_eq!(frame.last(), Some(&0), "a frame ends with NUL");
        match command {
            b"CONNECTED" => assert!(!std::mem::replace(&mut self.is_connected, true), "CONNECTED comes once"),
            b"MESSAGE" | b"RECEIPT" => assert!(self.is_connected, "CONNECTED comes first"),
            b"ERROR" => self.is_closed = true,
            _ => panic!("a server does not send {}", command.escape_ascii()),
        }
        for header in lines {
            assert!(header.contains(&b':'), "{} is a header", header.escape_ascii());
            if let Some(id) = header.strip_prefix(b"message-id:") {
                self.last_id = id.to_vec();
            }
        }
        frame.len()
    }
}

pub fn run(data: &[u8]) {
    sockets::run::<Browser>(data);
}
