//! The tasks of one node. They end together, and a panic in one task ends all of them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};

use futures::FutureExt;
use futures::future::{AbortHandle, abortable};
use parking_lot::Mutex;

use crate::{Boxed, Runtime};

/// Called with the reason when a node cannot go on.
pub type Fatal = Arc<dyn Fn(&str) + Send + Sync>;

thread_local! {
    /// openraft asks for the time and for tasks without saying for which node.
    static CURRENT: RefCell<Option<Arc<Scope>>> = const { RefCell::new(None) };
}

/// The tasks of one node.
pub struct Scope {
    pub(crate) runtime: Arc<dyn Runtime>,
    fatal: Fatal,
    tasks: Mutex<Tasks>,
}

#[derive(Default)]
struct Tasks {
    running: BTreeMap<u64, AbortHandle>,
    children: Vec<Weak<Scope>>,
    last: u64,
    stopped: bool,
}

/// Puts the outer scope back, also after a panic.
struct Entered(Option<Arc<Scope>>);

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

impl Scope {
    /// A scope without tasks.
    pub fn new(runtime: Arc<dyn Runtime>, fatal: Fatal) -> Arc<Self> {
        Arc::new(Self { runtime, fatal, tasks: Mutex::default() })
    }

    /// A scope that can be stopped alone. It also stops with this scope, and its failure is a failure of this scope.
    pub(crate) fn child(self: &Arc<Self>) -> Arc<Self> {
        let parent = Arc::clone(self);
        let child = Self::new(Arc::clone(&self.runtime), Arc::new(move |reason| parent.fail(reason)));
        let mut tasks = self.tasks.lock();
        child.tasks.lock().stopped = tasks.stopped;
        tasks.children.retain(|child| child.strong_count() > 0);
        tasks.children.push(Arc::downgrade(&child));
        child
    }

    /// Run a task until it ends, is aborted, or the scope stops.
    pub fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        self.spawn_boxed(Box::pin(task))
    }

    fn spawn_boxed(self: &Arc<Self>, task: Boxed<()>) -> AbortHandle {
        let (task, handle) = abortable(AssertUnwindSafe(self.enter(task)).catch_unwind());
        let mut tasks = self.tasks.lock();
        if tasks.stopped {
            return handle;
        }
        tasks.last += 1;
        let (number, scope) = (tasks.last, Arc::clone(self));
        tasks.running.insert(number, handle.clone());
        drop(tasks);
        self.runtime.spawn(Box::pin(async move {
            if let Ok(Err(panic)) = task.await {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
                scope.fail(&format!("a cluster task panicked: {text}"));
            }
            scope.tasks.lock().running.remove(&number);
        }));
        handle
    }

    /// End all tasks. False if that was done before.
    pub fn stop(&self) -> bool {
        let tasks = std::mem::replace(&mut *self.tasks.lock(), Tasks { stopped: true, ..Tasks::default() });
        // The children stop first, so that they do not mistake the end of other tasks for a failure.
        for child in tasks.children.iter().filter_map(Weak::upgrade) {
            child.stop();
        }
        tasks.running.values().for_each(AbortHandle::abort);
        !tasks.stopped
    }

    /// Whether the tasks were ended.
    pub fn is_stopped(&self) -> bool {
        self.tasks.lock().stopped
    }

    /// End all tasks, and report the first reason.
    pub fn fail(&self, reason: &str) {
        if self.stop() {
            (self.fatal)(reason);
        }
    }

    /// Make this the current scope whenever the future is polled.
    pub(crate) fn enter<T: 'static>(self: &Arc<Self>, mut future: Boxed<T>) -> Boxed<T> {
        let scope = Arc::clone(self);
        Box::pin(poll_fn(move |context| {
            let _entered = Entered(CURRENT.replace(Some(Arc::clone(&scope))));
            future.as_mut().poll(context)
        }))
    }

    pub(crate) fn current() -> Arc<Self> {
        CURRENT
            .with_borrow(Clone::clone)
            .unwrap_or_else(|| unreachable!("openraft is only called in a scope"))
    }
}
