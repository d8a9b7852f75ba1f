//! Retained messages: a new subscriber gets the last one of each topic. The status of an MQTT client is its will if it has
//! gone without a DISCONNECT, and never the will of an earlier connection.

use super::service::ALARMED_AFTER;
use crate::client::Task;
use crate::model::{Connection, Message, Model, Status, TOLERANCE, status_topic};
use crate::plan::{Profile, Protocol, User};
use crate::report::{Checked, reach, record};
use crate::world::World;

/// Milliseconds within which the broker notices that a client has gone, and publishes its will.
const NOTICED_AFTER: u64 = 45_000;
/// Each topic costs a pass over all messages.
const MOST_TOPICS: usize = 20;
/// Milliseconds after which the wills of a lost node are published.
const LATE_WILL: u64 = 7_000;

/// The messages that a new subscriber gets as retained ones, unless an alarm keeps it out.
fn subscribe(world: &mut World) -> Checked<Option<Vec<usize>>> {
    let end = world.now() + ALARMED_AFTER;
    loop {
        let retained = try_to_subscribe(world)?;
        if retained.is_some() || world.has_alarm()? {
            return Ok(retained);
        } else if world.now() > end {
            let is_behind = world.model.is_cluster && world.clients.iter().any(|it| it.is_stalled);
            let cause = if is_behind { " behind stalled clients of a cluster" } else { "" };
            record(format!("service: a new MQTT subscriber is not served{cause}"), world.healthy_node());
            return Ok(None);
        }
        world.run_until(TOLERANCE, |_| false)?;
    }
}

fn try_to_subscribe(world: &mut World) -> Checked<Option<Vec<usize>>> {
    let profile = Profile { protocol: Protocol::Mqtt, ..Profile::administrator(world.healthy_node()) };
    let client = world.add_client(profile, [Task::ReadRetained, Task::RoundTrip]);
    world.settle()?;
    world.run_until(ALARMED_AFTER, |world| !world.clients[client].is_waiting())?;
    world.run_until(300, |_| false)?;
    let retained = world.clients[client].retained();
    world.clients[client].leave(&mut world.model);
    Ok(retained)
}

fn value(model: &Model, retained: &[usize], topic: &str) -> Option<usize> {
    retained.iter().copied().find(|it| model.messages[*it].address.topic() == Some(topic))
}

/// Whether `found` may be the last retained message of a topic.
fn may_be_last(model: &Model, topic: &str, found: Option<usize>) -> bool {
    let is_will = |number: usize| model.connections[model.messages[number].connection].will == Some(number);
    let of_topic = |(_, it): &(usize, &Message)| it.is_retained && it.address.topic() == Some(topic);
    let all = || model.messages.iter().enumerate().filter(of_topic);
    let Some((last, newest)) = all().rfind(|(_, it)| it.status == Status::Confirmed && it.delay == 0) else {
        return true;
    };
    let may_follow = |(number, it): &(usize, &Message)| {
        if is_will(*number) {
            it.connection >= newest.connection && model.connections[it.connection].is_doubtful()
        } else if it.connection == newest.connection {
            *number >= last || it.delay > 0
        } else {
            it.delay > 0 || !it.is_confirmed_before(newest.sent_at)
        }
    };
    match found {
        Some(found) => all().filter(may_follow).any(|(number, _)| number == found),
        None => all().filter(may_follow).any(|(_, it)| it.time_to_live.is_some()),
    }
}

/// Judges a healthy broker without alarms, while the clients are still there.
pub fn check_values(world: &mut World) -> Checked {
    let retained = world.model.messages.iter().filter(|it| it.is_retained);
    let mut topics: Vec<String> = retained.filter_map(|it| Some(it.address.topic()?.to_owned())).collect();
    topics.sort_unstable();
    topics.dedup();
    topics.drain(..topics.len().saturating_sub(MOST_TOPICS));
    if topics.is_empty() || world.model.is_restored {
        return Ok(());
    }
    if world.model.connections.iter().any(|it| it.will.is_some() && it.is_doubtful()) {
        world.run_until(LATE_WILL, |_| false)?;
    }
    let Some(retained) = subscribe(world)? else { return Ok(()) };
    for topic in topics {
        let found = value(&world.model, &retained, &topic);
        if !may_be_last(&world.model, &topic, found) {
            record(
                "retained: a subscriber does not get the last value",
                format_args!("{found:?} for {topic}"),
            );
        }
    }
    reach("retained: checked".to_owned());
    Ok(())
}

/// Judges a healthy broker without alarms, after all clients with wills have gone.
pub fn check_wills(world: &mut World) -> Checked {
    for session in 0..world.model.queues.len() {
        // A later connection cancels a will that has not been published yet.
        let last = world.model.connections.iter().rfind(|it| it.profile.session == Some(session));
        let Some(&Connection { will: Some(will), has_opened: true, is_closing: false, profile, .. }) = last
        else {
            continue;
        };
        let end = world.now() + NOTICED_AFTER;
        while (profile.user == User::Administrator || world.model.revoked.is_none())
            && let Some(retained) = subscribe(world)?
            && let found = value(&world.model, &retained, &status_topic(session))
            && found != Some(will)
        {
            if world.now() > end {
                record(
                    "will: a client has gone, and its status is not its will",
                    format_args!("{found:?}, not {will}"),
                );
                break;
            }
            world.run_until(2_000, |_| false)?;
        }
        reach("will: checked".to_owned());
    }
    Ok(())
}
