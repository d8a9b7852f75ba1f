//! Limits the memory used by responses that clients have not read yet.
//!
//! A list from a large broker takes tens of megabytes, and a client may request one and never read it. While too many
//! bytes are unread, new requests wait before their handlers run. A party that has read all its responses never waits, so
//! that the users of one virtual host cannot stop the others or the administrators.

use crate::AppState;
use crate::access::{Caller, Party};
use crate::answers::Fault;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use fairlead_engine::budget;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// No answer is made while this many bytes are unread, or their share of a small memory limit. The last answer of each
/// party may exceed that, so that even the longest list can be read.
const MAX_UNREAD: u64 = 64 << 20;
/// How long a request waits for others to be read.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// The number of unread bytes of each party that has some.
#[derive(Clone, Debug)]
pub(crate) struct UnreadBytes(Arc<watch::Sender<HashMap<Party, usize>>>);

impl Default for UnreadBytes {
    fn default() -> UnreadBytes {
        UnreadBytes(Arc::new(watch::Sender::new(HashMap::new())))
    }
}

/// An answer that is being sent. The connection drops it when the client has taken the last byte or is gone.
struct Sending {
    answer: Bytes,
    party: Party,
    unread: UnreadBytes,
}

impl UnreadBytes {
    fn send(&self, party: Party, answer: Bytes) -> Bytes {
        self.0.send_modify(|all| *all.entry(party.clone()).or_default() += answer.len());
        Bytes::from_owner(Sending { answer, party, unread: self.clone() })
    }

    /// Waits until another answer may be made.
    async fn wait_for_room(&self, party: &Party, limit: u64) {
        // This fails only when there is no sender, and `self` is one.
        let _ = self.0.subscribe().wait_for(|all| has_room(all, party, limit)).await;
    }
}

fn has_room(all: &HashMap<Party, usize>, party: &Party, limit: u64) -> bool {
    !all.contains_key(party) || (all.values().sum::<usize>() as u64) < limit
}

fn limit_of(state: &AppState) -> u64 {
    budget::HTTP_RESPONSES.of(state.broker.memory().limit()).min(MAX_UNREAD)
}

/// Checks again for a request that has waited for its turn, during which the earlier ones have made their answers.
pub(crate) fn check_room(state: &AppState, caller: &Caller) -> Result<(), Fault> {
    let party = caller.party(state);
    has_room(&state.unread.0.borrow(), &party, limit_of(state)).ok_or(Fault::TooMuchUnread)
}

impl AsRef<[u8]> for Sending {
    fn as_ref(&self) -> &[u8] {
        &self.answer
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        self.unread.0.send_modify(|all| {
            *all.entry(self.party.clone()).or_default() -= self.answer.len();
            all.retain(|_, bytes| *bytes > 0);
        });
    }
}

/// Middleware that makes a request wait until there is room for its answer, and counts the answer.
pub(crate) async fn limit_unread(
    State(state): State<AppState>,
    request: Request,
    next: Next,
) -> Result<Response, Fault> {
    let party = request.extensions().get::<Caller>().map_or(Party::Anonymous, |caller| caller.party(&state));
    timeout(MAX_WAIT, state.unread.wait_for_room(&party, limit_of(&state)))
        .await
        .map_err(|_| Fault::TooMuchUnread)?;
    let (head, body) = next.run(request).await.into_parts();
    // All answers are completely in memory already.
    let answer = to_bytes(body, usize::MAX).await.map_err(|_| Fault::Ending)?;
    Ok(Response::from_parts(head, Body::from(state.unread.send(party, answer))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::ready;

    async fn has_room(unread: &UnreadBytes) -> bool {
        tokio::select! {
            biased;
            () = unread.wait_for_room(&Party::Anonymous, MAX_UNREAD) => true,
            () = ready(()) => false,
        }
    }

    #[tokio::test]
    async fn the_next_answer_waits_until_enough_was_read() {
        let unread = UnreadBytes::default();
        let small = unread.send(Party::Anonymous, Bytes::from_static(b"small"));
        assert!(has_room(&unread).await);
        let large = unread.send(Party::Anonymous, Bytes::from(vec![0; MAX_UNREAD as usize]));
        assert!(!has_room(&unread).await);
        // Written parts keep the whole answer in memory until the last part is dropped.
        let rest = large.slice(1..);
        drop(large);
        assert!(!has_room(&unread).await);
        drop(rest);
        assert!(has_room(&unread).await);
        drop(small);
        assert!(unread.0.borrow().is_empty());
    }
}
