//! A consumer gets the messages of each publisher in their order, except for flagged ones and dead letters.

use super::{Checked, demand};
use crate::cluster::model::{CopyId, Model};
use fairlead_kernel::ConsumerId;
use std::collections::BTreeMap;

/// The last message that a client has had, by queue, consumer and publisher.
#[derive(Default)]
pub(crate) struct Order(BTreeMap<(usize, Option<ConsumerId>, u64), u64>);

impl Order {
    pub fn delivered(&mut self, model: &Model, id: CopyId, consumer: Option<ConsumerId>) -> Checked {
        if id.died_in.is_some() {
            return Ok(());
        }
        let publisher = model.published(id.message).message.producer;
        let last = self.0.insert((id.queue, consumer, publisher), id.message);
        demand("order", last < Some(id.message), format_args!("{id:?} comes after message {last:?}"))
    }
}
