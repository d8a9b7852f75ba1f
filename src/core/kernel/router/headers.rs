//! Headers exchanges: the arguments of a binding are compared with the headers of a message.
//!
//! An index lists the bindings by a hash of an argument. A binding that needs any of its arguments is listed under each
//! of them. A binding that needs all of them is listed only under the one with the shortest list, so an argument that
//! many bindings share does not make them all candidates. Routing looks up each header and checks the candidates, so a
//! hash collision cannot change the result.

use super::multiset::Multiset;
use super::{Headers, Matches, Routable};
use crate::settings::MatchMode;
use crate::topology::{BindingRecord, Bindings};
use crate::value::Value;
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The argument that names the match mode, in every protocol with headers exchanges.
const MODE_ARGUMENT: &str = "x-match";

/// Bindings, each with the position of the argument under which it is listed.
type Candidates = RedBlackTreeSetSync<(Arc<BindingRecord>, usize)>;

/// The index of a headers exchange.
#[derive(Clone, Debug, Default)]
pub(crate) struct HeaderIndex {
    by_argument: RedBlackTreeMapSync<u64, Candidates>,
    /// The targets of the bindings that match every message.
    unconditional: Multiset,
}

impl HeaderIndex {
    pub(super) fn insert(&mut self, binding: &Arc<BindingRecord>) {
        if !needs_all(binding) {
            return index_keys(binding).for_each(|(key, position)| self.list(key, binding, position));
        }
        match index_keys(binding).min_by_key(|(key, _)| self.by_argument.get(key).map_or(0, Candidates::size))
        {
            Some((key, position)) => self.list(key, binding, position),
            None => self.unconditional.insert(&binding.target),
        }
    }

    fn list(&mut self, key: u64, binding: &Arc<BindingRecord>, position: usize) {
        let mut candidates = self.by_argument.get(&key).cloned().unwrap_or_default();
        candidates.insert_mut((Arc::clone(binding), position));
        self.by_argument.insert_mut(key, candidates);
    }

    /// `binding` must be the record that was inserted, because an equal one may have its arguments in another order.
    pub(super) fn remove(&mut self, binding: &Arc<BindingRecord>) {
        if needs_all(binding) && compared_arguments(binding).next().is_none() {
            self.unconditional.remove(&binding.target);
        }
        for (key, position) in index_keys(binding) {
            let Some(mut candidates) = self.by_argument.get(&key).cloned() else { continue };
            candidates.remove_mut(&(Arc::clone(binding), position));
            if candidates.is_empty() {
                self.by_argument.remove_mut(&key);
            } else {
                self.by_argument.insert_mut(key, candidates);
            }
        }
    }

    pub(super) fn route<'t>(
        &'t self,
        bindings: &'t Bindings,
        message: &Routable<'_>,
        matches: &mut Matches<'t, '_>,
    ) {
        matches.volatile = true;
        let headers = matches.take_headers(message);
        // Looking up a header costs about as much as checking a binding.
        if bindings.size() <= headers.0.len() {
            scan(bindings, &headers, matches);
        } else {
            self.look_up(&headers, matches);
        }
        matches.put_back(headers);
    }

    fn look_up<'t>(&'t self, headers: &Headers, matches: &mut Matches<'t, '_>) {
        if !matches.spend(headers.0.len()) {
            return;
        }
        self.unconditional.add_to(matches);
        for (name, value) in headers.distinct() {
            let name = xxh3_64(name.as_bytes());
            let keys = std::iter::once(name).chain(value_key(name, value));
            for (binding, position) in keys.filter_map(|key| self.by_argument.get(&key)).flatten() {
                let (steps, is_match) = if needs_all(binding) {
                    (binding.arguments.len(), binding_matches(binding, headers))
                } else {
                    (1, argument_matches(&binding.arguments[*position], headers))
                };
                if !matches.spend(steps) {
                    return;
                }
                if is_match {
                    matches.add(&binding.target);
                }
            }
        }
    }
}

fn scan<'t>(bindings: &'t Bindings, headers: &Headers, matches: &mut Matches<'t, '_>) {
    for binding in bindings.iter().filter(|binding| !binding.observes) {
        if !matches.spend(1 + binding.arguments.len()) {
            break;
        }
        if binding_matches(binding, headers) {
            matches.add(&binding.target);
        }
    }
}

/// The key and the position of each compared argument.
fn index_keys(binding: &BindingRecord) -> impl Iterator<Item = (u64, usize)> {
    compared_arguments(binding).map(|(position, (name, value))| {
        let name = xxh3_64(name.as_bytes());
        (value_key(name, value).unwrap_or(name), position)
    })
}

/// Combines the hash of a name with a value. Values that [mean the same](Value::means_same) get the same key.
/// Returns `None` for a value that is listed under its name alone.
fn value_key(name: u64, value: &Value) -> Option<u64> {
    /// Hashing only a prefix bounds the time of a routing step.
    const HASHED_BYTES: usize = 512;
    if let Some(bytes) = value.as_bytes() {
        return Some(xxh3_64_with_seed(&bytes[..bytes.len().min(HASHED_BYTES)], name));
    }
    let number = match *value {
        Value::Boolean(flag) => flag.into(),
        Value::UInt64(number) | Value::Timestamp(number) => number,
        // The addition turns -0.0 into 0.0, which is equal to it.
        Value::Float32(number) => (number + 0.0).to_bits().into(),
        Value::Float64(number) => (number + 0.0).to_bits(),
        Value::Decimal { mantissa, .. } => mantissa.cast_unsigned().into(),
        _ => value.as_integer()?.cast_unsigned(),
    };
    Some(xxh3_64_with_seed(&number.to_le_bytes(), name))
}

fn needs_all(binding: &BindingRecord) -> bool {
    matches!(binding.match_mode, MatchMode::All | MatchMode::AllWithX)
}

/// The arguments that the binding's [`MatchMode`] compares, with their positions.
fn compared_arguments(binding: &BindingRecord) -> impl Iterator<Item = (usize, &(String, Value))> {
    let with_x = matches!(binding.match_mode, MatchMode::AllWithX | MatchMode::AnyWithX);
    let arguments = binding.arguments.iter().enumerate();
    arguments
        .filter(move |(_, (name, _))| if with_x { name != MODE_ARGUMENT } else { !name.starts_with("x-") })
}

fn argument_matches((name, wanted): &(String, Value), headers: &Headers) -> bool {
    headers.get(name).is_some_and(|found| *wanted == Value::Void || wanted.means_same(found))
}

fn binding_matches(binding: &BindingRecord, headers: &Headers) -> bool {
    let mut compared = compared_arguments(binding).map(|(_, argument)| argument_matches(argument, headers));
    if needs_all(binding) { compared.all(|same| same) } else { compared.any(|same| same) }
}
