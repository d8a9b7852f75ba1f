//! The tasks, the clock and the network of all nodes. They run on one thread in a fixed order, so counts are repeatable.

use fairlead_cluster::{Boxed, DialError, Incoming, Runtime, Stream, Transport};
use fairlead_journal::backend::simulated::Random;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// The bytes that a connection buffers in each direction.
const SOCKET_BUFFER: usize = 256 << 10;

type ReadyTasks = Arc<Mutex<VecDeque<Arc<Task>>>>;

struct Task {
    /// `None` after it has ended.
    future: Mutex<Option<Boxed<()>>>,
    ready: ReadyTasks,
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        let mut ready = self.ready.lock();
        if !ready.iter().any(|task| Arc::ptr_eq(task, &self)) {
            ready.push_back(Arc::clone(&self));
        }
    }
}

/// Runs tasks in the order of their wake-ups. Time passes only in [`Executor::advance`].
pub struct Executor {
    ready: ReadyTasks,
    now: Mutex<Duration>,
    /// A timer expires when its sender is dropped.
    timers: Mutex<BTreeMap<Duration, Vec<oneshot::Sender<()>>>>,
    random: Mutex<Random>,
}

impl Executor {
    pub fn new() -> Self {
        Self {
            ready: Arc::default(),
            now: Mutex::default(),
            timers: Mutex::default(),
            random: Mutex::new(Random::new(1)),
        }
    }

    pub fn advance(&self, time: Duration) {
        *self.now.lock() += time;
        let mut timers = self.timers.lock();
        while let Some(expired) = timers.first_entry().filter(|timer| *timer.key() <= self.now()) {
            expired.remove();
        }
    }

    pub fn run_until_idle(&self) {
        for task in std::iter::from_fn(|| self.ready.lock().pop_front()) {
            let waker = Waker::from(Arc::clone(&task));
            task.future
                .lock()
                .take_if(|future| future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready());
        }
    }
}

impl Runtime for Executor {
    fn spawn(&self, task: Boxed<()>) {
        Arc::new(Task { future: Mutex::new(Some(task)), ready: Arc::clone(&self.ready) }).wake();
    }

    fn now(&self) -> Duration {
        *self.now.lock()
    }

    fn wall_clock(&self) -> Duration {
        self.now()
    }

    fn sleep_until(&self, deadline: Duration) -> Boxed<()> {
        let (timer, expired) = oneshot::channel();
        if deadline > self.now() {
            self.timers.lock().entry(deadline).or_default().push(timer);
        }
        Box::pin(async { expired.await.unwrap_or_default() })
    }

    fn random(&self) -> u64 {
        self.random.lock().below(u64::MAX)
    }
}

/// The listeners of all nodes, by their addresses.
pub type Network = Arc<Mutex<BTreeMap<String, mpsc::UnboundedSender<Incoming>>>>;

/// One node's connections, which are pipes in memory.
pub struct Interface {
    address: String,
    network: Network,
    incoming: Arc<Mutex<mpsc::UnboundedReceiver<Incoming>>>,
}

impl Interface {
    pub fn listen(network: &Network, address: &str) -> Self {
        let (listener, incoming) = mpsc::unbounded_channel();
        network.lock().insert(address.to_owned(), listener);
        Self {
            address: address.to_owned(),
            network: Arc::clone(network),
            incoming: Arc::new(Mutex::new(incoming)),
        }
    }
}

impl Transport for Interface {
    fn dial(&self, address: &str) -> Boxed<Result<Box<dyn Stream>, DialError>> {
        let (near, far) = tokio::io::duplex(SOCKET_BUFFER);
        let [near, far]: [Box<dyn Stream>; 2] = [Box::new(near), Box::new(far)];
        let incoming = Incoming { from: format!("{}:0", self.address), stream: Box::pin(async { Ok(far) }) };
        let sent = self.network.lock().get(address).and_then(|listener| listener.send(incoming).ok());
        Box::pin(async move { sent.map(|()| near).ok_or(DialError::Refused) })
    }

    fn accept(&self) -> Boxed<Incoming> {
        let incoming = Arc::clone(&self.incoming);
        Box::pin(async move {
            match poll_fn(|context| incoming.lock().poll_recv(context)).await {
                Some(connection) => connection,
                None => std::future::pending().await,
            }
        })
    }
}
