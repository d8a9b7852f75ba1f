//! A client's socket, with its buffers.

use fairlead_sim::cluster::network::SocketHandle;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

enum Stream {
    Simulated(SocketHandle, Arc<Woken>),
    Real(io::Result<TcpStream>),
}

fn without_blocking(result: io::Result<usize>) -> Poll<usize> {
    match result {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Poll::Pending,
        result => Poll::Ready(result.unwrap_or(0)),
    }
}

/// Both calls return 0 if the connection has ended.
impl Stream {
    fn read(&mut self, input: &mut Vec<u8>) -> Poll<usize> {
        let start = input.len();
        let read = match self {
            Stream::Simulated(handle, woken) => {
                let waker = Waker::from(Arc::clone(woken));
                let context = &mut Context::from_waker(&waker);
                std::task::ready!(handle.poll_read_ready(context));
                input.resize(start + handle.unread_bytes(), 0);
                let mut buffer = ReadBuf::new(&mut input[start..]);
                let _ended = Pin::new(handle).poll_read(context, &mut buffer);
                Poll::Ready(buffer.filled().len())
            }
            Stream::Real(Ok(stream)) => {
                input.resize(start + (16 << 10), 0);
                without_blocking(stream.read(&mut input[start..]))
            }
            Stream::Real(Err(_)) => Poll::Ready(0),
        };
        input.truncate(start + if let Poll::Ready(count) = read { count } else { 0 });
        read
    }

    fn write(&mut self, bytes: &[u8]) -> Poll<usize> {
        match self {
            Stream::Simulated(handle, woken) => {
                let waker = Waker::from(Arc::clone(woken));
                Pin::new(handle).poll_write(&mut Context::from_waker(&waker), bytes).map(|it| it.unwrap_or(0))
            }
            Stream::Real(Ok(stream)) => without_blocking(stream.write(bytes)),
            Stream::Real(Err(_)) => Poll::Ready(0),
        }
    }
}

pub struct Socket {
    stream: Stream,
    pub input: Vec<u8>,
    pub output: Vec<u8>,
    /// The bytes of `output` that have been written.
    written: usize,
    pub has_ended: bool,
}

impl Socket {
    fn new(stream: Stream) -> Socket {
        Socket { stream, input: Vec::new(), output: Vec::new(), written: 0, has_ended: false }
    }

    pub fn simulated(handle: SocketHandle) -> Socket {
        Socket::new(Stream::Simulated(handle, Arc::new(Woken(AtomicBool::new(true)))))
    }

    pub fn real(address: SocketAddr) -> Socket {
        let prepare = |it: TcpStream| it.set_nodelay(true).and(it.set_nonblocking(true)).map(|()| it);
        Socket::new(Stream::Real(TcpStream::connect(address).and_then(prepare)))
    }

    /// Whether reading or writing may have become possible since the last call.
    pub fn take_woken(&self) -> bool {
        match &self.stream {
            Stream::Simulated(_, woken) => woken.0.swap(false, Ordering::Relaxed),
            Stream::Real(_) => true,
        }
    }

    /// Reads all that has arrived. Returns whether there was anything.
    pub fn read(&mut self) -> bool {
        let before = self.input.len();
        while !self.has_ended
            && let Poll::Ready(count) = self.stream.read(&mut self.input)
        {
            self.has_ended = count == 0;
        }
        self.input.len() > before
    }

    /// Writes as much as the socket takes. Returns whether it has taken anything. The next read reports an error.
    pub fn write(&mut self) -> bool {
        let before = self.written;
        while self.written < self.output.len()
            && let Poll::Ready(count @ 1..) = self.stream.write(&self.output[self.written..])
        {
            self.written += count;
        }
        let has_written = self.written > before;
        if self.written == self.output.len() {
            self.output.clear();
            self.written = 0;
        }
        has_written
    }
}
