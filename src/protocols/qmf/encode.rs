//! Writes maps and lists of AMQP 0-10 straight into a message body, entry by entry.

use fairlead_amqp_0_10::codec::writer::{put_str8, put_uint8, put_uint32, put_uuid};
use fairlead_amqp_0_10::translate::put_value;
use fairlead_kernel::Value;

/// The QMF package of all classes of this agent.
pub const PACKAGE: &str = "org.apache.qpid.broker";

/// The size and the number of items that stand in front of a map or list. They are written as zeros first,
/// and filled in when all items are there.
struct SizeAndCount {
    at: usize,
    count: u32,
}

impl SizeAndCount {
    fn begin(out: &mut Vec<u8>) -> SizeAndCount {
        let at = out.len();
        put_uint32(out, 0);
        put_uint32(out, 0);
        SizeAndCount { at, count: 0 }
    }

    fn end(&self, out: &mut [u8]) {
        let size = u32::try_from(out.len() - self.at - 4).unwrap_or(u32::MAX);
        out[self.at..self.at + 4].copy_from_slice(&size.to_be_bytes());
        out[self.at + 4..self.at + 8].copy_from_slice(&self.count.to_be_bytes());
    }
}

/// Writes the entries of a map.
pub struct MapWriter<'a> {
    out: &'a mut Vec<u8>,
    size_and_count: SizeAndCount,
}

/// Creates a message body that is one map.
pub fn map_body(fill: impl FnOnce(&mut MapWriter<'_>)) -> Vec<u8> {
    let mut out = Vec::new();
    write_map(&mut out, fill);
    out
}

fn write_map(out: &mut Vec<u8>, fill: impl FnOnce(&mut MapWriter<'_>)) {
    let size_and_count = SizeAndCount::begin(out);
    let mut map = MapWriter { out, size_and_count };
    fill(&mut map);
    map.size_and_count.end(map.out);
}

impl MapWriter<'_> {
    fn name(&mut self, name: &str) {
        self.size_and_count.count += 1;
        put_str8(self.out, name);
    }

    /// Writes a value. If its name is too long for a `str8`, the entry is left out.
    pub fn value(&mut self, name: &str, value: &Value) {
        if name.len() <= usize::from(u8::MAX) {
            self.name(name);
            put_value(self.out, value);
        }
    }

    /// Writes a text.
    pub fn text(&mut self, name: &str, text: &str) {
        self.value(name, &Value::Text(text.to_owned()));
    }

    /// Writes a number of 64 bits.
    pub fn number(&mut self, name: &str, number: u64) {
        self.value(name, &Value::UInt64(number));
    }

    /// Writes a number of 32 bits. A larger value becomes the maximum.
    pub fn number32(&mut self, name: &str, number: u64) {
        self.value(name, &Value::UInt32(u32::try_from(number).unwrap_or(u32::MAX)));
    }

    /// Writes a number of 16 bits. A larger value becomes the maximum.
    pub fn number16(&mut self, name: &str, number: u64) {
        self.value(name, &Value::UInt16(u16::try_from(number).unwrap_or(u16::MAX)));
    }

    /// Writes a boolean.
    pub fn flag(&mut self, name: &str, flag: bool) {
        self.value(name, &Value::Boolean(flag));
    }

    /// Writes a UUID.
    pub fn uuid(&mut self, name: &str, uuid: [u8; 16]) {
        self.name(name);
        put_uint8(self.out, 0x48);
        put_uuid(self.out, uuid);
    }

    /// Writes a nested map.
    pub fn map(&mut self, name: &str, fill: impl FnOnce(&mut MapWriter<'_>)) {
        self.name(name);
        put_uint8(self.out, 0xa8);
        write_map(self.out, fill);
    }

    /// Writes a nested map that [`map_body`] has made.
    pub fn written_map(&mut self, name: &str, body: &[u8]) {
        self.name(name);
        put_uint8(self.out, 0xa8);
        self.out.extend_from_slice(body);
    }

    /// Writes a nested map of values.
    pub fn values<'v>(&mut self, name: &str, values: impl IntoIterator<Item = (&'v str, &'v Value)>) {
        self.map(name, |map| values.into_iter().for_each(|(name, value)| map.value(name, value)));
    }

    /// Writes a reference to another object.
    pub fn reference(&mut self, name: &str, class: &str, key: &str) {
        self.map(name, |map| map.text("_object_name", &object_name(class, key)));
    }
}

/// The full name of an object.
pub fn object_name(class: &str, key: &str) -> String {
    format!("{PACKAGE}:{class}:{key}")
}

/// Creates a message body that is a list of maps.
pub struct ListWriter {
    out: Vec<u8>,
    size_and_count: SizeAndCount,
}

impl Default for ListWriter {
    fn default() -> ListWriter {
        let mut out = Vec::new();
        let size_and_count = SizeAndCount::begin(&mut out);
        ListWriter { out, size_and_count }
    }
}

impl ListWriter {
    /// Adds a map.
    pub fn map(&mut self, fill: impl FnOnce(&mut MapWriter<'_>)) {
        self.size_and_count.count += 1;
        put_uint8(&mut self.out, 0xa8);
        write_map(&mut self.out, fill);
    }

    /// Returns the message body.
    pub fn finish(mut self) -> Vec<u8> {
        self.size_and_count.end(&mut self.out);
        self.out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fairlead_amqp_0_10::codec::{List, Map, Reader, Value as Field};
    use fairlead_amqp_0_10::translate::to_map;

    #[test]
    fn maps_round_trip() {
        let body = map_body(|map| {
            map.text("name", "q");
            map.number("number", 7);
            map.flag("flag", true);
            map.reference("ref", "queue", "q");
            map.uuid("hash", [3; 16]);
        });
        let read = to_map(Map::from_content(&body[4..])).unwrap();
        let reference = Value::Text("org.apache.qpid.broker:queue:q".to_owned());
        let expected = [
            ("name", Value::Text("q".to_owned())),
            ("number", Value::UInt64(7)),
            ("flag", Value::Boolean(true)),
            ("ref", Value::Map(vec![("_object_name".to_owned(), reference)])),
            ("hash", Value::Bytes(vec![3; 16])),
        ];
        assert_eq!(read, expected.map(|(name, value)| (name.to_owned(), value)));
        assert_eq!(body.len() - 4, u32::from_be_bytes(body[..4].try_into().unwrap()) as usize);
    }

    #[test]
    fn a_list_has_its_maps_and_no_map_is_a_list_too() {
        let mut list = ListWriter::default();
        list.map(|map| map.number("a", 1));
        list.map(|_| ());
        for (body, count) in [(list.finish(), 2), (ListWriter::default().finish(), 0)] {
            let mut framed = vec![0xa9];
            framed.extend_from_slice(&body);
            let Field::List(list) = Field::read(0xa9, &mut Reader::new(&framed[1..])).unwrap() else {
                panic!("not a list")
            };
            let _: List<'_> = list;
            assert_eq!(list.values().map(Result::unwrap).count(), count);
        }
    }
}
