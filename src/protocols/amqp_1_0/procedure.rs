//! Runs a sequence of dependent engine requests that is written as an `async` function.
//!
//! Attaching a subscription takes up to eight requests, with cleanup after a failure. As an `async` function this reads
//! from top to bottom. No runtime is involved: the adapter polls the function once for each reply.

use fairlead_kernel::session::{Reply, Request};
use fairlead_kernel::{Refusal, SessionId};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

#[derive(Default)]
struct Mailbox {
    request: Option<Request>,
    reply: Option<Result<Reply, Refusal>>,
}

/// A procedure's access to the engine. The lock is never contended; it lets the connection move between threads.
#[derive(Clone, Default)]
pub(crate) struct Engine(Arc<Mutex<Mailbox>>);

impl Engine {
    fn mailbox(&self) -> MutexGuard<'_, Mailbox> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a request that has a reply. This is the only thing that a procedure may await.
    pub(crate) fn ask(&self, request: Request) -> impl Future<Output = Result<Reply, Refusal>> {
        self.mailbox().request = Some(request);
        std::future::poll_fn(|_| self.mailbox().reply.take().map_or(Poll::Pending, Poll::Ready))
    }
}

/// A running procedure.
pub(crate) struct Procedure<T> {
    /// The engine session of its requests.
    pub(crate) session: SessionId,
    engine: Engine,
    future: Pin<Box<dyn Future<Output = T> + Send>>,
}

/// How far a procedure has got.
pub(crate) enum Progress<T> {
    Request(Request),
    Waiting,
    Done(T),
}

impl<T> Procedure<T> {
    pub(crate) fn new<F>(session: SessionId, body: impl FnOnce(Engine) -> F) -> Self
    where
        F: Future<Output = T> + Send + 'static,
    {
        let engine = Engine::default();
        Procedure { session, future: Box::pin(body(engine.clone())), engine }
    }

    /// Stores the reply to the last request, for the next call of [`Procedure::advance`].
    pub(crate) fn set_reply(&self, reply: Result<Reply, Refusal>) {
        self.engine.mailbox().reply = Some(reply);
    }

    /// Runs until the procedure needs a reply. It must be dropped once it is done.
    pub(crate) fn advance(&mut self) -> Progress<T> {
        match self.future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => Progress::Done(result),
            Poll::Pending => {
                self.engine.mailbox().request.take().map_or(Progress::Waiting, Progress::Request)
            }
        }
    }
}
