//! Memory for reading from sockets. A thread lends it to a connection while data is arriving, and an idle
//! connection keeps very little.
//!
//! A read buffer has 64 KiB. It grows to 256 KiB while reads fill it, and shrinks when they do not. (Measured
//! against a fixed 64 KiB: +20 % at 16 B, up to +38 % at 1 KiB.) Before a connection waits, it returns its
//! buffer and keeps only the bytes of an unfinished frame, in memory of exactly that size. Ten thousand idle
//! connections hold no buffers.

use crate::socket::Socket;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::SockRef;
use std::cell::RefCell;
use std::io::{self, Read};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::TcpStream;

/// The smallest and usual size of a read buffer, in bytes.
const READ_SIZE: usize = 64 * 1024;
/// The size that a busy connection's buffer grows to, in bytes.
const READ_SIZE_MAX: usize = 256 * 1024;
/// The number of buffers that a thread keeps for the next reader.
const SPARE_BUFFERS: usize = 4;
/// The largest buffer that is kept, in bytes: what a busy connection reads, behind an unfinished frame of the
/// same size.
const SPARE_SIZE_MAX: usize = 2 * READ_SIZE_MAX;
/// With an unfinished frame of at least this many bytes, a connection keeps its buffer, since copying the
/// frame would cost more.
const KEEP_FROM: usize = 16 * 1024;

/// How often a busy read asks the system. That takes about 10 us, for which other tasks of the thread wait.
const BUSY_TRIES: usize = 16;

