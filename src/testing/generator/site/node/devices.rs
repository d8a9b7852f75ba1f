//! The disks and sockets of a simulated process. Their contents are the kernel's memory, so they are not charged.

use crate::os::{self, uncharged};
use fairlead_cluster::{Boxed, DialError, Incoming, Stream, Transport};
use fairlead_driver::Pipe;
use fairlead_journal::Error;
use fairlead_journal::backend::simulated::Disk;
use fairlead_journal::backend::{Backend, File};
use fairlead_sim::cluster::network::{Interface, SocketHandle};
use std::fmt;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A device whose allocations are charged to no process.
pub struct Uncharged<T>(pub T);

impl Backend for Uncharged<Disk> {
    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(Uncharged(self.0.open(name)?)))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(Uncharged(uncharged(|| self.0.create(name))?)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        uncharged(|| self.0.rename(from, to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        uncharged(|| self.0.remove(name))
    }

    fn sync_folder(&self) -> io::Result<()> {
        uncharged(|| self.0.sync_folder())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.0.free_bytes()
    }

    fn lock(&self) -> Result<Box<dyn Send + Sync>, Error> {
        self.0.lock()
    }

    fn now(&self) -> Duration {
        Duration::from_millis(os::now())
    }
}

impl File for Uncharged<Arc<dyn File>> {
    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(into, offset)
    }

    fn write_at(&self, from: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        uncharged(|| self.0.write_at(from, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        uncharged(|| self.0.sync_data())
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Uncharged<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Uncharged<T> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        uncharged(|| Pin::new(&mut self.0).poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

impl fmt::Debug for Uncharged<SocketHandle> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a simulated socket")
    }
}

impl Pipe for Uncharged<SocketHandle> {
    fn poll_read_ready(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.0.poll_read_ready(context)
    }

    fn is_closed_by_peer(&self) -> bool {
        self.0.is_closed_by_peer()
    }

    fn unread_bytes(&self) -> u64 {
        self.0.unread_bytes() as u64
    }
}

/// The address of a node in the configuration. Its last digit is the node's address in the simulated network.
pub fn cluster_address(node: usize) -> String {
    format!("127.0.0.1:568{node}")
}

fn wrap(stream: Box<dyn Stream>) -> Box<dyn Stream> {
    Box::new(Uncharged(stream))
}

impl Transport for Uncharged<Interface> {
    fn dial(&self, address: &str) -> Boxed<Result<Box<dyn Stream>, DialError>> {
        let dialling = self.0.dial(&address[address.len() - 1..]);
        Box::pin(async { dialling.await.map(wrap) })
    }

    fn accept(&self) -> Boxed<Incoming> {
        let accepting = self.0.accept();
        Box::pin(async {
            let Incoming { from, stream } = accepting.await;
            Incoming { from, stream: Box::pin(async { stream.await.map(wrap) }) }
        })
    }
}
