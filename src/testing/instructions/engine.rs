//! The broker without its sockets. A publishing and a consuming connection each have an adapter and a handle
//! to the engine, and are driven as the broker's `pump` does it.

use fairlead_adapter::Adapter;
use fairlead_amqp_0_9_1::translate::HEAD_READER;
use fairlead_driver::Driver;
use fairlead_driver::sessions::Sessions;
use fairlead_engine::administration::Permission;
use fairlead_engine::auth::Authentication;
use fairlead_engine::counters::Counter;
use fairlead_engine::{Broker, Connection, Endpoints, Settings};
use fairlead_kernel::Origin;
use fairlead_kernel::Time;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::output::Output;
use std::hint::black_box;
use std::io::IoSlice;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// The output limit of the broker's `pump`.
const OUTPUT_BOUND: usize = 256 * 1024;
/// Any time, the same in all runs.
pub const NOW: Time = Time(1_700_000_000_000_000_000);

/// Clients of one protocol.
pub trait Client: Sized {
    /// Creates a queue, a consumer of it and a publisher to it.
    fn open(broker: &Arc<Broker>) -> Result<Self, String>;

    /// Runs a round: all publishes, and the consumer's answer to what it got.
    fn round(&mut self);

    /// The number of messages in a round.
    fn count(&self) -> u64;
}

/// Runs this many rounds. Returns the number of messages.
pub fn run<C: Client>(rounds: u32) -> Result<u64, String> {
    let broker = Broker::new(settings(), readers()).map_err(|fault| fault.to_string())?;
    let mut client = C::open(&broker)?;
    for _ in 0..rounds {
        client.round();
    }
    let messages = u64::from(rounds) * client.count();
    let delivered =
        broker.counters().get(Counter::DeliveredSettled) + broker.counters().get(Counter::Acknowledged);
    if delivered == messages {
        Ok(messages)
    } else {
        Err(format!("{delivered} of {messages} were delivered"))
    }
}

/// The settings of a broker with the user `guest`.
pub fn settings() -> Settings {
    let authentication = Authentication { built_in_guest: true, ..Authentication::default() };
    // Real patterns, so that the cost of permissions is in the count.
    let [vhost, user, configure, write, read] =
        ["/", "guest", "^[a-z]", "^[a-z]", "^[a-z]"].map(str::to_owned);
    let mut settings = Settings { authentication, ..Settings::default() };
    settings
        .access
        .permissions
        .insert(user.clone(), vec![Permission { vhost, user, configure, write, read }]);
    settings
}

/// Reads the heads of messages, as in the broker.
pub fn readers() -> HeadReaders {
    HeadReaders::new([
        (Origin::Amqp091, &HEAD_READER),
        (Origin::Amqp010, &fairlead_amqp_0_10::translate::HEAD_READER),
        (Origin::Amqp100, &fairlead_amqp_1_0::message::HEAD_READER),
    ])
}

/// Opens a connection in the engine, as if it came from this machine.
pub fn connect(broker: &Arc<Broker>) -> Result<Connection, String> {
    let place = SocketAddr::from((Ipv4Addr::LOCALHOST, 5672));
    let endpoints = Endpoints { peer: place, local: place, loopback: true };
    broker.connect(endpoints, NOW).map_err(|refusal| refusal.to_string())
}

/// One connection.
pub struct Side<A, S> {
    driver: Driver<A, S>,
    engine: Connection,
    output: Output,
    /// What was written last, if it was short.
    last_answer: Vec<u8>,
}

impl<A: Adapter, S: Sessions<A>> Side<A, S> {
    /// A connection with a new adapter.
    pub fn new(driver: Driver<A, S>, engine: Connection) -> Self {
        Side { driver, engine, output: Output::default(), last_answer: Vec::new() }
    }

    /// Whether the client is logged in.
    pub fn is_authenticated(&self) -> bool {
        self.driver.adapter.is_authenticated()
    }

    /// Sends bytes that are answered, and returns the answer.
    pub fn say(&mut self, bytes: &[u8]) -> Result<&[u8], String> {
        self.last_answer.clear();
        if self.take(bytes) < bytes.len() {
            return Err("a method was not taken".to_owned());
        }
        Ok(&self.last_answer)
    }

    /// Handles bytes as the `pump` does. Returns how many were handled.
    pub fn take(&mut self, bytes: &[u8]) -> usize {
        let mut handled = 0;
        while handled < bytes.len() {
            let count = self.driver.handle_input(&bytes[handled..], &mut self.engine, NOW);
            if count == 0 {
                break;
            }
            handled += count;
            self.turn();
        }
        handled
    }

    /// Empties the outbox as the `pump` does, and the output as a socket would.
    pub fn turn(&mut self) {
        let mut answers = 0;
        while self.engine.is_filled() {
            if let Some(event) = self.engine.next_event() {
                self.driver.handle_event(event, NOW);
                self.driver.execute_requests(&mut self.engine, NOW);
            } else if !self.driver.deliver(
                &mut self.engine,
                NOW,
                &mut self.output,
                OUTPUT_BOUND,
                &mut answers,
            ) {
                break;
            }
            self.driver.transmit(&mut self.output);
            self.engine.delivered(NOW);
            self.written();
        }
        self.driver.transmit(&mut self.output);
        self.written();
    }

    fn written(&mut self) {
        let mut slices = [IoSlice::new(&[])];
        if self.output.slices(&mut slices) > 0 && slices[0].len() < 4096 {
            self.last_answer.extend_from_slice(&slices[0]);
        }
        black_box(&slices);
        self.output.advance(self.output.pending(), OUTPUT_BOUND);
    }
}
