//! Ends the connections and the background tasks of a broker that has been told to stop.

use super::signals::{SignalAction, Signals};
use crate::net::server::Service;
use fairlead_engine::Broker;
use fairlead_management::Life;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// How often a stopping broker checks whether its clients and groups are gone.
const DRAIN_STEP: Duration = Duration::from_millis(10);

/// The engine's background tasks, as far as a stopping broker has to end them.
pub(super) struct Tasks {
    janitor: JoinHandle<()>,
    mqtt_owner: JoinHandle<()>,
}

impl Tasks {
    pub(super) fn start(service: &Service) -> Tasks {
        let janitor = tokio::spawn(Arc::clone(&service.broker).run_janitor());
        let mqtt_owner =
            tokio::spawn(fairlead_mqtt_owner::Service::new(Arc::clone(&service.mqtt_commands)).run());
        // This task ends with the runtime, because closing connections still wait for syncs.
        tokio::spawn(Arc::clone(&service.broker).run_group_commit());
        Tasks { janitor, mqtt_owner }
    }

    /// Ends the work for clients, of which the broker must no longer accept any.
    pub(super) async fn stop(self, service: &Service, drain_time: Duration, second_signal: impl Future) {
        let Tasks { janitor, mqtt_owner } = self;
        service.bridges.stop().await;
        drain(&service.broker, drain_time, second_signal).await;
        // It has published the wills of the drained connections, and must leave the inbox to the next leader.
        mqtt_owner.abort();
        let _ = mqtt_owner.await;
        hand_over_groups(&service.broker).await;
        service.sessions.close();
        janitor.abort();
        // The task may still be running. It has to finish its current work before the journal is closed.
        let _ = janitor.await;
    }
}

/// Keeps serving for `time` while health probes say that the broker is not ready, so that clients are sent
/// elsewhere before they would be refused. A second request to stop ends this early.
pub(super) async fn leave(life: &Life, time: Duration, signals: &mut Signals) {
    if time.is_zero() {
        return;
    }
    tracing::info!(
        seconds = time.as_secs_f64(),
        "shutdown delay started: reporting not ready, but still serving clients"
    );
    life.leave();
    let end = Instant::now() + time;
    while let Ok(action) = timeout_at(end, signals.next()).await {
        if action == SignalAction::Stop {
            tracing::warn!("second stop signal received; skipping the shutdown delay");
            return;
        }
    }
}

/// Closes all connections. Waits until they are gone, `time` is over, or the process is told to stop once
/// more.
async fn drain(broker: &Broker, time: Duration, second_signal: impl Future) {
    tracing::info!(connections = broker.connection_count(), "draining");
    broker.drain();
    let (end, mut second_signal) = (Instant::now() + time, pin!(second_signal));
    while broker.connection_count() > 0 {
        tokio::select! {
            () = sleep(DRAIN_STEP) => {}
            () = sleep_until(end) => {
                tracing::warn!(connections = broker.connection_count(), "connection drain timed out");
                return;
            }
            _ = &mut second_signal => {
                tracing::warn!(
                    connections = broker.connection_count(),
                    "second stop signal received; skipping connection drain"
                );
                return;
            }
        }
    }
}

/// Hands the replicated queues that this node leads to other nodes, so that their clients hardly notice the
/// shutdown.
async fn hand_over_groups(broker: &Broker) {
    const WITHIN: Duration = Duration::from_secs(3);
    let Some(engine) = broker.node() else { return };
    engine.leave_groups();
    let end = Instant::now() + WITHIN;
    while !engine.has_left_groups() {
        if Instant::now() >= end {
            return tracing::warn!(
                "the handover of replicated queues timed out; their groups elect new leaders"
            );
        }
        sleep(DRAIN_STEP).await;
    }
}
