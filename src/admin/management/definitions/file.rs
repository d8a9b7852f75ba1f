//! Extracts the text of a definitions file, which may be UTF-8 or UTF-16 and may be wrapped in a multipart form.

use crate::answers::Fault;
use std::borrow::Cow;

/// The longest line between the parts of a form. Spec: RFC 2046, clause 5.1.1.
const DELIMITER_BYTES: usize = 72;

pub(super) fn text(file: &[u8]) -> Result<Cow<'_, str>, Fault> {
    fairlead_api::definitions_text(file).map_err(Fault::Body)
}

/// The memory that [`text`] takes beside the file, at most.
pub(super) fn text_bytes(file: &[u8]) -> usize {
    if matches!(file, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) { 3 * file.len() } else { 0 }
}

/// The file in a request's body. RabbitMQ also takes it as the field `file` of a form, as `curl -F` sends it.
pub(super) fn of_request(body: &[u8]) -> Result<&[u8], Fault> {
    // No JSON begins so.
    if !body.starts_with(b"--") {
        return Ok(body);
    }
    let wrong =
        || Fault::Body("the body is neither JSON nor a multipart form with the field 'file'".to_owned());
    of_form(body).ok_or_else(wrong)
}

fn of_form(body: &[u8]) -> Option<&[u8]> {
    let (line, mut rest) = split(body, b"\r\n").filter(|(line, _)| line.len() <= DELIMITER_BYTES)?;
    let delimiter = [b"\r\n", line].concat();
    loop {
        let (part, further) = split(rest, &delimiter)?;
        let (head, content) = split(part, b"\r\n\r\n")?;
        let mut parameters = head.split(|byte| b";\r".contains(byte)).map(<[u8]>::trim_ascii);
        if parameters.any(|parameter| matches!(parameter, b"name=\"file\"" | b"name=file")) {
            return Some(content);
        }
        rest = further;
    }
}

fn split<'a>(bytes: &'a [u8], mark: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = bytes.windows(mark.len()).position(|window| window == mark)?;
    Some((&bytes[..at], &bytes[at + mark.len()..]))
}
