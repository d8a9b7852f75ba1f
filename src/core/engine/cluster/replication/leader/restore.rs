//! Rebuilds the guests of sources from their claims: sessions, owned queues, consumers, credit and
//! deliveries.

use super::attachment::Attachment;
use super::queues::LedQueues;
use crate::cluster::replication::member::Scope;
use crate::cluster::serving::Serving;
use crate::cluster::serving::guest::Guest;
use crate::cluster::wire::group::{ConsumerClaim, GuestClaim};
use crate::cluster::wire::{FromGuest, Reader, Record};
use fairlead_cluster_api::RunId;
use fairlead_kernel::session::Request;
use fairlead_kernel::{ConnectionId, ConsumerId, QueueId, Sequence, SessionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Attachments = BTreeMap<RunId, Attachment>;

/// Restores the claims that arrive while the leader serves. Their deliveries are void.
pub(super) fn restore_late(scope: Scope<'_>, queues: &LedQueues, attachments: &mut Attachments) {
    let guests =
        attachments.values().filter_map(Attachment::claims).flat_map(|claims| claims.guests.values());
    let consumed: BTreeSet<QueueId> =
        guests.flat_map(|guest| guest.consumers.values().map(|it| it.queue)).collect();
    let cells = || consumed.iter().filter_map(|id| queues.cell(*id));
    // A consumer must get nothing before its credit and its position are restored.
    cells().for_each(|cell| cell.with_log(|queue, _| queue.set_frozen(true)));
    restore_claims(scope, queues, attachments);
    for cell in cells() {
        scope.node.services.queues().step(cell, scope.now, |q| {
            q.queue.set_frozen(false);
            // A deleted queue has nothing to do.
            let _ = q.queue.tick(&mut q.turn);
        });
    }
}

/// Restores all claims that have arrived. The queues must be paused.
pub(super) fn restore_claims(scope: Scope<'_>, queues: &LedQueues, attachments: &mut Attachments) {
    let mut guests = Vec::new();
    for (run, attachment) in attachments.iter_mut() {
        let Some((claims, serving)) = attachment.begin_serving(scope) else { continue };
        for (connection, claim) in claims.guests {
            open(scope, serving, connection, &claim);
            guests.push((*run, connection, claim));
        }
    }
    let mut consumers = Vec::new();
    for (run, connection, claim) in &guests {
        let holders: BTreeSet<ConsumerId> = claim.held.iter().filter_map(|(_, it)| it.consumer).collect();
        consumers.extend(claim.consumers.iter().map(|(id, it)| {
            ((!holders.contains(id) && !it.has_position(), it.since), (*run, *connection), *id, it)
        }));
    }
    // The first consumer of a queue with a single active consumer, or of a name in a stream, becomes the active one.
    consumers.sort_by_key(|(order, ..)| *order);
    for (_, client, id, claim) in consumers {
        guest_of(attachments, client)
            .into_iter()
            .for_each(|guest| subscribe(scope, queues, guest, id, claim));
    }
    for (run, connection, claim) in guests {
        guest_of(attachments, (run, connection))
            .into_iter()
            .for_each(|guest| reclaim(scope, queues, guest, &claim));
    }
}

fn guest_of(attachments: &mut Attachments, (run, connection): (RunId, ConnectionId)) -> Option<&mut Guest> {
    attachments.get_mut(&run)?.serving()?.guest(connection)
}

fn open(scope: Scope<'_>, serving: &mut Serving, connection: ConnectionId, claim: &GuestClaim) {
    let open = Record::Open {
        connection,
        host: Arc::clone(&claim.host),
        actor: claim.actor.clone(),
        restricted: claim.restricted,
    };
    // A record without messages cannot be unreadable.
    let _ = serving.take(open, Reader::new(&[]), scope.now);
    let Some(connection) = serving.guest(connection).map(Guest::connection) else { return };
    for (session, claim) in &claim.sessions {
        connection.execute_locally(*session, Request::SetSessionWindow { window: claim.window }, scope.now);
        for name in &claim.owned {
            // The queue may be deleted, or another session may have taken it while the source was detached.
            let _ = connection.declarations().claim(*session, name, true, scope.now);
        }
    }
}

fn subscribe(scope: Scope<'_>, queues: &LedQueues, guest: &mut Guest, id: ConsumerId, claim: &ConsumerClaim) {
    let connection = guest.connection();
    let attached = queues
        .cell(claim.queue)
        .filter(|cell| claim.settings.browse || !cell.is_owned_by_other((connection.id(), claim.session)))
        .is_some_and(|cell| {
            connection
                .consuming()
                .attach((claim.session, id), Arc::clone(cell), claim.settings.clone(), scope.now)
                .is_ok()
        });
    if !attached {
        return guest.tell(FromGuest::Cancelled(claim.session, id));
    }
    if let Some((counted, consumer)) = claim.counted.zip(connection.subscriptions().get(id)) {
        consumer.cell().with_log(|queue, _| queue.resume_delivery_count(consumer.slot(), counted.delivered));
        connection.consuming().set_credit((claim.session, id), counted.limit, counted.drain, scope.now);
    } else if claim.settings.granted {
        connection.consuming().grant(id, claim.credit, scope.now);
    }
    if let Some(consumer) = connection.subscriptions().get(id).filter(|_| claim.seen.0 != 0) {
        consumer.cell().with_log(|queue, _| queue.resume_browsing(consumer.slot(), claim.seen));
    }
}

fn reclaim(scope: Scope<'_>, queues: &LedQueues, guest: &mut Guest, claim: &GuestClaim) {
    let mut by_holder = BTreeMap::<(SessionId, Option<ConsumerId>, QueueId), Vec<Sequence>>::new();
    for (session, delivery) in claim.held.iter() {
        by_holder.entry((session, delivery.consumer, delivery.queue)).or_default().push(delivery.sequence);
    }
    for ((session, consumer, queue), deliveries) in by_holder {
        queues.cell(queue).inspect(|cell| guest.reclaim((session, consumer), cell, &deliveries, scope.now));
    }
    if claim.is_leaving {
        guest.leave();
    }
    // This registers the guest's waker. A client that holds nothing sends no request that would do it.
    guest.send(scope.now);
}
