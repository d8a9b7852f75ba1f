//! The configuration of traces.

use crate::config::yaml::section::Section;
use crate::config::yaml::values::{integer, name, text};
use fairlead_traces::Settings;

pub(super) fn read(section: &Section) -> Settings {
    Settings {
        endpoint: section.required("endpoint", text),
        sample_one_in: section.required("sample_one_in", integer(0..=1_000_000_000)),
        service_name: section.required("service_name", name),
    }
}
