//! What users and their programs call by its name is still there: commands, options, variables, keys of the
//! configuration, addresses, members of JSON answers, metrics.
//!
//! Flow: names.txt has them as they were taken from a running broker, one a line; the broker of today is asked for its
//! names in the same form, and has to have all of the list.

mod changes;
mod command_line;
mod configuration;
mod http;

use std::collections::BTreeSet;

const LIST: &str = include_str!("names.txt");

/// Fails when a name of these kinds (the first word of a line) is in the list and was not found. What is found and not
/// listed is printed, so that it can be added.
#[track_caller]
fn hold_against_the_list(kinds: &[&str], found: &BTreeSet<String>) {
    let is_asked_for = |line: &&str| line.split(' ').next().is_some_and(|kind| kinds.contains(&kind));
    let listed: BTreeSet<&str> = LIST.lines().filter(is_asked_for).collect();
    let found: BTreeSet<&str> = found.iter().map(String::as_str).collect();
    for new in found.difference(&listed) {
        println!("{new}");
    }
    let gone: Vec<_> = listed.difference(&found).copied().collect();
    assert!(
        gone.is_empty() && !listed.is_empty(),
        "names that users and their programs call are gone; the head of tests/operations/lifecycle/names/names.txt says what to \
         do:\n{}",
        gone.join("\n")
    );
}
