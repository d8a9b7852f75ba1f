//! The one export that a broker offers at a time, and the limits that end it without its client.

use crate::answers::Fault;
use fairlead_engine::cluster::Export;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// An export ends if its client sends no request for this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// An export ends after this time, even if its client is still reading.
const LONGEST: Duration = Duration::from_secs(24 * 3600);

/// The current export, shared by all requests.
#[derive(Clone, Default)]
pub(crate) struct Slot(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    current: Option<Current>,
    /// The last export that a limit has ended, with the reason.
    expired: Option<(u64, &'static str)>,
}

struct Current {
    id: u64,
    began: Instant,
    used: Instant,
    /// `None` until the client has asked for the files.
    files: Option<Arc<Export>>,
}

/// The result of checking the limits of an export.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Checked {
    Running,
    Ended,
    Expired(&'static str),
}

impl State {
    fn renew(&mut self, id: u64, now: Instant) -> Result<&mut Current, Fault> {
        let expired = self.expired.filter(|(expired, _)| *expired == id);
        let reason = expired.map_or("it has ended, or the broker has restarted", |(_, reason)| reason);
        let current = self.current.as_mut().filter(|it| it.id == id).ok_or(Fault::NoExport { id, reason })?;
        current.used = now;
        Ok(current)
    }
}

impl Slot {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the slot. Returns false if this export already has it.
    pub(super) fn reserve(&self, id: u64, now: Instant) -> Result<bool, Fault> {
        let mut state = self.lock();
        match &state.current {
            Some(current) if current.id == id => Ok(false),
            Some(_) => Err(Fault::ExportRunning),
            None => {
                state.current = Some(Current { id, began: now, used: now, files: None });
                Ok(true)
            }
        }
    }

    /// Restarts the idle timeout of an export, and returns its files if they were opened.
    pub(super) fn renew(&self, id: u64, now: Instant) -> Result<Option<Arc<Export>>, Fault> {
        Ok(self.lock().renew(id, now)?.files.clone())
    }

    /// Stores the files of an export, unless it has some. Returns the files that it has now.
    pub(super) fn open(&self, id: u64, files: Export, now: Instant) -> Result<Arc<Export>, Fault> {
        Ok(Arc::clone(self.lock().renew(id, now)?.files.get_or_insert_with(|| Arc::new(files))))
    }

    /// Frees the slot. Returns false if this export does not have it.
    pub(super) fn release(&self, id: u64) -> bool {
        self.lock().current.take_if(|current| current.id == id).is_some()
    }

    /// Ends an export if it has reached a limit.
    pub(super) fn check(&self, id: u64, now: Instant) -> Checked {
        let mut state = self.lock();
        let Some(current) = state.current.as_ref().filter(|it| it.id == id) else { return Checked::Ended };
        let reason = if now >= current.used + IDLE_TIMEOUT {
            "its client sent no request for 30 s"
        } else if now >= current.began + LONGEST {
            "it lasted for 24 hours"
        } else if current.files.as_ref().is_some_and(|files| files.withholds_scarce_space()) {
            "the broker needed its disk space, because the disk alarm is on"
        } else {
            return Checked::Running;
        };
        *state = State { current: None, expired: Some((id, reason)) };
        Checked::Expired(reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_client_loses_the_slot_and_learns_why() {
        let (slot, start) = (Slot::default(), Instant::now());
        assert!(slot.reserve(1, start).unwrap());
        assert!(!slot.reserve(1, start).unwrap());
        assert!(matches!(slot.reserve(2, start), Err(Fault::ExportRunning)));
        assert!(!slot.release(2));
        let renewed = start + IDLE_TIMEOUT / 2;
        assert!(slot.renew(1, renewed).is_ok());
        assert_eq!(slot.check(1, start + IDLE_TIMEOUT), Checked::Running);
        assert!(matches!(slot.check(1, renewed + IDLE_TIMEOUT), Checked::Expired(_)));
        assert!(slot.reserve(2, start).unwrap());
        assert!(slot.renew(1, start).err().unwrap().to_string().contains("no request for 30 s"));
        assert_eq!(slot.check(1, start), Checked::Ended);
    }

    #[test]
    fn a_client_cannot_keep_the_slot_by_renewing_it() {
        let (slot, start) = (Slot::default(), Instant::now());
        slot.reserve(1, start).unwrap();
        assert!(slot.renew(1, start + LONGEST).is_ok());
        assert_eq!(slot.check(1, start + LONGEST), Checked::Expired("it lasted for 24 hours"));
    }
}
