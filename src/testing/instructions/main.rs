//! Fixed work without sockets, for `cargo xtask instructions` to count: `fairlead-instructions STAGE ROUNDS`.
//!
//! A round is one read buffer full of publishes of 16 bytes, as a busy client sends them, to one queue with one
//! consumer that does not acknowledge. The program prints the number of messages in all rounds. To leave out the
//! setup, the caller takes the difference between two runs with different numbers of rounds.
//!
//! - `codec`: each publish is decoded, and a delivery encoded.
//! - `kernel`: entries go into a queue and come out as deliveries.
//! - `engine`: bytes in, bytes out, through adapter, engine, queue, outbox and adapter. Contains the other two.
//! - `engine-0-10`: like `engine`, but with AMQP 0-10, unbounded credit and no accepts.
//! - `engine-0-10-explicit`: like `engine-0-10`, but with a window; the client accepts and completes each round.
//! - `typical`: like `engine`, but with its own rounds of varied messages, confirms and acknowledgements.
//! - `replicated`: like `typical`, but with persistent messages in the replicated queues of three nodes.

mod client_0_10;
mod client_0_9_1;
mod codec;
mod engine;
mod kernel;
mod replicated;
mod typical;

use client_0_9_1::Amqp091Client;
use client_0_10::Amqp010Client;
use fairlead_amqp_0_9_1::codec::frame;
use fairlead_amqp_0_9_1::spec::{CLASS_BASIC, basic};
use std::process::ExitCode;

/// The approximate size of a round's publishes, in bytes.
const BUFFER: usize = 64 * 1024;
/// The body of each message.
const BODY: &[u8; 16] = b"1 GOOG 616.47...";
/// The queue, and so the routing key.
const QUEUE: &str = "stocks";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let outcome = match words[..] {
        [stage, rounds] => {
            rounds.parse().map_err(|_| format!("`{rounds}` is not a number")).and_then(|rounds: u32| {
                match stage {
                    "typical" => engine::run::<typical::TypicalClient>(rounds),
                    "replicated" => replicated::run(rounds),
                    "codec" => Ok(codec::run(rounds)),
                    "kernel" => kernel::run(rounds),
                    "engine" => engine::run::<Amqp091Client>(rounds),
                    "engine-0-10" => engine::run::<Amqp010Client<false>>(rounds),
                    "engine-0-10-explicit" => engine::run::<Amqp010Client<true>>(rounds),
                    other => Err(format!("no stage `{other}`; see the head of this program's source")),
                }
            })
        }
        _ => Err("expected a stage and a number of rounds".to_owned()),
    };
    match outcome {
        Ok(messages) => {
            println!("{messages}");
            ExitCode::SUCCESS
        }
        Err(fault) => {
            eprintln!("{fault}");
            ExitCode::FAILURE
        }
    }
}

/// A round's publishes, and how many they are.
fn publishes() -> (Vec<u8>, u64) {
    let mut bytes = Vec::new();
    let mut count = 0;
    while bytes.len() < BUFFER {
        let publish = basic::Publish { routing_key: QUEUE, ..basic::Publish::default() };
        frame::encode_method(&mut bytes, 1, &publish);
        frame::encode_header(&mut bytes, 1, CLASS_BASIC, BODY.len() as u64, &[0, 0]);
        frame::encode_body(&mut bytes, 1, BODY);
        count += 1;
    }
    (bytes, count)
}
