//! The fuzz targets. Each takes any bytes and panics if it finds a bug. docs/internals/fuzzing.md shows how to run them.
#![allow(clippy::expect_used, clippy::unwrap_used, reason = "a panic is how a target reports a bug")]

mod sockets;
mod targets {
    pub mod cluster_frames;
    pub mod connection_0_10;
    pub mod connection_0_9_1;
    pub mod connection_1_0;
    pub mod connection_mqtt;
    pub mod connection_stomp;
    pub mod decode_0_9_1;
    pub mod decode_1_0;
    pub mod open_journal;
    pub mod selector;
    pub mod sql_filter;
}

/// Runs one input.
pub type Target = fn(&[u8]);

/// Every target, by the name of its file and of its directory in `corpus`.
pub const TARGETS: [(&str, Target); 11] = [
    ("cluster_frames", targets::cluster_frames::run),
    ("connection_0_10", targets::connection_0_10::run),
    ("connection_0_9_1", targets::connection_0_9_1::run),
    ("connection_1_0", targets::connection_1_0::run),
    ("connection_mqtt", targets::connection_mqtt::run),
    ("connection_stomp", targets::connection_stomp::run),
    ("decode_0_9_1", targets::decode_0_9_1::run),
    ("decode_1_0", targets::decode_1_0::run),
    ("open_journal", targets::open_journal::run),
    ("selector", targets::selector::run),
    ("sql_filter", targets::sql_filter::run),
];

#[cfg(test)]
mod tests {
    use std::path::Path;

    #[test]
    fn the_corpus_of_every_target_passes() {
        let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus");
        assert_eq!(corpus.read_dir().unwrap().count(), super::TARGETS.len());
        for (name, run) in super::TARGETS {
            for file in corpus.join(name).read_dir().unwrap() {
                let path = file.unwrap().path();
                let input = std::fs::read(&path).unwrap();
                assert!(std::panic::catch_unwind(|| run(&input)).is_ok(), "{} fails", path.display());
            }
        }
    }
}
