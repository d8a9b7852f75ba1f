//! The figures of one queue over the last minute. Two successive rounds say little about a consumer with slow tasks.

use super::Figures;
use crate::findings::kinds::MINUTE;
use std::collections::VecDeque;

const LENGTH: u64 = MINUTE * 1000;

/// The figures that have changed, each with the time in milliseconds from which it applies.
#[derive(Default)]
pub(super) struct Window {
    changes: VecDeque<(u64, Figures)>,
    /// The time of the last round.
    now: u64,
}

/// A queue a minute ago, half a minute ago, and now.
#[derive(Clone, Copy)]
pub(super) struct Span<'a> {
    first: &'a Figures,
    middle: &'a Figures,
    last: &'a Figures,
}

impl Window {
    pub(super) fn push(&mut self, now: u64, figures: Figures) {
        self.now = now;
        match self.changes.back() {
            Some((_, last)) if *last == figures => {}
            Some((_, last)) if !figures.has_restarted_since(last) => self.changes.push_back((now, figures)),
            _ => self.changes = [(now, figures)].into(),
        }
        while self.changes.get(1).is_some_and(|(since, _)| since + LENGTH <= now) {
            self.changes.pop_front();
        }
    }

    /// Whether nothing in the window has changed, so that the passing of time alone changes no symptom.
    pub(super) fn is_settled(&self) -> bool {
        self.changes.len() <= 1
    }

    /// Whether messages were ready in every round.
    pub(super) fn always_had_backlog(&self) -> bool {
        self.changes.iter().all(|(_, figures)| figures.ready > 0)
    }

    /// `None` during the first minute.
    pub(super) fn span(&self) -> Option<Span<'_>> {
        let at = |age: u64| self.changes.iter().rfind(|(since, _)| since + age <= self.now).map(|(_, it)| it);
        Some(Span { first: at(LENGTH)?, middle: at(LENGTH / 2)?, last: at(0)? })
    }
}

impl Span<'_> {
    pub(super) fn growth(self, figure: fn(&Figures) -> u64) -> u64 {
        figure(self.last).saturating_sub(figure(self.first))
    }

    /// Whether the figure has grown in both halves, which a single step does not.
    pub(super) fn keeps_growing(self, figure: fn(&Figures) -> u64) -> bool {
        figure(self.first) < figure(self.middle) && figure(self.middle) < figure(self.last)
    }
}
