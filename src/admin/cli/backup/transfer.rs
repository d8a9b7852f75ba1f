//! Copies the parts of a backup with a few threads, and shows the progress on standard error.

use super::manifest::Part;
use super::outcome::Failure;
use crate::journal::progress;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;

/// Each thread holds one part in memory.
const THREADS: usize = 3;

pub(super) struct Transfer {
    verb: &'static str,
    copied: u64,
    total: u64,
    show: Box<dyn FnMut(&str)>,
}

impl Transfer {
    pub(super) fn new(verb: &'static str, total: u64) -> Transfer {
        Transfer { verb, copied: 0, total, show: Box::new(progress()) }
    }

    /// Calls `copy` with each part, and returns the results in order. The first failure ends the work.
    pub(super) fn run<T: Send>(
        &mut self,
        parts: &[Part],
        copy: impl Fn(Part) -> Result<T, Failure> + Sync,
    ) -> Result<Vec<T>, Failure> {
        let (next, (sender, results)) = (AtomicUsize::new(0), mpsc::channel());
        let mut done = thread::scope(|scope| {
            for sender in vec![sender; THREADS] {
                let (next, copy) = (&next, &copy);
                scope.spawn(move || {
                    loop {
                        let index = next.fetch_add(1, Ordering::Relaxed);
                        let Some(part) = parts.get(index) else { return };
                        let result = copy(*part).inspect_err(|_| next.store(parts.len(), Ordering::Relaxed));
                        // The receiver outlives the threads.
                        let _ = sender.send(result.map(|value| (index, value)));
                    }
                });
            }
            let counted = results.iter().inspect(|result| {
                if let Ok((index, _)) = result {
                    self.copied += parts[*index].length;
                    (self.show)(&format!("{} {} of {} bytes", self.verb, self.copied, self.total));
                }
            });
            counted.collect::<Result<Vec<_>, Failure>>()
        })?;
        done.sort_by_key(|(index, _)| *index);
        Ok(done.into_iter().map(|(_, value)| value).collect())
    }
}
