//! The classes and events that consoles can ask for, read once from `schema.txt`.

use super::encode::PACKAGE;
use std::sync::LazyLock;

/// The type of a property, statistic or argument, by its number in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind(pub u8);

/// A property of a class.
#[derive(Debug)]
pub struct Property {
    /// The property's name.
    pub name: &'static str,
    /// The property's type.
    pub kind: Kind,
    /// 1: read and create, 2: read and write, 3: read only.
    pub access: u8,
    /// Whether it is part of the object's key.
    pub index: bool,
    /// Whether it may be absent.
    pub optional: bool,
    /// The unit, if there is one.
    pub unit: Option<&'static str>,
}

/// A statistic, or an argument of an event.
#[derive(Debug)]
pub struct Field {
    /// The field's name.
    pub name: &'static str,
    /// The field's type.
    pub kind: Kind,
    /// The unit, if there is one.
    pub unit: Option<&'static str>,
}

/// An argument of a method.
#[derive(Debug)]
pub struct Argument {
    /// The argument's name.
    pub name: &'static str,
    /// `I`, `O` or `IO`.
    pub direction: &'static str,
    /// The argument's type.
    pub kind: Kind,
}

/// A method of a class.
#[derive(Debug)]
pub struct Method {
    /// The method's name.
    pub name: &'static str,
    /// The arguments, in order.
    pub arguments: Vec<Argument>,
}

/// A class of objects.
#[derive(Debug)]
pub struct Class {
    /// The class's name.
    pub name: &'static str,
    /// A hash that tells this class from others with the same name.
    pub hash: [u8; 16],
    /// The properties, in order.
    pub properties: Vec<Property>,
    /// The statistics, in order.
    pub statistics: Vec<Field>,
    /// The methods, in order.
    pub methods: Vec<Method>,
}

/// A class of events.
#[derive(Debug)]
pub struct EventClass {
    /// The event's name.
    pub name: &'static str,
    /// A hash that tells this event from others with the same name.
    pub hash: [u8; 16],
    /// The severity, `inform` or `warn`, as the routing key has it.
    pub severity: &'static str,
    /// The arguments, in order.
    pub arguments: Vec<Field>,
}

/// All classes and events.
#[derive(Debug, Default)]
pub struct Schema {
    /// Classes of objects.
    pub classes: Vec<Class>,
    /// Classes of events.
    pub events: Vec<EventClass>,
}

/// The schema of this agent.
pub static SCHEMA: LazyLock<Schema> = LazyLock::new(|| Schema::read(include_str!("schema.txt")));

/// The numbers of the types, by their names in `schema.txt`.
const KINDS: [(&str, u8); 20] = [
    ("uint8", 1),
    ("uint16", 2),
    ("uint32", 3),
    ("uint64", 4),
    ("sstr", 6),
    ("lstr", 7),
    ("absTime", 8),
    ("deltaTime", 9),
    ("objId", 10),
    ("bool", 11),
    ("uuid", 14),
    ("map", 15),
    ("list", 21),
    ("count32", 3),
    ("count64", 4),
    ("hilo32", 3),
    ("mmaTime", 9),
    ("float", 12),
    ("double", 13),
    ("int64", 19),
];

fn kind(word: &str) -> Kind {
    Kind(KINDS.iter().find(|(name, _)| *name == word).map_or(0, |(_, number)| *number))
}

impl Schema {
    fn read(text: &'static str) -> Schema {
        let mut schema = Schema::default();
        let mut of_event = false;
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let words: Vec<&'static str> = line.split_ascii_whitespace().collect();
            let unit = words.iter().find_map(|word| word.strip_prefix("unit="));
            let (classes, events) = (&mut schema.classes, &mut schema.events);
            match *words.as_slice() {
                ["class", name] => {
                    of_event = false;
                    classes.push(Class::new(name));
                }
                ["event", name, severity] => {
                    of_event = true;
                    events.push(EventClass { name, hash: [0; 16], severity, arguments: Vec::new() });
                }
                ["p", name, word, access, ref flags @ ..] => {
                    let access = ["RC", "RW", "RO"].iter().zip(1..).find(|(known, _)| **known == access);
                    let (index, optional) = (flags.contains(&"index"), flags.contains(&"optional"));
                    let access = access.map_or(0, |(_, number)| number);
                    let property = Property { name, kind: kind(word), access, index, optional, unit };
                    classes.last_mut().map(|class| class.properties.push(property)).unwrap_or_default();
                }
                ["s", name, word, ..] => {
                    let statistic = Field { name, kind: kind(word), unit };
                    classes.last_mut().map(|class| class.statistics.push(statistic)).unwrap_or_default();
                }
                ["m", name] => {
                    let method = Method { name, arguments: Vec::new() };
                    classes.last_mut().map(|class| class.methods.push(method)).unwrap_or_default();
                }
                ["a", name, word] if of_event => {
                    let argument = Field { name, kind: kind(word), unit };
                    events.last_mut().map(|event| event.arguments.push(argument)).unwrap_or_default();
                }
                ["a", name, direction, word] => {
                    let argument = Argument { name, direction, kind: kind(word) };
                    let method = classes.last_mut().and_then(|class| class.methods.last_mut());
                    method.map(|method| method.arguments.push(argument)).unwrap_or_default();
                }
                // The tests check that every line of the file can be read.
                _ => {}
            }
        }
        for class in &mut schema.classes {
            class.hash = hash(&format!("{class:?}"));
        }
        for event in &mut schema.events {
            event.hash = hash(&format!("{event:?}"));
        }
        schema
    }

    /// The class with this name. Upper and lower case are the same.
    pub fn class(&self, name: &str) -> Option<&Class> {
        self.classes.iter().find(|class| class.name.eq_ignore_ascii_case(name))
    }

    /// The event with this name.
    pub fn event(&self, name: &str) -> Option<&EventClass> {
        self.events.iter().find(|event| event.name == name)
    }
}

impl Class {
    fn new(name: &'static str) -> Class {
        let (properties, statistics, methods) = (Vec::new(), Vec::new(), Vec::new());
        Class { name, hash: [0; 16], properties, statistics, methods }
    }
}

/// A hash that changes whenever a class does: 128-bit FNV-1a, which is the same in every build.
fn hash(text: &str) -> [u8; 16] {
    const BASIS: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    let step = |hash: u128, byte: &u8| (hash ^ u128::from(*byte)).wrapping_mul(PRIME);
    PACKAGE.as_bytes().iter().chain(text.as_bytes()).fold(BASIS, step).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_is_read_and_every_type_known() {
        let lines = include_str!("schema.txt").lines().filter(|line| !line.starts_with('#')).count();
        let mut read = 0;
        for class in &SCHEMA.classes {
            assert!(class.properties.iter().all(|it| it.kind != Kind(0) && it.access != 0), "{}", class.name);
            assert!(class.statistics.iter().all(|it| it.kind != Kind(0)), "{}", class.name);
            assert!(class.methods.iter().flat_map(|it| &it.arguments).all(|it| it.kind != Kind(0)));
            let arguments: usize = class.methods.iter().map(|method| 1 + method.arguments.len()).sum();
            read += 1 + class.properties.len() + class.statistics.len() + arguments;
        }
        for event in &SCHEMA.events {
            assert!(event.arguments.iter().all(|it| it.kind != Kind(0)), "{}", event.name);
            read += 1 + event.arguments.len();
        }
        assert_eq!(read, lines);
        assert_ne!(SCHEMA.class("Queue").unwrap().hash, SCHEMA.class("exchange").unwrap().hash);
    }
}
