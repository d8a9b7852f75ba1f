//! Performs TLS handshakes on dedicated threads, which have a lower priority than the threads of open
//! connections.
//!
//! A handshake takes far more CPU time than a message. On the regular threads, messages would be delayed
//! whenever many clients connect.

use fairlead_tls::{Acceptor, Stream};
use std::io;
use std::sync::{Arc, LazyLock};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

/// With this nice value, handshakes still get a tenth of a core that messages would fill.
const NICE: i32 = 10;

/// Started by the first handshake, so that a broker without TLS has no such threads.
static THREADS: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread().thread_name("tls-handshake").on_thread_start(give_way).build()
});

/// As [`Acceptor::accept`]. The handshake ends if this future is dropped.
pub async fn accept(acceptor: Arc<Acceptor>, socket: TcpStream) -> io::Result<Stream> {
    let Ok(threads) = &*THREADS else { return acceptor.accept(socket).await };
    let mut task = JoinSet::new();
    task.spawn_on(async move { acceptor.accept(socket).await }, threads.handle());
    task.join_next().await.ok_or(io::ErrorKind::Interrupted)??
}

fn give_way() {
    // Other systems would lower the whole process. Without it, handshakes only disturb more.
    if cfg!(target_os = "linux") {
        let _ = rustix::process::nice(NICE);
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_threads_for_handshakes_give_way() {
        let nice = || rustix::process::getpriority_process(None).unwrap();
        let usual = nice();
        let lowered = THREADS.as_ref().unwrap().spawn(async move { nice() }).await.unwrap();
        assert_eq!((lowered, nice()), ((usual + NICE).min(19), usual));
    }
}
