//! Sessions, with which a browser stays logged in without keeping the password.
//!
//! A session lives in the memory of the node that issued it. Other nodes ask that node.
//!
//! - `handlers`: `/api/session`.
//! - `secrets`: the cookie and the header.
//! - `sign_on`: single sign-on, which ends in a token instead of a session.
//! - `store`: limits, expiry and the cache.

mod handlers;
mod secrets;
mod sign_on;
mod store;

pub use handlers::relaxed_logins;
pub(crate) use handlers::{add, is_public};
pub(crate) use secrets::{HEADER, SessionId};
pub use sign_on::{SignOnProof, SignOnProvider, SignOnStart, SignOnToken};
pub(crate) use store::Login;

use crate::AppState;
use crate::answers::Fault;
use crate::cluster::full_name;
use crate::events::unix_milliseconds;
use crate::peers::{self, PeerRequest};
use axum::http::HeaderMap;
use fairlead_cluster::NodeState;
use fairlead_engine::access::Subject;
use fairlead_engine::administration::Administration;
use secrets::Secrets;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use store::{Issued, Remote};

/// The sessions that this node knows.
#[derive(Default)]
pub(crate) struct Sessions {
    issued: Mutex<Issued<Subject>>,
    remote: Mutex<Remote>,
}

impl Sessions {
    fn issued(&self) -> MutexGuard<'_, Issued<Subject>> {
        self.issued.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn remote(&self) -> MutexGuard<'_, Remote> {
        self.remote.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a session that this node has issued, unless it has ended.
    pub(crate) fn find_issued(&self, id: &SessionId, users: &Administration) -> Option<Login> {
        self.issued().find(id, unix_milliseconds(), |subject| users.is_valid(subject))
    }

    pub(crate) fn end(&self, id: &SessionId) {
        self.issued().remove(id);
        self.remote().remove(id);
    }
}

/// Checks the session of a request. Returns `None` if the header is absent, because a cookie alone is not a credential.
pub(crate) async fn verify(state: &AppState, headers: &HeaderMap) -> Result<Option<Login>, Fault> {
    if !headers.contains_key(HEADER) {
        return Ok(None);
    }
    let secrets = Secrets::read(headers).ok_or(Fault::SessionRefused)?;
    find(state, &secrets).await?.ok_or(Fault::SessionRefused).map(Some)
}

/// Returns `None` if the session has ended, and an error if its issuer may still confirm it later.
async fn find(state: &AppState, secrets: &Secrets) -> Result<Option<Login>, Fault> {
    let (id, sessions) = (secrets.id(), &state.sessions);
    let other_issuer = secrets.issuer().filter(|issuer| **issuer != *state.options.node);
    let Some((issuer, cluster)) = other_issuer.zip(state.options.cluster.as_ref()) else {
        return Ok(sessions.find_issued(&id, &state.administration));
    };
    let asked_at = Instant::now();
    if let Some(login) = sessions.remote().find(&id, asked_at) {
        return Ok(Some(login));
    }
    let node = cluster.status().nodes.into_iter().find(|node| full_name(&node.name) == issuer);
    let Some(node) = node.filter(|node| node.state != NodeState::Down) else { return Ok(None) };
    // Calls to a silent node would accumulate on its link.
    if node.state == NodeState::Up
        && let Some(login) =
            peers::ask_one::<Option<Login>>(state, &node.name, &PeerRequest::Session(id)).await
    {
        sessions.remote().record_response(&node.name, id, login.clone(), asked_at);
        return Ok(login);
    }
    let may_return = sessions.remote().record_failure(node.name, asked_at);
    if may_return { Err(Fault::SessionUnverified) } else { Ok(None) }
}
