//! Executes the operator requests and the repair requests that another node sends for this node's queues.

use crate::cluster::link::peer::Peer;
use crate::cluster::wire::Record;
use crate::cluster::wire::calls::{Call, Returned};
use crate::lifecycle::maintenance::Running;
use crate::management::LocalOperations;
use crate::management::operations::Operated;
use crate::management::search::Found;
use crate::management::{fair_keys, streams};
use crate::runtime::{BoxFuture, run_blocking};
use crate::services::Services;
use crate::store::damage::exchange::{self, RepairRequest};
use fairlead_kernel::Refusal;
use std::sync::Arc;
use std::task::{Context, Poll};

/// Operations whose results wait for the disk, with the numbers of their calls.
#[derive(Default)]
pub(crate) struct PendingReturns {
    operations: Vec<(u64, Operated)>,
    searches: Vec<(u64, BoxFuture<'static, Result<Found, Refusal>>)>,
}

impl PendingReturns {
    pub(crate) fn call(&mut self, services: &Arc<Services>, peer: &Peer, number: u64, call: Call) {
        let result = match call {
            Call::Figures => {
                peer.send_figures(services);
                Ok(Returned::default())
            }
            Call::Groups(host, queue) => Ok(Returned {
                groups: LocalOperations(services).groups(&host, &queue),
                ..Returned::default()
            }),
            Call::Operate(host, queue, operation) => {
                match LocalOperations(services).operate(&host, &queue, &operation) {
                    Ok(operated) => return self.add(peer, number, operated),
                    Err(refusal) => Err(refusal),
                }
            }
            Call::Search(search) => {
                self.searches.push((number, Box::pin(search.run(Arc::clone(services)))));
                peer.wake_with(|_| ());
                return;
            }
            Call::Discard(discard) => match discard.run(services) {
                Ok(operated) => return self.add(peer, number, operated),
                Err(refusal) => Err(refusal),
            },
            Call::FairKeys(host, queue, count) => fair_keys::list(services, &host, &queue, count)
                .map(|keys| Returned { keys: Some(keys.into()), ..Returned::default() }),
            Call::DiscardKey(host, queue, key) => match fair_keys::discard(services, &host, &queue, &key) {
                Ok(operated) => return self.add(peer, number, operated),
                Err(refusal) => Err(refusal),
            },
            Call::StreamReport(queue) => streams::report(services, queue)
                .map(|report| Returned { stream: Some(report.into()), ..Returned::default() }),
            Call::Stream(queue, request) => match request.run(services, queue) {
                Ok(operated) => return self.add(peer, number, operated),
                Err(refusal) => Err(refusal),
            },
            Call::Barrier => Ok(Returned::default()),
            Call::ClaimClientId(claim) => services
                .connections()
                .client_ids
                .contest(&claim, services.clock().now())
                .map(|()| Returned::default()),
            Call::Clients(query) => {
                Ok(Returned { clients: Some(Box::new(query.answer(services))), ..Returned::default() })
            }
            Call::Repair(request) => return supply(services, peer, number, &request),
            // `Serving` executes these.
            Call::Transaction(_) | Call::Backup(..) | Call::Copy(_) | Call::Flush(_) => return,
        };
        peer.send(Record::Return(number, result));
    }

    pub(crate) fn add(&mut self, peer: &Peer, number: u64, result: Operated) {
        self.operations.push((number, result));
        peer.wake_with(|_| ());
    }

    pub(crate) fn poll(&mut self, peer: &Peer, context: &mut Context<'_>) {
        self.searches.retain_mut(|(number, search)| {
            let Poll::Ready(result) = search.as_mut().poll(context) else { return true };
            let result = result.map(|found| Returned { found: Some(Box::new(found)), ..Returned::default() });
            peer.send(Record::Return(*number, result));
            false
        });
        self.operations.retain_mut(|(number, operated)| {
            let Poll::Ready(result) = operated.poll_on_disk(context) else { return true };
            let result = result.map(|messages| Returned { messages, ..Returned::default() });
            peer.send(Record::Return(*number, result.map_err(|_| Refusal::ShuttingDown)));
            false
        });
    }
}

/// Sends the entries or messages that another replica cannot read.
fn supply(services: &Services, peer: &Peer, number: u64, request: &RepairRequest) {
    let supplied = run_blocking(|| exchange::supply(services.store()?, &Running(services), request));
    let (answer, data) = supplied.unzip();
    peer.write(|writer| {
        writer.records(&data.unwrap_or_default());
        Record::Return(number, Ok(Returned { repair: answer.map(Box::new), ..Returned::default() }))
    });
}
