//! Branches of distributed transactions move tokens between dedicated queues. After every restart, each token
//! is in exactly one place: a queue, a prepared branch, or taken by a committed branch. A branch has taken
//! effect in all its queues, in none, or is still in doubt.

use super::{Checked, violated};
use std::collections::{BTreeMap, BTreeSet};

/// What a branch does with a token: from one queue, or from nowhere, to another, or for good.
#[derive(Clone, Copy, Debug)]
pub struct Move {
    /// Which.
    pub token: u64,
    /// The queue that has it, by place among the tokens' queues; a new one if none.
    pub from: Option<usize>,
    /// Where it is to be; it is taken for good if none.
    pub to: Option<usize>,
}

/// How far a branch has come, as its manager knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Sessions work on it, or have.
    Open,
    /// To be prepared; not answered.
    Preparing,
    /// Prepared.
    Prepared,
    /// To be committed, in one phase or when it was prepared; not answered.
    Committing {
        /// It was prepared.
        prepared: bool,
    },
    /// To be rolled back, prepared; not answered.
    RollingBack,
}

/// A branch whose end is not known.
#[derive(Clone, Debug)]
pub struct Branch {
    /// Its work.
    pub moves: Vec<Move>,
    /// How far it is.
    pub phase: Phase,
}

/// What a start, or who looks, has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundTokens {
    /// Branches that are prepared, by number.
    pub in_doubt: BTreeSet<u64>,
    /// The tokens of each queue, in order.
    pub queues: Vec<Vec<u64>>,
}

/// Where tokens are, and who moves them.
#[derive(Debug, Default)]
pub struct Tokens {
    /// The queue of each, as if no branch were under way.
    pub places: BTreeMap<u64, usize>,
    /// Branches by number.
    pub branches: BTreeMap<u64, Branch>,
}

impl Branch {
    /// What a restart may make of it: in doubt, undone, in force.
    fn may_be(&self) -> (bool, bool, bool) {
        match self.phase {
            Phase::Open => (false, true, false),
            Phase::Preparing | Phase::RollingBack => (true, true, false),
            Phase::Prepared => (true, false, false),
            Phase::Committing { prepared: true } => (true, false, true),
            Phase::Committing { prepared: false } => (false, true, true),
        }
    }
}

impl Tokens {
    /// The branch that moves a token.
    #[must_use]
    pub fn mover(&self, token: u64) -> Option<(&Branch, Move)> {
        self.branches.values().find_map(|branch| {
            let found = branch.moves.iter().find(|it| it.token == token);
            found.map(|it| (branch, *it))
        })
    }

    /// A branch has ended.
    pub fn end(&mut self, number: u64, committed: bool) {
        let moves = self.branches.remove(&number).map(|branch| branch.moves).unwrap_or_default();
        for Move { token, to, .. } in moves.into_iter().filter(|_| committed) {
            match to {
                Some(queue) => self.places.insert(token, queue),
                None => self.places.remove(&token),
            };
        }
    }

    /// A client was given a token; whether its place is certain.
    ///
    /// # Errors
    /// It is not to be had there.
    pub fn delivered(&self, token: u64, queue: usize) -> Checked<bool> {
        let (there, certain) = match self.mover(token) {
            None => (self.places.get(&token) == Some(&queue), true),
            Some((branch, it)) => match branch.phase {
                Phase::Committing { .. } => (it.to == Some(queue), false),
                Phase::RollingBack => (it.from == Some(queue), false),
                Phase::Open | Phase::Preparing | Phase::Prepared => (false, false),
            },
        };
        if there {
            return Ok(certain);
        }
        Err(violated(
            "tokens",
            format!("token {token} is given out by queue {queue}; {:?}", self.mover(token)),
        ))
    }

    /// A restart has found these; they are certain from now on.
    ///
    /// # Errors
    /// A token is not in one place, or a branch is in pieces, or not as its manager was told.
    pub fn found(&mut self, found: &FoundTokens) -> Checked {
        let mut places = BTreeMap::new();
        for (queue, tokens) in found.queues.iter().enumerate() {
            for token in tokens {
                if let Some(other) = places.insert(*token, queue) {
                    let words = format!("token {token} is in queue {queue}, and in {other}");
                    return Err(violated("tokens", words));
                }
            }
        }
        if let Some(number) = found.in_doubt.iter().find(|number| !self.branches.contains_key(number)) {
            return Err(violated("tokens", format!("branch {number} is in doubt, and had ended")));
        }
        let numbers: Vec<u64> = self.branches.keys().copied().collect();
        for number in numbers {
            self.ended(number, found.in_doubt.contains(&number), &places)?;
        }
        let held: BTreeSet<u64> =
            self.branches.values().flat_map(|branch| &branch.moves).map(|it| it.token).collect();
        let mut expected = self.places.clone();
        expected.retain(|token, _| !held.contains(token));
        if expected != places {
            let words =
                format!("tokens are expected at {expected:?}, with {held:?} held, and are at {places:?}");
            return Err(violated("tokens", words));
        }
        Ok(())
    }

    /// What has become of a branch.
    fn ended(&mut self, number: u64, in_doubt: bool, places: &BTreeMap<u64, usize>) -> Checked {
        let Some(branch) = self.branches.get_mut(&number) else { return Ok(()) };
        let (may_be_in_doubt, may_be_undone, may_be_in_force) = branch.may_be();
        if in_doubt && may_be_in_doubt {
            branch.phase = Phase::Prepared;
            return Ok(());
        }
        let is = |committed: bool| {
            let place = |it: &Move| if committed { it.to } else { it.from };
            branch.moves.iter().all(|it| places.get(&it.token).copied() == place(it))
        };
        let committed = match (may_be_undone && is(false), may_be_in_force && is(true)) {
            (true, _) if !in_doubt => false,
            (_, true) if !in_doubt => true,
            _ => {
                let words = format!("branch {number} is in doubt {in_doubt}, at {places:?}: {branch:?}");
                return Err(violated("tokens", words));
            }
        };
        self.end(number, committed);
        Ok(())
    }
}
