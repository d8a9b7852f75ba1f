//! Parses arbitrary strings as selectors. The parser must not panic, and a selector's text must parse again.
//! Evaluation must stay within its budget and give the same result for both parses.

use fairlead_kernel::selector::{COMPARISONS_MOST, Operand, Properties, Selector};

/// A message whose properties have a type that depends on the first letter of their name.
struct Message<'a>(&'a str);

impl Properties for Message<'_> {
    fn property(&self, name: &str) -> Option<Operand<'_>> {
        Some(match name.as_bytes().first()? {
            b'b' => Operand::Boolean(true),
            b'n' => Operand::Exact(i64::MIN),
            b'z' => Operand::Exact(0),
            b'f' => Operand::Approximate(f64::NAN),
            b't' => Operand::Text(self.0.into()),
            _ => return None,
        })
    }

    fn effort(&self) -> usize {
        1
    }
}

pub fn run(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let Ok(Some(selector)) = Selector::parse(&text) else { return };
    let again = Selector::parse(selector.text()).expect("it parsed once").expect("it is not empty");
    let mut spent = 0;
    let selected = selector.selects(&Message(&text), &mut spent);
    assert!(spent <= COMPARISONS_MOST);
    assert_eq!(again.selects(&Message(&text), &mut spent), selected);
}
