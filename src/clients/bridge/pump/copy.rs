//! Copies a stream: finds the last message that the target has, and gives each delivery its offset as an id.
//!
//! The target stream stores that id with the message. It drops a repeat, and refuses a message whose predecessor it
//! lacks, so the bridge needs no state of its own. See [`copy_id`].

use super::stamp::fingerprint::{self, Fingerprint};
use super::{Job, Key};
use fairlead_engine::Broker;
use fairlead_engine::search::{Collect, Filter, Search};
use fairlead_engine::streams::StreamRequest;
use fairlead_kernel::queue::{Cursor, copy_id};
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::{Message, QueueId, Refusal, Sequence};
use std::sync::Arc;

/// The name under which the target knows a source. Streams store its hash, so another spelling would repeat every copy.
pub(super) fn source_name((vhost, bridge): &Key, source: &str) -> String {
    format!("(({vhost:?}, {bridge:?}), {source:?})")
}

/// The target stream, if it exists.
pub(super) fn target_id(broker: &Broker, job: &Job) -> Option<QueueId> {
    let (vhost, target) = job.route.local_target_queue()?;
    Some(broker.bridging().topology(vhost)?.queue(target)?.id())
}

/// The source's offset of the last copy, and the copy's fingerprint. The fingerprint is empty if the copy is not found.
pub(super) async fn last_copy(broker: &Broker, job: &Job) -> Result<Option<(u64, Fingerprint)>, Refusal> {
    let (vhost, target) = job.route.local_target_queue().unwrap_or_default();
    let (name, operations) = (source_name(&job.key, &job.source_queue()), broker.operations());
    let next = operations.ask_stream(vhost, target, StreamRequest::NextToCopy(name.clone())).await?;
    let Some(offset) = next.checked_sub(1) else { return Ok(None) };
    let queue =
        target_id(broker, job).ok_or_else(|| Refusal::NotFound(Resource::Queue, target.to_owned()))?;
    let wanted = copy_id(&name, offset, None);
    // A copy that could not keep its offset is usually the newest message.
    let newest = Sequence(operations.stream_report(vhost, target).await?.extent.next_offset);
    for sequence in [wanted.sequence, newest] {
        let search = Search {
            queue,
            epoch: None,
            from: Cursor { level: 0, sequence },
            filter: Filter::default(),
            collect: Collect::Messages { offset: 0, length: 0 },
            count: 1,
            milliseconds: 1000,
        };
        if let Some(copy) = operations.search(search).await?.messages.pop().map(|it| it.message)
            && let Some(id) = Message::view(&copy).origin_id()
            && (id.generation, id.sequence) == (wanted.generation, wanted.sequence)
            && let Some(header) = broker.readers().of(copy.origin).header(&copy.head, fingerprint::HEADER)
        {
            return Ok(Some((offset, Fingerprint::from_header(&header))));
        }
    }
    Ok(Some((offset, Fingerprint::default())))
}

/// Gives a delivery the id by which the target recognises it.
pub(super) fn identify(message: &mut Arc<Message>, source: &str, offset: u64, previous: Option<u64>) {
    Arc::make_mut(message).overlay.get_or_insert_default().origin_id =
        Some(copy_id(source, offset, previous));
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_stored_name_of_a_source_keeps_its_spelling() {
        let name = super::source_name(&("/".into(), "a \"b\\' é".into()), "日志\t\u{1}\u{301}");
        assert_eq!(name, r#"(("/", "a \"b\\' é"), "日志\t\u{1}\u{301}")"#);
    }
}
