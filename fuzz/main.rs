//! Runs the target that `FAIRLEAD_FUZZ_TARGET` names under libFuzzer, which owns the command line.
#![no_main]

use std::sync::LazyLock;

use fairlead_fuzz::{TARGETS, Target};

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    let wanted = std::env::var("FAIRLEAD_FUZZ_TARGET").unwrap_or_default();
    let found = TARGETS.iter().find(|(name, _)| *name == wanted);
    found.unwrap_or_else(|| panic!("FAIRLEAD_FUZZ_TARGET is {wanted:?}; expected a name in fuzz/lib.rs")).1
});

libfuzzer_sys::fuzz_target!(|data: &[u8]| TARGET(data));
