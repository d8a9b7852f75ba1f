//! A client's socket, with its buffers.

use fairlead_sim::cluster::network::SocketHandle;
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

pub struct Socket {
    handle: SocketHandle,
    woken: Arc<Woken>,
    pub input: Vec<u8>,
    pub output: Vec<u8>,
    /// The bytes of `output` that have been written.
    written: usize,
    pub has_ended: bool,
}

impl Socket {
    pub fn new(handle: SocketHandle) -> Socket {
        let woken = Arc::new(Woken(AtomicBool::new(true)));
        Socket { handle, woken, input: Vec::new(), output: Vec::new(), written: 0, has_ended: false }
    }

    /// Whether reading or writing may have become possible since the last call.
    pub fn take_woken(&self) -> bool {
        self.woken.0.swap(false, Ordering::Relaxed)
    }

    /// Reads all that has arrived. Returns whether there was anything.
    pub fn read(&mut self) -> bool {
        let (waker, before) = (Waker::from(Arc::clone(&self.woken)), self.input.len());
        let context = &mut Context::from_waker(&waker);
        while !self.has_ended && self.handle.poll_read_ready(context).is_ready() {
            let mut bytes = vec![0; self.handle.unread_bytes()];
            let mut buffer = ReadBuf::new(&mut bytes);
            let read = Pin::new(&mut self.handle).poll_read(context, &mut buffer);
            self.has_ended = !matches!(read, Poll::Ready(Ok(()))) || buffer.filled().is_empty();
            self.input.extend_from_slice(buffer.filled());
        }
        self.input.len() > before
    }

    /// Writes as much as the socket takes. Returns whether it has taken anything. The next read reports an error.
    pub fn write(&mut self) -> bool {
        let (waker, before) = (Waker::from(Arc::clone(&self.woken)), self.written);
        let context = &mut Context::from_waker(&waker);
        while self.written < self.output.len()
            && let Poll::Ready(Ok(count)) =
                Pin::new(&mut self.handle).poll_write(context, &self.output[self.written..])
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
