//! The minimum work of a broker for typical traffic: the first word of the routing key selects a consumer.
//!
//! Each read leads to one write per consumer and one confirm. Acknowledgements are read and discarded, so the
//! prefetch count has no effect.

use super::{BUFFER, FRAME_MAX, Fault, read, write};
use fairlead_amqp_0_9_1::codec::{Payload, frame};
use fairlead_amqp_0_9_1::spec::{Method, basic};
use fairlead_bench::typical::TOPICS;
use std::ops::Range;
use std::rc::Rc;
use tokio::net::TcpStream;
use tokio::sync::Mutex;

/// Keeps the frames of two publishers apart while a write to a consumer waits.
static WRITING: Mutex<()> = Mutex::const_new(());

/// Routes the publishes in `buffer[held]` and all that follow. `consumers` are in the order of [`TOPICS`].
pub async fn route(
    publisher: &TcpStream,
    mut buffer: Vec<u8>,
    mut held: Range<usize>,
    consumers: &[Rc<TcpStream>],
) -> Result<(), Fault> {
    buffer.resize(BUFFER, 0);
    let (mut outputs, mut published) = (vec![Vec::new(); TOPICS.len()], 0);
    loop {
        let confirmed = published;
        while let Some(used) = route_message(&buffer[held.clone()], &mut outputs)? {
            (held.start, published) = (held.start + used, published + 1);
        }
        for (consumer, output) in consumers.iter().zip(&mut outputs) {
            let _writing = WRITING.lock().await;
            write(consumer, output).await?;
        }
        outputs.iter_mut().for_each(Vec::clear);
        if published > confirmed {
            let mut confirm = Vec::new();
            frame::encode_method(&mut confirm, 1, &basic::Ack { delivery_tag: published, multiple: true });
            write(publisher, &confirm).await?;
        }
        buffer.copy_within(held.clone(), 0);
        held = 0..held.len() + read(publisher, &mut buffer[held.len()..]).await?;
    }
}

/// Appends the first message of `input` to its consumer's output, and returns its size. Returns `None` unless its
/// method frame, its header frame and its only body frame are complete.
fn route_message(input: &[u8], outputs: &mut [Vec<u8>]) -> Result<Option<usize>, Fault> {
    let Some((first, content_at)) = frame::decode(input, FRAME_MAX)? else { return Ok(None) };
    let mut end = content_at;
    for _ in 0..2 {
        let Some((_, used)) = frame::decode(&input[end..], FRAME_MAX)? else { return Ok(None) };
        end += used;
    }
    let Payload::Method(method) = first.payload else { return Err(Fault::Unanswered("a second body frame")) };
    let basic::Publish { exchange, routing_key, .. } = match Method::decode(method)? {
        Method::BasicPublish(publish) => publish,
        other => return Err(Fault::Unanswered(other.name())),
    };
    let topic = TOPICS.iter().position(|topic| routing_key.starts_with(topic));
    let output = &mut outputs[topic.ok_or(Fault::Unanswered("an unknown topic"))?];
    frame::encode_method(output, 1, &basic::Deliver { exchange, routing_key, ..basic::Deliver::default() });
    output.extend_from_slice(&input[content_at..end]);
    Ok(Some(end))
}

#[cfg(test)]
mod tests {
    use super::*;
    use fairlead_bench::typical::Message;

    #[test]
    fn only_a_complete_message_reaches_the_consumer_of_its_topic() {
        let (message, mut input) = (Message::new(3), Vec::new());
        message.publish("events", false, FRAME_MAX).encode(&vec![0; message.body_size], &mut input);
        let mut outputs = vec![Vec::new(); TOPICS.len()];
        assert!((0..input.len()).all(|end| route_message(&input[..end], &mut outputs).unwrap().is_none()));
        assert_eq!(route_message(&input, &mut outputs).unwrap(), Some(input.len()));
        assert!(outputs.remove(3).len() > input.len() && outputs.iter().all(Vec::is_empty));
    }
}
