//! Escapes user-chosen names, so that they cannot control a terminal or imitate other output.

use std::borrow::Cow;

/// Whether a character above ASCII's controls is a control, breaks a line, or changes the direction of text.
pub fn is_invisible(character: char) -> bool {
    matches!(character, '\u{7f}'..='\u{9f}' | '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Writes the chosen characters as `\uXXXX`. Inside a JSON string, that keeps their meaning.
pub fn escaped(text: &str, is_chosen: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&is_chosen) {
        return Cow::Borrowed(text);
    }
    let escape = |it: char| if is_chosen(it) { format!("\\u{:04x}", u32::from(it)) } else { it.to_string() };
    Cow::Owned(text.chars().map(escape).collect())
}
