//! JMS topic exchanges: a binding matches if its selector selects the message's headers. Keys are ignored.
//!
//! RabbitMQ's JMS client binds such an exchange to the topic's exchange, and copies the JMS properties into headers.

use super::{Headers, Matches, Routable};
use crate::selector::{Operand, Properties, Selector};
use crate::topology::BindingRecord;
use crate::value::Value;
use rpds::RedBlackTreeMapSync;

/// The binding argument with the compiled selector.
const SELECTOR_ARGUMENT: &str = "rjms_erlang_selector";

/// The selector in a binding's arguments. `None` selects every message.
pub(crate) fn binding_selector(arguments: &[(String, Value)]) -> Result<Option<Selector>, String> {
    let Some((_, value)) = arguments.iter().find(|(name, _)| name == SELECTOR_ARGUMENT) else {
        return Ok(None);
    };
    let term = value.as_bytes().and_then(|bytes| str::from_utf8(bytes).ok()).ok_or("expected a string")?;
    Selector::from_erlang_term(term)
}

/// The bindings of one exchange, with their parsed selectors.
#[derive(Clone, Debug, Default)]
pub(crate) struct JmsTopic(RedBlackTreeMapSync<BindingRecord, Option<Selector>>);

impl JmsTopic {
    pub(super) fn insert(&mut self, binding: &BindingRecord) {
        // Invalid selectors were refused when the binding was declared.
        if let Ok(selector) = binding_selector(&binding.arguments) {
            self.0.insert_mut(binding.clone(), selector);
        }
    }

    pub(super) fn remove(&mut self, binding: &BindingRecord) {
        self.0.remove_mut(binding);
    }

    pub(super) fn route<'t>(&'t self, message: &Routable<'_>, matches: &mut Matches<'t, '_>) {
        matches.volatile = true;
        let headers = matches.take_headers(message);
        for (binding, selector) in &self.0 {
            let mut spent = 1;
            let selected = selector.as_ref().is_none_or(|selector| selector.selects(&headers, &mut spent));
            if !matches.spend(spent) {
                break;
            }
            if selected {
                matches.add(&binding.target);
            }
        }
        matches.put_back(headers);
    }
}

impl Properties for Headers {
    fn property(&self, name: &str) -> Option<Operand<'_>> {
        match self.get(name)? {
            Value::Text(text) => Some(Operand::Text(text.into())),
            Value::Bytes(bytes) => Some(Operand::Text(str::from_utf8(bytes).ok()?.into())),
            Value::List(_) | Value::Map(_) => None,
            scalar => crate::selector::operand(scalar.clone()),
        }
    }

    fn effort(&self) -> usize {
        1
    }
}
