//! The task of one bridge, which drives its pump with real time, and the task that cleans up after a deletion.

use super::Bridges;
use super::catalog::Bridge;
use super::store::{self, Control};
use crate::definition::Component;
use crate::ends::Dialer;
use crate::pump::end::{Connector, Failure, Request, Role};
use crate::pump::{Ending, Key, Pump, State, Status, setup};
use crate::route::Source;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{sleep, sleep_until, timeout};

/// The pause before the end of a `once` bridge is recorded again.
const RECORD_AGAIN: Duration = Duration::from_secs(1);
/// The time for deleting a buffer queue. Otherwise the queue stays until it expires.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs a bridge until it has finished, or until the sender of `stop` is dropped.
pub(super) async fn run(
    bridges: Arc<Bridges>,
    bridge: Arc<Bridge>,
    dialer: Dialer,
    shared: Arc<Mutex<Status>>,
    stop: oneshot::Receiver<()>,
    follows_consumers: Arc<AtomicBool>,
) {
    let (broker, mut stop) = (Arc::clone(&dialer.broker), Some(stop));
    let mut pump = Pump::new(Arc::clone(&broker), Arc::clone(&dialer.job), Arc::new(dialer));
    // The catalog may be older than the record of the previous task.
    let control = || store::read::<Control>(&broker, &store::control_key(&bridge.key)).unwrap_or_default();
    if let Some((_, left)) = control().left.filter(|(digest, _)| *digest == bridge.definition_digest()) {
        pump.continue_with(left);
    }
    let (mut timer, mut log) = (pin!(sleep_until(tokio::time::Instant::now())), Log::default());
    let mut was_paused = false;
    let ending = poll_fn(|context| {
        let now = broker.clock().now();
        if stop.take_if(|stop| Pin::new(stop).poll(context).is_ready()).is_some() {
            was_paused = control().paused;
            pump.stop(now);
        }
        pump.follow_consumers(follows_consumers.load(Ordering::Relaxed));
        if let Poll::Ready(ending) = pump.poll(context, now) {
            let state = shared.lock().state;
            *shared.lock() = Status { state, error: None, ..pump.status(now) };
            return Poll::Ready(ending);
        }
        // An early wake-up is harmless, and moving the timer at every poll would cost more.
        let deadline = broker.clock().instant(pump.next_deadline(now)).into();
        if timer.is_elapsed() || deadline < timer.deadline() {
            timer.as_mut().reset(deadline);
        }
        if timer.as_mut().poll(context).is_ready() {
            context.waker().wake_by_ref();
        }
        if stop.is_some() {
            let status = pump.status(now);
            log.update(&bridge.key, &status);
            *shared.lock() = status;
        }
        Poll::Pending
    })
    .await;
    if let Some(left) = pump.left_to_move().filter(|_| ending == Ending::Stopped && was_paused) {
        let record = |control: &mut Control| control.left = Some((bridge.definition_digest(), left));
        if let Err(error) = bridges.change_control(&bridge.key, record).await {
            let (vhost, bridge) = (&*bridge.key.0, &*bridge.key.1);
            tracing::warn!(vhost, bridge, %error, "cannot record the progress of a paused bridge");
        }
    }
    while ending != Ending::Stopped && !record_finish(&bridges, &bridge, ending).await {
        let Some(stop) = &mut stop else { return };
        tokio::select! {
            _ = stop => return,
            () = sleep(RECORD_AGAIN) => {}
        }
    }
}

/// Returns false if the change could not be stored.
async fn record_finish(bridges: &Bridges, bridge: &Bridge, ending: Ending) -> bool {
    let (vhost, name) = (&*bridge.key.0, &*bridge.key.1);
    // A migration still needs the counts.
    let is_obsolete =
        ending == Ending::SourceDeleted && !bridge.route.as_ref().is_ok_and(|it| it.is_migration);
    let deleted = bridge.record.as_ref().filter(|it| it.0 == Component::Shovel || is_obsolete);
    let result = if let Some((component, key)) = deleted {
        // It may have been replaced or deleted meanwhile. A bridge whose `when` has changed is then started again.
        let is_same =
            bridges.definitions.find(*component, key).is_some_and(|(it, _)| it.value == bridge.definition);
        if is_same { bridges.definitions.delete(*component, key, None).await } else { Ok(()) }
    } else {
        // A migration changes its records in the definition while the bridge runs.
        let source = |it: &Bridge| {
            it.route.as_ref().ok().filter(|it| it.is_migration).map(|it| (it.from.clone(), it.source.clone()))
        };
        let current = bridges.catalog().bridges.get(&bridge.key).cloned();
        let current = current.filter(|it| ending == Ending::SourceDeleted && source(it) == source(bridge));
        let digest = current.as_deref().unwrap_or(bridge).definition_digest();
        bridges.change_control(&bridge.key, |control| control.finished = Some(digest)).await
    };
    match &result {
        Ok(()) if ending == Ending::SourceDeleted => tracing::info!(
            vhost,
            bridge = name,
            "a bridge has ended, because its source queue does not exist"
        ),
        Ok(()) => tracing::info!(vhost, bridge = name, "a bridge has finished"),
        Err(error) => {
            tracing::warn!(vhost, bridge = name, %error, "cannot record that a bridge has finished")
        }
    }
    result.is_ok()
}

