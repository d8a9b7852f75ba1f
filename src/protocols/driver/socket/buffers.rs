//! Bounds the kernel's buffers of a client's socket. See docs/decisions/0045-memory-budget.md.
//!
//! A control group counts them, and the kernel would let each grow to megabytes. Every socket may have the smallest size.
//! One that is busy gets more, as far as its permit reaches.

use fairlead_engine::SocketPermit;
use fairlead_kernel::Time;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::SockRef;
use std::io;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// The smallest buffer in each direction, in bytes. It holds at least one segment.
const LEAST: usize = 16 << 10;
/// The size that a socket gets without being busy, while there is enough memory. It is the kernel's first receive buffer.
const USUAL: usize = 128 << 10;
/// The most bytes that the broker asks for in each direction.
const MOST: usize = 4 << 20;
/// A buffer that takes longer than this to fill does not limit its client, and leaves the share to faster ones.
const LONGEST_ROUND_TRIP: Duration = Duration::from_millis(400);

#[derive(Debug)]
pub(crate) struct Buffers {
    permit: SocketPermit,
    receive: Buffer,
    /// Only the bytes that are not sent yet count, so that a distant client gets the kernel's full window.
    send: Buffer,
    /// Whether the kernel has stopped tuning the receive buffer. That cannot be undone.
    is_fixed: bool,
    /// The bytes that were written since the socket was last known to have room.
    unchecked: usize,
}

#[derive(Debug, Default)]
struct Buffer {
    size: usize,
    /// The bytes that have passed since the size was last considered.
    passed: usize,
    since: Time,
}

impl Buffer {
    /// Once as many bytes have passed as the buffer holds, returns whether that was so fast that it may be too small.
    #[inline]
    fn note(&mut self, bytes: usize, now: Time) -> Option<bool> {
        self.passed += bytes;
        (self.passed >= self.size).then(|| {
            self.passed = 0;
            now.since(std::mem::replace(&mut self.since, now)) <= LONGEST_ROUND_TRIP
        })
    }
}

impl Buffers {
    pub(crate) fn new(socket: &TcpStream, permit: SocketPermit) -> Buffers {
        let (receive, send) = (Buffer { size: USUAL, ..Buffer::default() }, Buffer::default());
        let mut buffers = Buffers { permit, receive, send, is_fixed: false, unchecked: 0 };
        if buffers.permit.is_scarce() {
            buffers.fix_receive(socket, LEAST);
        }
        // Most publishers never need more.
        buffers.set_send(socket, LEAST);
        buffers
    }

    pub(crate) fn receive_size(&self) -> usize {
        self.receive.size
    }

    /// The further bytes that the kernel would hold for the client if the send buffer were not bounded.
    pub(crate) fn withheld_send_size(&self) -> usize {
        MOST - self.send.size
    }

    #[inline]
    pub(crate) fn note_read(&mut self, socket: &TcpStream, bytes: usize, now: Time) {
        if let Some(is_fast) = self.receive.note(bytes, now) {
            self.grow_receive(socket, is_fast);
        }
    }

    #[inline]
    pub(crate) fn note_written(&mut self, socket: &TcpStream, bytes: usize, now: Time) {
        self.unchecked += bytes;
        let Some(is_fast) = self.send.note(bytes, now) else { return };
        if self.send.size < USUAL && !self.permit.is_scarce() {
            self.set_send(socket, USUAL);
        } else if is_fast && self.may_double(self.send.size) {
            self.set_send(socket, 2 * self.send.size);
        }
    }

    /// Ready with the most bytes to write. The kernel fills a packet of up to 64 KiB whatever the limit is, so a smaller
    /// buffer has to be checked before it is written to.
    #[inline]
    pub(crate) fn poll_room(
        &mut self,
        socket: &TcpStream,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        if self.send.size >= USUAL {
            return Poll::Ready(Ok(usize::MAX));
        }
        while self.unchecked >= self.send.size / 2 {
            ready!(socket.poll_write_ready(context))?;
            let has_room =
                || match poll(&mut [PollFd::new(socket, PollFlags::OUT)], Some(&Timespec::default())) {
                    Ok(0) => Err(io::ErrorKind::WouldBlock.into()),
                    _ => Ok(()),
                };
            if socket.try_io(Interest::WRITABLE, has_room).is_ok() {
                self.unchecked = 0;
            }
        }
        Poll::Ready(Ok(self.send.size - self.unchecked))
    }

    /// Returns the buffers of an idle socket if others need them. They are kept otherwise, because a buffer that has
    /// shrunk drops a part of the client's next burst.
    pub(crate) fn rest(&mut self, socket: &TcpStream, has_output: bool) {
        if !self.permit.is_scarce() {
            return;
        }
        if self.receive.size > LEAST && rustix::io::ioctl_fionread(socket) == Ok(0) {
            self.fix_receive(socket, LEAST);
        }
        if self.send.size > LEAST && !has_output {
            self.set_send(socket, LEAST);
        }
    }

    fn may_double(&self, size: usize) -> bool {
        size < MOST && size as u64 <= self.permit.room()
    }

    fn grow_receive(&mut self, socket: &TcpStream, is_fast: bool) {
        if !self.is_fixed {
            // The kernel enlarges the buffer only after reads, so this follows it closely.
            self.read_receive_size(socket);
            if self.receive.size as u64 > self.permit.room() {
                self.fix_receive(socket, self.receive.size);
            }
        } else if is_fast && self.may_double(self.receive.size) {
            self.fix_receive(socket, 2 * self.receive.size);
        }
    }

    fn fix_receive(&mut self, socket: &TcpStream, size: usize) {
        // Linux doubles the value, for its own overhead. This fails only on a socket that is no longer usable.
        let _ = SockRef::from(socket).set_recv_buffer_size(size / 2);
        self.is_fixed = true;
        self.read_receive_size(socket);
    }

    fn read_receive_size(&mut self, socket: &TcpStream) {
        self.receive.size = SockRef::from(socket).recv_buffer_size().unwrap_or(self.receive.size);
        self.count();
    }

    fn set_send(&mut self, socket: &TcpStream, size: usize) {
        #[cfg(target_os = "linux")]
        let _ = SockRef::from(socket).set_tcp_notsent_lowat(size as u32);
        self.send.size = size;
        self.count();
    }

    fn count(&mut self) {
        self.permit.set((self.receive.size + self.send.size).saturating_sub(2 * LEAST) as u64);
    }
}
