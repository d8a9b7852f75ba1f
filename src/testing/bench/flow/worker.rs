//! Deliveries that are acknowledged one by one.

use fairlead_amqp_0_9_1::codec::{Payload, frame};
use fairlead_amqp_0_9_1::spec::{Method, basic};
use fairlead_client::{Connection, ContentProgress, Error};

/// The deliveries on channel 1 of a connection, and their acknowledgements.
#[derive(Debug, Default)]
pub struct Deliveries {
    progress: ContentProgress,
    /// The delivery that is coming in.
    tag: u64,
    /// Encoded acknowledgements, one for each message.
    acks: Vec<u8>,
}

impl Deliveries {
    /// Takes all frames that were read, calls `each` with every part of a body, and gives the number of whole messages.
    /// [`Deliveries::acknowledge`] is to follow.
    pub fn take(&mut self, connection: &mut Connection, mut each: impl FnMut(&[u8])) -> Result<u64, Error> {
        let mut count = 0;
        while let Some(frame) = connection.next_frame()? {
            match frame.payload {
                Payload::Method(payload) => self.see(&Method::decode(payload)?)?,
                Payload::Body(part) => each(part),
                Payload::Header { .. } | Payload::Heartbeat => {}
            }
            if self.progress.take(&frame.payload)? {
                count += 1;
                let ack = basic::Ack { delivery_tag: self.tag, multiple: false };
                frame::encode_method(&mut self.acks, 1, &ack);
            }
        }
        Ok(count)
    }

    /// Acknowledges all that was taken, in one write.
    pub async fn acknowledge(&mut self, connection: &mut Connection) -> Result<(), Error> {
        connection.write(&self.acks).await?;
        self.acks.clear();
        Ok(())
    }

    /// Confirms may come between deliveries where the connection publishes too.
    fn see(&mut self, method: &Method<'_>) -> Result<(), Error> {
        match method {
            Method::BasicDeliver(deliver) => self.tag = deliver.delivery_tag,
            Method::BasicAck(_) | Method::ConnectionBlocked(_) | Method::ConnectionUnblocked(_) => {}
            other => {
                return Err(Error::Unexpected { found: other.name().into(), expected: "basic.deliver" });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_deliveries_and_confirms_are_expected() {
        let mut deliveries = Deliveries::default();
        let deliver = basic::Deliver { delivery_tag: 7, ..basic::Deliver::default() };
        deliveries.see(&Method::BasicDeliver(deliver)).unwrap();
        deliveries.see(&Method::BasicAck(basic::Ack { delivery_tag: 9, multiple: true })).unwrap();
        assert_eq!(deliveries.tag, 7, "a confirm is no delivery");
        let cancel = Method::BasicCancel(basic::Cancel { consumer_tag: "bench", no_wait: true });
        assert!(deliveries.see(&cancel).unwrap_err().to_string().contains("basic.cancel"));
    }
}
