//! Accepts connections from other nodes, with limits on their number and a handshake timeout.

use std::collections::VecDeque;
use std::sync::Arc;

use fairlead_consensus::{Lane, unless};
use tokio::sync::{Semaphore, oneshot};

use super::conversation::Conversation;
use super::handshake::{self, Purpose, TIME_LIMIT};
use super::{Failure, lanes, printable};
use crate::state::Shared;
use crate::{Incoming, MAX_NODES, link};

/// The most handshakes at a time. The oldest gives way, so silent strangers do not keep members out.
pub const MAX_HANDSHAKES: usize = 2 * MAX_NODES;
/// The most accepted connections.
const MAX_CONNECTIONS: usize = 8 * MAX_NODES;

pub async fn run(shared: Arc<Shared>) {
    let mut handshakes: VecDeque<oneshot::Sender<()>> = VecDeque::new();
    let places = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let incoming = shared.transport.accept().await;
        handshakes.retain(|handshake| !handshake.is_closed());
        if handshakes.len() == MAX_HANDSHAKES {
            handshakes.pop_front();
        }
        let (handshake, displaced) = oneshot::channel();
        handshakes.push_back(handshake);
        shared.scope.spawn(serve(Arc::clone(&shared), incoming, displaced, Arc::clone(&places)));
    }
}

async fn serve(
    shared: Arc<Shared>,
    incoming: Incoming,
    displaced: oneshot::Receiver<()>,
    places: Arc<Semaphore>,
) {
    let mut name = None;
    let greeting = async {
        let mut stream = incoming.stream.await.map_err(|reason| Failure::Rejected(printable(&reason)))?;
        let hello = handshake::accept(&shared, &mut *stream, &incoming.from, &mut name).await?;
        let full = |_| Failure::Rejected(format!("the limit of {MAX_CONNECTIONS} connections is reached"));
        Ok((stream, hello, places.try_acquire().map_err(full)?))
    };
    let greeted = match unless(shared.runtime.within(TIME_LIMIT, greeting), displaced).await {
        Some(Some(result)) => result,
        Some(None) => {
            Err(Failure::Rejected(format!("it has not finished the handshake within {TIME_LIMIT:?}")))
        }
        None => Err(Failure::Rejected(format!(
            "it is the oldest of {MAX_HANDSHAKES} pending handshakes, which is the limit"
        ))),
    };
    let failure = match greeted {
        Ok((stream, hello, _place)) => match hello.purpose {
            Purpose::Link => {
                let accepting = link::accept(&shared, stream, &hello);
                shared.runtime.within(TIME_LIMIT, accepting).await.and_then(Result::err)
            }
            Purpose::Log => Some(lanes::serve(&shared, stream, &hello, Lane::Log).await),
            Purpose::Snapshot => Some(lanes::serve(&shared, stream, &hello, Lane::Snapshot).await),
            Purpose::Introduction | Purpose::Control | Purpose::Bulk => {
                Some(Conversation::new(&shared, stream, &hello, None).run().await)
            }
        },
        Err(failure) => Some(failure),
    };
    if let Some(Failure::Rejected(reason)) = failure {
        // Without the port, each attempt gives the same line.
        let host = incoming.from.rsplit_once(':').map_or(&*incoming.from, |(host, _)| host);
        let name = name.map(|name| format!(" of {name:?}")).unwrap_or_default();
        shared.lock().refused_connections += 1;
        shared.warn(format!("refused a cluster connection{name} from {host}: {reason}"));
    }
}
