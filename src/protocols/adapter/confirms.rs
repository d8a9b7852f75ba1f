//! Puts the confirms of publishes into their order, for protocols that must answer in that order.

use fairlead_kernel::Refusal;
use fairlead_kernel::session::{Event, Verdict};
use std::collections::VecDeque;
use std::ops::Range;

/// What has become of a publish.
#[derive(Clone, Debug, PartialEq)]
pub enum Fate {
    /// The broker has taken responsibility for it.
    Accepted,
    /// No queue wanted it. Only an independent publish learns that.
    Unroutable,
    /// A queue is full or cannot be reached. Other queues may have the message.
    Nacked,
    /// The broker has refused an independent publish.
    Refused(Box<Refusal>),
}

impl Fate {
    /// Whether the publisher has to be told that it is still responsible for the message.
    #[must_use]
    pub fn is_failure(&self) -> bool {
        matches!(self, Fate::Nacked | Fate::Refused(_))
    }
}

#[derive(Debug)]
struct Awaited<T> {
    item: T,
    fate: Fate,
    is_decided: bool,
}

/// Items that wait for the confirms of their publishes.
#[derive(Debug)]
pub struct Confirms<T> {
    /// The confirm number of the first item.
    first: u64,
    waiting: VecDeque<Awaited<T>>,
}

impl<T> Default for Confirms<T> {
    fn default() -> Self {
        Confirms::starting_at(1)
    }
}

impl<T> Confirms<T> {
    pub(crate) fn starting_at(first: u64) -> Self {
        Confirms { first, waiting: VecDeque::new() }
    }

    /// The number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether there are no items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The numbers from that of the first item that has not succeeded to that of the next item.
    #[must_use]
    pub fn unconfirmed(&self) -> Range<u64> {
        let confirmed = self.waiting.iter().take_while(|it| it.is_decided && !it.fate.is_failure()).count();
        self.first + confirmed as u64..self.first + self.waiting.len() as u64
    }

    /// Adds an item, and returns the confirm number for its publish.
    #[inline]
    pub fn push(&mut self, item: T) -> u64 {
        self.waiting.push_back(Awaited { item, fate: Fate::Accepted, is_decided: false });
        self.first + self.waiting.len() as u64 - 1
    }

    /// Decides the fate of an item without an event.
    pub fn decide(&mut self, number: u64, fate: Fate) {
        if let Some(awaited) = self.get(number) {
            (awaited.fate, awaited.is_decided) = (fate, true);
        }
    }

    #[inline]
    fn get(&mut self, number: u64) -> Option<&mut Awaited<T>> {
        self.waiting.get_mut(usize::try_from(number.checked_sub(self.first)?).ok()?)
    }

    /// Applies a confirm or a verdict. Other events, and those about other numbers, have no effect.
    pub fn note(&mut self, event: &Event) {
        match event {
            Event::Confirmed { from, to, accepted, .. } => {
                for number in *from..=*to {
                    let Some(awaited) = self.get(number) else { return };
                    awaited.is_decided = true;
                    if !accepted && !awaited.fate.is_failure() {
                        awaited.fate = Fate::Nacked;
                    }
                }
            }
            Event::Verdict { number, verdict, .. } => {
                let Some(awaited) = self.get(*number) else { return };
                awaited.fate = match verdict {
                    Verdict::Duplicate => return,
                    Verdict::Unroutable => Fate::Unroutable,
                    Verdict::Refused(refusal) => Fate::Refused(Box::new(refusal.clone())),
                };
            }
            _ => {}
        }
    }

    /// Removes the first item if its fate is decided.
    #[inline]
    pub fn pop(&mut self) -> Option<(T, Fate)> {
        let Awaited { item, fate, .. } = self.waiting.pop_front_if(|first| first.is_decided)?;
        self.first += 1;
        if self.waiting.is_empty() {
            self.waiting.shrink_to(16);
        }
        Some((item, fate))
    }
}
