//! Golden files for the bytes that nodes send to each other. Nodes of two releases run together during an upgrade.
//!
//! A golden file has one line per sample: its bytes in hexadecimal, a space, and its value as JSON. The JSON has the field
//! names, which positional MessagePack lacks, so it shows when two fields of one type change places.

mod sampler;

pub(crate) use sampler::samples;

use serde::Serialize;
use std::path::Path;

/// The directory of the format that this build writes. The files of a released format never change.
const CURRENT: &str = "tests/fixtures/cluster-format-1";

const ADVICE: &str = "nodes of an earlier release would misread this; see docs/internals/cluster-layer.md, \"Changing the format\"";

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(crate) fn unhex(text: &str) -> Vec<u8> {
    let digits = text.replace(' ', "");
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

/// Checks that the samples are written as the golden file `name` has them, and that its bytes are read as its values.
pub(crate) fn check<T: Serialize>(
    name: &str,
    samples: &[T],
    write: impl Fn(&T) -> Vec<u8>,
    read: impl Fn(&[u8]) -> T,
) {
    let line = |value: &T| format!("{} {}", hex(&write(value)), serde_json::to_string(value).unwrap());
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(CURRENT).join(name);
    let written: Vec<String> = samples.iter().map(line).collect();
    // Only a missing file is written, so this cannot overwrite a released format by accident.
    if !path.exists() && std::env::var("FAIRLEAD_SNAPSHOTS").is_ok_and(|value| value == "write") {
        std::fs::write(&path, written.join("\n") + "\n").unwrap();
    }
    let golden = std::fs::read_to_string(&path).unwrap();
    for (number, (golden, written)) in (1..).zip(golden.lines().zip(&written)) {
        assert_eq!(written, golden, "{name}:{number} is written differently: {ADVICE}");
        let (bytes, _) = golden.split_once(' ').unwrap();
        assert_eq!(line(&read(&unhex(bytes))), golden, "{name}:{number} is read differently: {ADVICE}");
    }
    assert_eq!(written.len(), golden.lines().count(), "{name} has other variants: {ADVICE}");
}
