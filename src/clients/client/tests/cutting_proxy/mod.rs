//! A TCP proxy on loopback that cuts each of its connections after a number of bytes that its seed chooses.

use fairlead_client::amqp_0_10::Address;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Numbers that look random, the same for the same seed (SplitMix64).
pub struct Numbers(pub u64);

impl Numbers {
    /// The next one, below `bound`.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }
}

/// Bytes that a connection moves, both ways together, before it is cut: at least enough to be opened.
const LEAST: u64 = 1_000;
const SPREAD: u64 = 60_000;

/// See the module's text.
pub struct Proxy {
    port: u16,
    shared: Arc<Shared>,
}

struct Shared {
    cuts: AtomicBool,
    connections: AtomicU64,
    /// The broker could not be reached.
    lost: AtomicBool,
}

impl Proxy {
    /// A proxy to that port that does not cut yet.
    pub async fn start(to: u16, seed: u64) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let shared = Arc::new(Shared {
            cuts: AtomicBool::new(false),
            connections: AtomicU64::new(0),
            lost: AtomicBool::new(false),
        });
        let of_task = Arc::clone(&shared);
        tokio::spawn(async move {
            let mut numbers = Numbers(seed);
            loop {
                let (client, _) = listener.accept().await.unwrap();
                of_task.connections.fetch_add(1, Ordering::Relaxed);
                let room = LEAST + numbers.below(SPREAD);
                tokio::spawn(carry(client, to, room, Arc::clone(&of_task)));
            }
        });
        Proxy { port, shared }
    }

    /// Where it listens.
    pub fn address(&self) -> Address {
        format!("127.0.0.1:{}", self.port).parse().unwrap()
    }

    /// How many connections it has had.
    pub fn connections(&self) -> u64 {
        self.shared.connections.load(Ordering::Relaxed)
    }

    /// Whether it has reached the broker each time.
    pub fn reaches_broker(&self) -> bool {
        !self.shared.lost.load(Ordering::Relaxed)
    }

    /// Cut from now on; bytes before do not count.
    pub fn cut_from_now_on(&self) {
        self.shared.cuts.store(true, Ordering::Relaxed);
    }

    /// Leave alone what comes now.
    pub fn spare_from_now_on(&self) {
        self.shared.cuts.store(false, Ordering::Relaxed);
    }
}

/// Both sockets close without a word when the room is used up.
async fn carry(mut client: TcpStream, to: u16, mut room: u64, shared: Arc<Shared>) {
    let Ok(mut broker) = TcpStream::connect(("127.0.0.1", to)).await else {
        shared.lost.store(true, Ordering::Relaxed);
        return;
    };
    let (mut up, mut down) = ([0; 4096], [0; 4096]);
    loop {
        let (count, bytes, target) = tokio::select! {
            read = client.read(&mut up) => (read, &up, &mut broker),
            read = broker.read(&mut down) => (read, &down, &mut client),
        };
        let Ok(count @ 1..) = count else { return };
        let cuts = shared.cuts.load(Ordering::Relaxed);
        // The cut is in the middle of what was read.
        let passed = if cuts { (count as u64).min(room) as usize } else { count };
        if target.write_all(&bytes[..passed]).await.is_err() {
            return;
        }
        if cuts {
            room -= passed as u64;
            if room == 0 {
                return;
            }
        }
    }
}
