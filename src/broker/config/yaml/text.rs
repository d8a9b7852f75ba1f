//! Decodes the bytes of a configuration file into a string.
//!
//! YAML may be UTF-8 or UTF-16, with or without a byte-order mark (YAML 1.2.2, clause 5.2), and may have
//! Windows line endings. All of these forms decode to the same string.

/// Why bytes are not text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoText {
    /// The line of the first wrong character, from 1.
    pub line: u64,
    /// The column of that character, from 1.
    pub column: u64,
    /// What is wrong, and what was expected.
    pub message: String,
}

/// Returns the text of a file without a byte-order mark. Its lines end with a line feed.
///
/// # Errors
/// The error names the first place that is no character.
pub fn decode(bytes: &[u8]) -> Result<String, NoText> {
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, _, ..] | [_, 0, 0, 0, ..] => {
            return Err(no_text("", "UTF-32, expected UTF-8 or UTF-16".to_owned()));
        }
        [0xef, 0xbb, 0xbf, rest @ ..] => utf_8(rest),
        [0xff, 0xfe, rest @ ..] => utf_16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf_16(rest, u16::from_be_bytes),
        // A configuration begins with an ASCII character, and text contains no zeros.
        [0, _, ..] => utf_16(bytes, u16::from_be_bytes),
        [_, 0, ..] => utf_16(bytes, u16::from_le_bytes),
        _ => utf_8(bytes),
    }?;
    Ok(if text.contains('\r') { text.replace("\r\n", "\n") } else { text })
}

fn utf_8(bytes: &[u8]) -> Result<String, NoText> {
    let error = match std::str::from_utf8(bytes) {
        Ok(text) => return Ok(text.to_owned()),
        Err(error) => error,
    };
    let (before, rest) = bytes.split_at(error.valid_up_to());
    let wrong = rest.first().copied().unwrap_or_default();
    let message = format!("the byte 0x{wrong:02X} is not UTF-8, expected a file that is saved as UTF-8");
    Err(no_text(&String::from_utf8_lossy(before), message))
}

fn utf_16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, NoText> {
    let (pairs, odd) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(pairs.len());
    for character in char::decode_utf16(pairs.iter().copied().map(unit)) {
        match character {
            Ok(character) => text.push(character),
            Err(half) => {
                let half = half.unpaired_surrogate();
                let message =
                    format!("0x{half:04X} is an unpaired UTF-16 surrogate, expected a surrogate pair");
                return Err(no_text(&text, message));
            }
        }
    }
    match odd {
        [] => Ok(text),
        _ => Err(no_text(
            &text,
            "the file ends inside a UTF-16 character, expected a complete character".to_owned(),
        )),
    }
}

/// Creates the error for the character after `before`.
fn no_text(before: &str, message: String) -> NoText {
    let line = before.matches('\n').count() as u64 + 1;
    let last = before.rsplit('\n').next().unwrap_or_default();
    NoText { line, column: last.chars().count() as u64 + 1, message }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLEAN: &str = "users:\n  - name: Zoë\n";

    fn utf_16_of(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn every_way_to_save_a_file_gives_the_same_text() {
        let windows = CLEAN.replace('\n', "\r\n");
        let marked = format!("\u{feff}{CLEAN}");
        for bytes in [
            CLEAN.as_bytes().to_vec(),
            windows.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            format!("\u{feff}{windows}").into_bytes(),
            utf_16_of(&marked, u16::to_le_bytes),
            utf_16_of(&marked, u16::to_be_bytes),
            utf_16_of(CLEAN, u16::to_le_bytes),
            utf_16_of(&windows, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(CLEAN), "{bytes:?}");
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
        assert_eq!(decode(b"\xef\xbb\xbf").as_deref(), Ok(""));
    }

    #[test]
    fn what_is_no_text_is_placed() {
        let check = |bytes: &[u8], place: (u64, u64), words: &str| {
            let error = decode(bytes).unwrap_err();
            assert_eq!((error.line, error.column), place, "{bytes:?}");
            assert!(error.message.contains(words), "{error:?}");
        };
        check(b"a: 1\nb: Zo\xeb\n", (2, 6), "the byte 0xEB is not UTF-8");
        check(b"\xff\xfea\0\n\0b\0\x00\xd8c\0", (2, 2), "0xD800 is an unpaired UTF-16 surrogate");
        check(b"\xff\xfea\0b", (1, 2), "the file ends inside a UTF-16 character");
        check(b"\xff\xfe\0\0a\0\0\0", (1, 1), "UTF-32");
        check(b"a\0\0\0", (1, 1), "UTF-32");
    }
}
