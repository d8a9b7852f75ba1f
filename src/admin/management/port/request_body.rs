//! Reads request bodies within a shared memory budget, and discards bodies that no handler has read.

use crate::answers::Fault;
use axum::body::{Body, HttpBody};
use axum::extract::{FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, header};
use axum::middleware::Next;
use axum::response::Response;
use fairlead_engine::Broker;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// How long a client may take to send a body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request waits for memory that other requests hold.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(5);
/// An unread body is discarded within these limits. Otherwise the connection is closed after the response.
const DISCARD_BYTES: usize = 16 << 20;
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);
/// The budget is counted in units of this many bytes. The first unit of a request is free, so that large requests cannot
/// shut out small ones. The connection limit bounds those.
const UNIT: usize = 32 << 10;

/// The memory that all requests together may use.
#[derive(Clone)]
pub(crate) struct RequestMemory {
    free: Arc<Semaphore>,
    units: usize,
    broker: Arc<Broker>,
}

impl RequestMemory {
    pub(crate) fn new(bytes: u64, broker: Arc<Broker>) -> RequestMemory {
        let units = (bytes / UNIT as u64).min(u32::MAX.into()) as usize;
        RequestMemory { free: Arc::new(Semaphore::new(units)), units, broker }
    }

    /// The bytes that requests hold now, without the free first unit of each.
    pub(crate) fn reserved_bytes(&self) -> u64 {
        (self.units - self.free.available_permits()) as u64 * UNIT as u64
    }

    /// Lets the engine measure the process, so that queues are evicted in time.
    fn note_allocation(&self, bytes: u64) {
        self.broker.memory().note_allocation(bytes);
    }
}

/// The body of one request, and its share of the budget. The share is returned when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct RequestBody {
    memory: RequestMemory,
    state: Arc<Mutex<BodyState>>,
}

#[derive(Default)]
struct BodyState {
    unread: Option<Body>,
    is_complete: bool,
    reserved_bytes: usize,
    permit: Option<OwnedSemaphorePermit>,
}

impl<S: Sync> FromRequestParts<S> for RequestBody {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<RequestBody, Fault> {
        parts.extensions.get().cloned().ok_or(Fault::Ending)
    }
}

impl RequestBody {
    fn state(&self) -> MutexGuard<'_, BodyState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The length that the client has announced, or 0.
    pub(crate) fn announced_bytes(&self) -> usize {
        self.state()
            .unread
            .as_ref()
            .map_or(0, |body| body.size_hint().lower().try_into().unwrap_or(usize::MAX))
    }

    /// Adds to the request's needs, and returns the number of units that it lacks.
    fn add_need(&self, bytes: usize) -> Result<u32, Fault> {
        let mut state = self.state();
        state.reserved_bytes = state.reserved_bytes.saturating_add(bytes);
        let needed = state.reserved_bytes / UNIT;
        if needed > self.memory.units {
            return Err(Fault::TooLargeForMemory(self.memory.units * UNIT));
        }
        Ok((needed - state.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)) as u32)
    }

    fn keep(&self, permit: Option<OwnedSemaphorePermit>) -> Result<(), Fault> {
        let has_room = |it: &OwnedSemaphorePermit| {
            self.memory.broker.memory().has_room_for((it.num_permits() * UNIT) as u64)
        };
        let permit = permit.filter(has_room).ok_or(Fault::NoRequestMemory)?;
        match &mut self.state().permit {
            Some(held) => held.merge(permit),
            none => *none = Some(permit),
        }
        Ok(())
    }

    /// Reserves more memory. This never waits, because two requests could wait for each other.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), Fault> {
        if let units @ 1.. = self.add_need(bytes)? {
            self.keep(Arc::clone(&self.memory.free).try_acquire_many_owned(units).ok())?;
        }
        self.memory.note_allocation(bytes as u64);
        Ok(())
    }

    /// Reads a body of at most `max_bytes`, and reserves memory for so many `copies` of it.
    pub(crate) async fn read(&self, max_bytes: usize, copies: usize) -> Result<Vec<u8>, Fault> {
        let broken = || Fault::Body(format!("the body is incomplete or has more than {max_bytes} bytes"));
        let announced = self.announced_bytes();
        if announced > max_bytes {
            return Err(broken());
        }
        if let units @ 1.. = self.add_need(announced * copies)? {
            let permit =
                timeout(MEMORY_TIMEOUT, Arc::clone(&self.memory.free).acquire_many_owned(units)).await;
            self.keep(permit.ok().and_then(Result::ok))?;
        }
        let mut body = self.state().unread.take().unwrap_or_default();
        let mut bytes = Vec::with_capacity(announced);
        let collect = async {
            while let Some(data) = next_data(&mut body).await {
                let data =
                    data.ok().filter(|data| bytes.len() + data.len() <= max_bytes).ok_or_else(broken)?;
                if bytes.len() + data.len() > announced {
                    // A growing vector has up to twice its length, and is copied when it grows.
                    self.reserve(data.len() * (copies + 2))?;
                }
                bytes.extend_from_slice(&data);
                // The process grows as the body arrives, not when its memory is reserved.
                self.memory.note_allocation(data.len() as u64);
            }
            Ok::<(), Fault>(())
        };
        let too_slow =
            |_| Fault::Body(format!("the body was not received within {} s", BODY_TIMEOUT.as_secs()));
        timeout(BODY_TIMEOUT, collect).await.map_err(too_slow)??;
        self.state().is_complete = true;
        Ok(bytes)
    }
}

async fn next_data(body: &mut Body) -> Option<Result<bytes::Bytes, axum::Error>> {
    let frame = poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await?;
    Some(frame.map(|frame| frame.into_data().unwrap_or_default()))
}

/// Reads a small body to its end. Returns false if it is large or broken.
async fn discard(mut body: Body) -> bool {
    let mut left = DISCARD_BYTES;
    while let Some(data) = next_data(&mut body).await {
        match data.ok().and_then(|data| left.checked_sub(data.len())) {
            Some(rest) => left = rest,
            None => return false,
        }
    }
    true
}

/// Middleware that hands the body to routes as a [`RequestBody`]. A connection with an unread body cannot be used again,
/// so the body is discarded or the client is told. Spec: RFC 9112, clause 9.6.
pub(crate) async fn manage(State(memory): State<RequestMemory>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let state = BodyState { is_complete: body.is_end_stream(), unread: Some(body), ..BodyState::default() };
    let body = RequestBody { memory, state: Arc::new(Mutex::new(state)) };
    parts.extensions.insert(body.clone());
    // Reading would ask such a client to send what nobody wants.
    let awaits_continue = parts.headers.contains_key(header::EXPECT);
    let mut response = next.run(Request::from_parts(parts, Body::empty())).await;
    body.memory.note_allocation(response.body().size_hint().lower());
    let (is_complete, unread) = {
        let mut state = body.state();
        (state.is_complete, state.unread.take().filter(|_| !awaits_continue))
    };
    drop(body);
    let is_reusable = match unread {
        Some(unread) if !is_complete => timeout(DISCARD_TIMEOUT, discard(unread)).await == Ok(true),
        _ => is_complete,
    };
    if !is_reusable {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}
