//! Tests of the codec against bytes that another implementation wrote, against itself, and with damaged
//! input.

mod damage;
mod frames;
mod golden;
mod methods;
mod properties;
mod protocol_header;
mod tables;

use proptest::test_runner::Config;

/// The number of cases for a property test: `cases`, or what PROPTEST_CASES says. A failure prints its input,
/// and no file stores it.
fn proptest_cases(cases: u32) -> Config {
    let config = Config { failure_persistence: None, ..Config::default() };
    if std::env::var_os("PROPTEST_CASES").is_some() { config } else { Config { cases, ..config } }
}

/// The bytes of a hexadecimal text. Blanks are ignored.
fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.chars().filter_map(|c| c.to_digit(16)).map(|d| d as u8).collect();
    assert_eq!(digits.len() % 2, 0, "half a byte in {text}");
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}
