//! The configuration of traces.

use crate::config::yaml::node::Value;
use crate::config::yaml::section::Section;
use crate::config::yaml::values::{Parsed, integer, name, text};
use fairlead_traces::{Settings, is_endpoint};

pub(super) fn read(section: &Section) -> Settings {
    Settings {
        endpoint: section.required("endpoint", endpoint),
        sample_one_in: section.required("sample_one_in", integer(0..=1_000_000_000)),
        service_name: section.required("service_name", name),
    }
}

/// The error does not repeat the text, which may have a password in it.
fn endpoint(value: &Value) -> Parsed<String> {
    match text(value)? {
        text if text.is_empty() || is_endpoint(&text) => Ok(text),
        _ => Err("invalid URL, expected http://HOST[:PORT][/PATH] or \"\"".to_owned()),
    }
}
