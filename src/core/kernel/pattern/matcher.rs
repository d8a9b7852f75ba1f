//! The compiled form of a pattern, together with the scratch memory of its searches.
//!
//! The `regex` crate cannot report its memory, and keeps up to several megabytes of scratch memory per pattern and thread.
//! Its engines are therefore used directly, with only the parts that decide whether there is a match.

use super::{Syntax, TooManySteps, backtracking};
use regex_automata::hybrid::dfa::{self, DFA};
use regex_automata::nfa::thompson::pikevm::{self, PikeVM};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::{Input, util};

/// The most bytes of states that a lazy DFA keeps.
pub(super) const DFA_BYTES: usize = 64 << 10;
/// The size of the structures that the engines do not count.
const FIXED_BYTES: usize = 1536;
/// The estimated memory for each byte of a pattern that needs backtracking.
const BACKTRACKING_BYTES: usize = 4096;

pub(super) enum Matcher {
    Dfa(Box<(DFA, dfa::Cache)>),
    /// For patterns that are too large for the DFA, or have Unicode word boundaries.
    Nfa(Box<(PikeVM, pikevm::Cache)>),
    /// With its estimated memory in bytes.
    Backtracking(Box<fancy_regex::Regex>, usize),
}

impl Matcher {
    /// Returns `None` if the pattern is invalid, which [`Syntax::check`] has ruled out.
    pub(super) fn new(syntax: &Syntax) -> Option<Matcher> {
        if syntax.needs_backtracking {
            let regex = backtracking(&syntax.text, syntax.size, syntax.ignore_case).ok()?;
            return Some(Matcher::Backtracking(Box::new(regex), estimate_backtracking(syntax)));
        }
        // With capture groups, the scratch memory would grow with the product of their number and the pattern's size.
        let nfa = thompson::Compiler::new()
            .syntax(util::syntax::Config::new().case_insensitive(syntax.ignore_case))
            .configure(thompson::Config::new().which_captures(WhichCaptures::Implicit))
            .build(&syntax.text)
            .ok()?;
        let config = DFA::config().cache_capacity(DFA_BYTES);
        if let Ok(dfa) = DFA::builder().configure(config).build_from_nfa(nfa.clone()) {
            let scratch = dfa.create_cache();
            return Some(Matcher::Dfa(Box::new((dfa, scratch))));
        }
        let machine = PikeVM::new_from_nfa(nfa).ok()?;
        let scratch = machine.create_cache();
        Some(Matcher::Nfa(Box::new((machine, scratch))))
    }

    pub(super) fn is_found_in(&mut self, name: &str) -> Result<bool, TooManySteps> {
        match self {
            Matcher::Dfa(parts) => {
                let (dfa, scratch) = &mut **parts;
                let found = dfa.try_search_fwd(scratch, &Input::new(name).earliest(true));
                found.map(|it| it.is_some()).map_err(|_| TooManySteps)
            }
            Matcher::Nfa(parts) => {
                let (machine, scratch) = &mut **parts;
                Ok(machine.is_match(scratch, name))
            }
            Matcher::Backtracking(regex, _) => regex.is_match(name).map_err(|_| TooManySteps),
        }
    }

    /// The current memory in bytes. A search can increase it.
    pub(super) fn bytes(&self) -> usize {
        FIXED_BYTES
            + match self {
                Matcher::Dfa(parts) => parts.0.get_nfa().memory_usage() + parts.1.memory_usage(),
                Matcher::Nfa(parts) => parts.0.get_nfa().memory_usage() + parts.1.memory_usage(),
                Matcher::Backtracking(_, bytes) => *bytes,
            }
    }
}

/// The backtracking engine cannot report its memory. It compiles each part separately, and only a Unicode class or a counted
/// repetition lets a part approach the size limit.
fn estimate_backtracking(syntax: &Syntax) -> usize {
    let count = |part: &str| syntax.text.matches(part).count();
    let large_parts = [r"\w", r"\W", r"\p", r"\P", "{"].map(count).iter().sum::<usize>() - count(r"\x{");
    syntax.text.len() * BACKTRACKING_BYTES + large_parts * syntax.size
}
