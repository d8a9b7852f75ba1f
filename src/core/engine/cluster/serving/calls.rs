//! Executes the operator requests and the repair requests that another node sends for this node's queues.

use crate::cluster::link::peer::Peer;
use crate::cluster::wire::calls::{Call, Returned};
use crate::cluster::wire::{Record, actions};
use crate::lifecycle::maintenance::Running;
use crate::management::action::{Completion, when_written};
use crate::management::operations::Operated;
use crate::runtime::run_blocking;
use crate::services::Services;
use crate::store::damage::exchange::{self, RepairRequest};
use std::sync::Arc;
use std::task::{Context, Poll};

/// The results that are not complete yet, with the numbers of their calls.
#[derive(Default)]
pub(crate) struct PendingReturns(Vec<(u64, Completion<Returned>)>);

impl PendingReturns {
    pub(crate) fn call(&mut self, services: &Arc<Services>, peer: &Peer, number: u64, call: Call) {
        let result = match call {
            Call::Figures => {
                peer.send_figures(services);
                Ok(Returned::default())
            }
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
            action => match actions::run(action, services) {
                Ok(completion) => return self.wait_for(peer, number, completion),
                Err(refusal) => Err(refusal),
            },
        };
        peer.send(Record::Return(number, result));
    }

    pub(crate) fn add(&mut self, peer: &Peer, number: u64, result: Operated) {
        let returned =
            async { Ok(Returned { messages: when_written(result).await?, ..Returned::default() }) };
        self.wait_for(peer, number, Box::pin(returned));
    }

    fn wait_for(&mut self, peer: &Peer, number: u64, completion: Completion<Returned>) {
        self.0.push((number, completion));
        peer.wake_with(|_| ());
    }

    pub(crate) fn poll(&mut self, peer: &Peer, context: &mut Context<'_>) {
        self.0.retain_mut(|(number, completion)| {
            let Poll::Ready(result) = completion.as_mut().poll(context) else { return true };
            peer.send(Record::Return(*number, result));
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