thread_local! {
    static SPARE: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

/// Returns a buffer of at least `size` initialised bytes: a spare one, or a new one that most readers can use
/// later.
fn borrow_buffer(size: usize) -> Vec<u8> {
    let spare = SPARE.with_borrow_mut(|spare| {
        let fits = spare.iter().position(|buffer| buffer.len() >= size)?;
        Some(spare.swap_remove(fits))
    });
    spare.unwrap_or_else(|| vec![0; size.next_multiple_of(READ_SIZE)])
}

/// Keeps a buffer for the next reader, preferring larger ones. The small remainder of a waiting connection is
/// not kept: in place of a real buffer, it would make the next read allocate a new one and fill it with
/// zeros.
fn put_back(buffer: Vec<u8>) {
    if !(READ_SIZE..=SPARE_SIZE_MAX).contains(&buffer.len()) {
        return;
    }
    SPARE.with_borrow_mut(|spare| {
        if spare.len() < SPARE_BUFFERS {
            spare.push(buffer);
        } else if let Some(smaller) = spare.iter_mut().find(|spare| spare.len() < buffer.len()) {
            *smaller = buffer;
        }
    });
}

/// The bytes of one connection that were read and not handled yet.
#[derive(Debug, Default)]
pub struct Input {
    /// Either a lent buffer, or only the unfinished bytes.
    buffer: Vec<u8>,
    /// The number of bytes in `buffer` that are filled.
    filled: usize,
    /// How many bytes the next read asks for.
    read_size: usize,
    /// The most bytes of one read, while memory is scarce.
    limit: Option<usize>,
}

impl Input {
    pub fn with(bytes: &[u8]) -> Input {
        Input { buffer: bytes.to_vec(), filled: bytes.len(), ..Input::default() }
    }

    /// Limits the size of reads. While there is a limit, a waiting connection keeps no more than its unfinished bytes.
    #[inline]
    pub fn set_limit(&mut self, limit: Option<usize>) {
        self.limit = limit;
    }

    /// The bytes that are not handled yet.
    pub fn bytes(&self) -> &[u8] {
        &self.buffer[..self.filled]
    }

    /// Reads once, with room for a frame of `frame_max` bytes. The task is woken when there is something to
    /// read. Returns the number of bytes read, 0 at the end of the stream.
    ///
    /// # Errors
    /// Reading failed.
    pub fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Socket,
        frame_max: usize,
    ) -> Poll<io::Result<usize>> {
        // No buffer is borrowed while the socket has nothing.
        ready!(stream.poll_read_ready(context))?;
        self.fill(frame_max, |room| {
            let mut room = ReadBuf::new(room);
            Pin::new(stream).poll_read(context, &mut room).map_ok(|()| room.filled().len())
        })
    }

    /// The same for a socket without TLS whose bytes are expected any moment. It asks the system itself, which
    /// is quicker than to hear of them from the runtime. The task is not woken.
    pub fn read_busily(&mut self, socket: &TcpStream, frame_max: usize) -> Poll<io::Result<usize>> {
        self.fill(frame_max, |room| {
            // Unlike a read, `poll` takes no lock that the arriving bytes need.
            let mut sockets = [PollFd::new(socket, PollFlags::IN)];
            if !(0..BUSY_TRIES).any(|_| poll(&mut sockets, Some(&Timespec::default())) == Ok(1)) {
                return Poll::Pending;
            }
            match (&*SockRef::from(socket)).read(room) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
                read => Poll::Ready(read),
            }
        })
    }

    fn fill(
        &mut self,
        frame_max: usize,
        read: impl FnOnce(&mut [u8]) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let size = self.filled + self.limit.unwrap_or(self.read_size.max(READ_SIZE).max(frame_max));
        if self.buffer.len() < size {
            let mut larger = borrow_buffer(size);
            larger[..self.filled].copy_from_slice(&self.buffer[..self.filled]);
            put_back(std::mem::replace(&mut self.buffer, larger));
        }
        let count = ready!(read(&mut self.buffer[self.filled..size]))?;
        self.adapt(count, size - self.filled);
        self.filled += count;
        Poll::Ready(Ok(count))
    }

    fn adapt(&mut self, count: usize, asked: usize) {
        // TLS never fills a buffer to its end.
        if count > asked / 3 * 2 {
            self.read_size = (self.read_size.max(READ_SIZE) * 2).min(READ_SIZE_MAX);
        } else if count < self.read_size / 4 {
            self.read_size = READ_SIZE;
        }
    }

    /// Removes the first `count` bytes, which were handled.
    pub fn consume(&mut self, count: usize) {
        self.buffer.copy_within(count..self.filled, 0);
        self.filled -= count;
    }

    /// The size of the buffer if it is worth keeping until the next turn, and otherwise 0.
    #[inline]
    pub fn worth_keeping(&self, is_busy: bool) -> usize {
        if self.limit.is_none() && (is_busy || self.filled >= KEEP_FROM) { self.buffer.len() } else { 0 }
    }

    /// Returns the buffer. Only unfinished bytes are kept.
    pub fn rest(&mut self) {
        if self.filled < self.buffer.len() {
            let unfinished = self.buffer[..self.filled].to_vec();
            put_back(std::mem::replace(&mut self.buffer, unfinished));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpStream};

    /// A connected pair of sockets.
    async fn connected() -> (TcpStream, Socket) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        (peer, fairlead_tls::Stream::from(stream).into())
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_connection_that_waits_often_reads_into_the_same_memory() {
        let (mut peer, mut stream) = connected().await;
        let mut input = Input::default();
        let mut places = Vec::new();
        for _ in 0..10 * SPARE_BUFFERS {
            peer.write_all(b"frame").await.unwrap();
            poll_fn(|context| input.poll_read(context, &mut stream, 4096)).await.unwrap();
            places.push(input.buffer.as_ptr());
            input.consume(5);
            input.rest();
            assert!(SPARE.with_borrow(|spare| spare.iter().all(|buffer| buffer.len() >= READ_SIZE)));
        }
        assert!(places.iter().all(|place| *place == places[0]));
    }

    #[tokio::test(flavor = "current_thread")]
    async fn busy_reads_and_usual_ones_miss_nothing_of_each_other() {
        let (mut peer, mut stream) = connected().await;
        let mut input = Input::default();
        for _ in 0..2 {
            assert!(input.read_busily(stream.unframed().unwrap(), 4096).is_pending());
            peer.write_all(b"a").await.unwrap();
            while input.read_busily(stream.unframed().unwrap(), 4096).is_pending() {}
            peer.write_all(b"b").await.unwrap();
            poll_fn(|context| input.poll_read(context, &mut stream, 4096)).await.unwrap();
        }
        assert_eq!(input.bytes(), b"abab");
    }

    #[tokio::test(flavor = "current_thread")]
    async fn an_idle_connection_keeps_only_its_unfinished_frame() {
        let (mut peer, mut stream) = connected().await;
        let mut input = Input::default();
        for part in [&b"whole-unfin"[..], b"ished"] {
            peer.write_all(part).await.unwrap();
            let count = poll_fn(|context| input.poll_read(context, &mut stream, 4096)).await.unwrap();
            assert_eq!(count, part.len());
            if input.bytes().starts_with(b"whole-") {
                input.consume(6);
            }
            input.rest();
            assert_eq!(input.buffer.len(), input.filled);
        }
        assert_eq!(input.bytes(), b"unfinished");
        drop(peer);
        assert_eq!(poll_fn(|context| input.poll_read(context, &mut stream, 4096)).await.unwrap(), 0);
    }
}
