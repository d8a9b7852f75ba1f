//! Measures JSON before it is parsed. A parsed object takes about 100 times the bytes of `{"a":0}`, so the length of a
//! request does not bound its memory.

use crate::answers::Fault;

/// The most values in a request, or in one object of a definitions file.
const MAX_VALUES: usize = 20_000;
/// The most objects among those values.
const MAX_OBJECTS: usize = 2_000;
/// The parser's own limit.
const MAX_DEPTH: usize = 128;

/// What a JSON text consists of. The numbers are upper bounds, also for a text that is not valid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct JsonSize {
    pub(crate) bytes: usize,
    pub(crate) values: usize,
    objects: usize,
    depth: usize,
    pub(crate) longest_string: usize,
}

impl JsonSize {
    pub(crate) fn of(json: &[u8]) -> JsonSize {
        let mut size = JsonSize { bytes: json.len(), values: 1, ..JsonSize::default() };
        let (mut bytes, mut string_start, mut depth) = (json.iter().enumerate(), None, 0usize);
        while let Some((index, byte)) = bytes.next() {
            match (byte, string_start) {
                (b'\\', Some(_)) => _ = bytes.next(),
                (b'"', Some(start)) => {
                    (string_start, size.longest_string) = (None, size.longest_string.max(index - start));
                }
                (b'"', None) => string_start = Some(index),
                (b',', None) => size.values += 1,
                (b'{' | b'[', None) => {
                    depth += 1;
                    size.values += 1;
                    size.objects += usize::from(*byte == b'{');
                    size.depth = size.depth.max(depth);
                }
                (b'}' | b']', None) => depth = depth.saturating_sub(1),
                _ => {}
            }
        }
        size
    }

    pub(crate) fn check_depth(&self) -> Result<(), Fault> {
        check("levels of nesting", self.depth, MAX_DEPTH)
    }

    /// Refuses a text that is too large to be parsed as a whole.
    pub(crate) fn check(&self) -> Result<(), Fault> {
        self.check_depth()?;
        check("values", self.values, MAX_VALUES)?;
        check("objects", self.objects, MAX_OBJECTS)
    }

    /// The memory of the parsed structure with the copies that routes make, without its strings.
    pub(crate) fn structure_bytes(&self) -> usize {
        2_000 * self.objects + 400 * self.values
    }
}

fn check(what: &str, found: usize, max: usize) -> Result<(), Fault> {
    if found > max {
        return Err(Fault::Body(format!("the JSON has {found} {what}, expected at most {max}")));
    }
    Ok(())
}
