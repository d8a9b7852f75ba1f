//! Golden files for the bytes that nodes send to each other. Nodes of two releases run together during an upgrade.
//!
//! A golden file has one line per sample: its bytes in hexadecimal, a space, and its value as JSON. The JSON has the field
//! names, which positional MessagePack lacks, so it shows when two fields of one type change places.

mod sampler;

pub(crate) use sampler::samples;

use crate::model::{decode, encode_named};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;

/// The newest cluster format. The files of a released format never change.
pub(crate) const CURRENT: u32 = 17;
/// The format of the previous release.
const OLDEST_WRITTEN: u32 = 16;

const ADVICE: &str = "stored data or the nodes of the previous release would be misread; see docs/internals/cluster-layer.md, \"Changing the format\"";

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(crate) fn unhex(text: &str) -> Vec<u8> {
    let digits = text.replace(' ', "");
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

/// Checks that the golden file `name` of every format is read as its values and written back unchanged, and that the file of
/// the newest format has exactly these samples.
pub(crate) fn check<T: Serialize>(
    name: &str,
    samples: &[T],
    write: impl Fn(&T) -> Vec<u8>,
    read: impl Fn(&[u8]) -> T,
) {
    check_since((1, 1), name, samples, write, read);
}

/// Like [`check`], for what links carry. The logs of groups also store it, so the files of old formats must stay readable,
/// but only the formats of running nodes are written.
pub(crate) fn check_sent<T: Serialize>(
    name: &str,
    samples: &[T],
    write: impl Fn(&T) -> Vec<u8>,
    read: impl Fn(&[u8]) -> T,
) {
    check_since((9, OLDEST_WRITTEN), name, samples, write, read);
}

/// Like [`check`], for a type that the cluster has used since format `first`, encoded with field names.
pub(crate) fn check_named<T: Serialize + DeserializeOwned>(first: u32, name: &str) {
    let read = |bytes: &[u8]| decode(bytes).unwrap();
    check_since((first, first.min(8)), name, &samples::<T>(), |value| encode_named(value), read);
}

fn check_since<T: Serialize>(
    (first, first_written): (u32, u32),
    name: &str,
    samples: &[T],
    write: impl Fn(&T) -> Vec<u8>,
    read: impl Fn(&[u8]) -> T,
) {
    // JSON cannot show a map whose keys are tuples. Such values exist only in formats whose bytes have field names.
    let json = |value: &T| serde_json::to_string(value).unwrap_or_else(|_| "null".to_owned());
    let line = |value: &T| format!("{} {}", hex(&write(value)), json(value));
    let path = |format: &dyn std::fmt::Display| {
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/fixtures/cluster-format-{format}/{name}"))
    };
    let written: Vec<String> = samples.iter().map(line).collect();
    // Only a missing file is written, so this cannot overwrite a released format by accident.
    if !path(&CURRENT).exists() && std::env::var("FAIRLEAD_SNAPSHOTS").is_ok_and(|value| value == "write") {
        std::fs::write(path(&CURRENT), written.join("\n") + "\n").unwrap();
    }
    let files =
        [1].into_iter().chain(9..=CURRENT).filter(|format| *format >= first).map(|it| (it, path(&it)));
    // The files of formats 2 to 8 have the stored values that no other format has.
    for (format, file) in files.chain(Some((8, path(&"2-to-8"))).filter(|(_, file)| file.exists())) {
        for (number, golden) in (1..).zip(std::fs::read_to_string(file).unwrap().lines()) {
            let (bytes, _) = golden.split_once(' ').unwrap();
            let value = read(&unhex(bytes));
            assert_eq!(
                if format < first_written { format!("{bytes} {}", json(&value)) } else { line(&value) },
                golden,
                "format {format}, {name}:{number} is read differently: {ADVICE}"
            );
        }
    }
    let golden = std::fs::read_to_string(path(&CURRENT)).unwrap();
    for (number, (golden, written)) in (1..).zip(golden.lines().zip(&written)) {
        assert_eq!(written, golden, "{name}:{number} is written differently: {ADVICE}");
    }
    assert_eq!(written.len(), golden.lines().count(), "{name} has other variants: {ADVICE}");
}