/// Logs each new problem once, and the recovery from it.
#[derive(Default)]
struct Log {
    /// The problem of the last line. It is `None` before the first line.
    last: Option<Option<String>>,
    was_holding: bool,
}

impl Log {
    fn update(&mut self, (vhost, name): &Key, status: &Status) {
        let (vhost, bridge) = (&**vhost, &**name);
        if !std::mem::replace(&mut self.was_holding, status.held > 0) && status.held > 0 {
            tracing::warn!(vhost, bridge, error = status.error, "a bridge cannot read a message");
        }
        let problem =
            status.error.as_ref().filter(|_| matches!(status.state, State::Retrying | State::Blocked));
        if status.state == State::Starting || self.last.as_ref().is_some_and(|last| last.as_ref() == problem)
        {
            return;
        }
        match problem {
            Some(error) if status.state == State::Blocked => {
                tracing::warn!(vhost, bridge, error, "a bridge is blocked")
            }
            Some(error) => tracing::warn!(vhost, bridge, error, "a bridge has failed and will retry"),
            None => tracing::info!(vhost, bridge, "a bridge is running"),
        }
        self.last = Some(problem.cloned());
    }
}

/// Deletes the buffer queue and the stored state of a bridge that was deleted.
pub(super) async fn clean_up(bridges: Arc<Bridges>, bridge: Arc<Bridge>, dialer: Option<Dialer>) {
    let (broker, key) = (&bridges.broker, &bridge.key);
    let (vhost, name) = (&*key.0, &*key.1);
    if bridge.keeps_buffer {
        return;
    }
    // The node may pause at any point, while another one starts a bridge of the same name. The lease is read first.
    let is_deleted = || !broker.hosting().is_cut_off() && !bridges.catalog().bridges.contains_key(key);
    if let Some(dialer) = dialer.filter(|it| matches!(it.job.route.source, Source::Exchange(_))) {
        let deleted = timeout(CLEANUP_TIMEOUT, delete_buffer(&dialer, is_deleted)).await;
        if let Err(error) = deleted.unwrap_or_else(|_| Err(Failure::other("the source did not answer"))) {
            let queue = dialer.job.source_queue();
            tracing::warn!(vhost, bridge = name, queue, %error, "cannot delete the buffer queue of a deleted bridge");
            // A queue of this cluster returns with its node, whereas a remote broker may be gone for good.
            if dialer.job.route.from.remote().is_none() {
                return;
            }
        }
    }
    if !is_deleted() {
        return;
    }
    let bindings = store::bindings(broker, key).into_keys().map(|id| (id, None)).collect();
    let mut result = store::record_bindings(broker, key, bindings).await;
    // The controls of the other bridges are deleted with their definitions.
    if super::catalog::is_reserved(name) && bridge.control != Control::default() {
        result = result.and(
            bridges.change_control(key, |it| *it = Control::default()).await.map_err(|it| it.to_string()),
        );
    }
    if let changes @ [_, ..] = &store::forget_deleted(broker, key)[..] {
        result = result.and(store::write(broker, changes.to_vec()).await.map_err(|it| it.to_string()));
    }
    if let Err(error) = result {
        tracing::warn!(vhost, bridge = name, error, "cannot delete the stored state of a deleted bridge");
    }
}

async fn delete_buffer(dialer: &Dialer, is_deleted: impl Fn() -> bool) -> Result<(), Failure> {
    let (from, clock) = (&dialer.job.route.from, dialer.broker.clock());
    let mut connected = dialer.connect(from, Role::Source, 0).await;
    for attempt in 1..from.remote().map_or(1, |remote| remote.endpoints.len()) {
        if connected.is_err() {
            connected = dialer.connect(from, Role::Source, attempt).await;
        }
    }
    let (mut end, queue) = (connected?, dialer.job.source_queue());
    // In AMQP 0-10, deleting a missing queue is an error.
    let deleted = match setup::call(&mut *end, clock, Request::InspectQueue(queue.clone())).await {
        Err(failure) if failure.cause == crate::pump::end::Cause::NotFound => Ok(()),
        _ if !is_deleted() => Ok(()),
        _ => setup::call(&mut *end, clock, Request::DeleteQueue(queue)).await.map(drop),
    };
    poll_fn(|context| end.poll_close(context, clock.now())).await;
    deleted
}
