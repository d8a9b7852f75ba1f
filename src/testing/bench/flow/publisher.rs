//! The publisher: writes pre-encoded batches, one per write.

use super::Lane;
use crate::wire::{Template, Wire};
use fairlead_client::Error;

/// The bytes of a batch, about: what one write takes without the syscall being felt.
const BATCH: usize = 64 * 1024;

/// Publishes of equal size to the same exchange, encoded and cut into batches.
#[derive(Clone, Debug)]
pub struct Batches {
    encoded: Vec<Vec<u8>>,
    /// Messages of each batch.
    count: u64,
}

impl Batches {
    /// Publishes with each of `keys` in turn. All keys have the same length.
    pub async fn new(
        wire: &mut Wire,
        exchange: &str,
        keys: &[String],
        body_size: usize,
    ) -> Result<Self, Error> {
        let to = if let [key] = keys { Some((exchange, key.as_str())) } else { None };
        wire.start_publishing(to, false).await?;
        let templates: Vec<_> =
            keys.iter().map(|key| wire.template((exchange, key), false, body_size)).collect();
        Ok(Self::from_templates(&templates, body_size))
    }

    /// Publishes each of `templates` in turn.
    pub fn from_templates(templates: &[Template], body_size: usize) -> Self {
        let body = vec![b'.'; body_size];
        let each = templates.first().map_or(1, Template::encoded_size);
        let count = (BATCH / each).max(1);
        let mut cycle = templates.iter().cycle();
        let encoded = (0..templates.len().div_ceil(count)).map(|_| {
            let mut batch = Vec::with_capacity(count * each);
            for template in cycle.by_ref().take(count) {
                template.encode(&body, &mut batch);
            }
            batch
        });
        Self { encoded: encoded.collect(), count: count as u64 }
    }

    /// Writes whole batches until at least `count` messages are written; gives how many it were.
    pub async fn send_at_least(&mut self, wire: &mut Wire, count: u64) -> Result<u64, Error> {
        let mut sent = 0;
        for index in (0..self.encoded.len()).cycle().take(count.div_ceil(self.count) as usize) {
            wire.write(&mut self.encoded[index]).await?;
            sent += self.count;
        }
        Ok(sent)
    }
}

/// Publishes as fast as the lane's window and the broker's socket allow. Ends with an error only.
pub async fn publish(wire: &mut Wire, lane: &Lane, mut batches: Batches) -> Result<(), Error> {
    for index in (0..batches.encoded.len()).cycle() {
        lane.wait_for_room(batches.count).await;
        wire.write(&mut batches.encoded[index]).await?;
        lane.add_published(batches.count);
        wire.listen()?;
    }
    Ok(())
}
