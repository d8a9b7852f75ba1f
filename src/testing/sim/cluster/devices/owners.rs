//! The task of each process that runs MQTT's agent and owner.

use crate::cluster::world::World;
use fairlead_engine::Broker;
use fairlead_mqtt_owner::{Service, Submissions};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

struct OwnerTask {
    broker: Arc<Broker>,
    submissions: Arc<Submissions>,
    service: Service,
    woken: Arc<Woken>,
    /// The true time of the next timeout.
    timeout: u64,
    is_paused: bool,
}

impl OwnerTask {
    fn new(broker: &Arc<Broker>) -> OwnerTask {
        let submissions = Submissions::new(broker);
        OwnerTask {
            broker: Arc::clone(broker),
            service: Service::new(Arc::clone(&submissions)),
            submissions,
            woken: Arc::default(),
            timeout: 0,
            is_paused: false,
        }
    }

    fn next_due(&self) -> Option<u64> {
        (!self.is_paused).then(|| if self.woken.0.load(Ordering::Relaxed) { 0 } else { self.timeout })
    }
}

/// The tasks by node.
#[derive(Default)]
pub(super) struct Owners(BTreeMap<usize, OwnerTask>);

impl Owners {
    pub fn link(&self, node: usize) -> Option<Arc<Submissions>> {
        self.0.get(&node).map(|task| Arc::clone(&task.submissions))
    }

    pub fn next_due(&self) -> Option<u64> {
        self.0.values().filter_map(OwnerTask::next_due).min()
    }

    pub fn step(&mut self, World { machines, random, witness, .. }: &mut World) {
        let time = witness.time.now();
        self.0.retain(|node, task| {
            machines[*node].process.as_ref().is_some_and(|it| Arc::ptr_eq(&it.broker, &task.broker))
        });
        for (node, machine) in machines.iter_mut().enumerate() {
            let Some(process) = &mut machine.process else { continue };
            let task = self.0.entry(node).or_insert_with(|| OwnerTask::new(&process.broker));
            task.is_paused = process.paused;
            if task.next_due().is_some_and(|due| due <= time) {
                task.woken.0.store(false, Ordering::Relaxed);
                let (now, waker) = (process.now(), Waker::from(Arc::clone(&task.woken)));
                let next = task.service.poll(&mut Context::from_waker(&waker), now);
                task.timeout = time + 1 + next.since(now).as_millis() as u64;
                process.wake_writers(time, random);
            }
        }
    }
}
