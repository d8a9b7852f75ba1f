//! Translates the arguments of basic.consume.

use crate::codec::Table;
use crate::error::Fault;
use fairlead_kernel::selector::{self, Selector};

/// Reads the argument x-priority. The default is 0, and values beyond 32 bits are clamped.
pub(crate) fn consumer_priority(arguments: Table<'_>, queue: &str, vhost: &str) -> Result<i32, Fault> {
    let Some(field) = arguments.get("x-priority") else { return Ok(0) };
    let Some(number) = field.as_integer() else {
        return Err(Fault::precondition(format!(
            "invalid arg 'x-priority' for queue '{queue}' in vhost '{vhost}': \"expected integer, got {}\"",
            field.type_name()
        )));
    };
    Ok(number.clamp(i32::MIN.into(), i32::MAX.into()) as i32)
}

/// Reads the consumer's selector, in the syntax of JMS. An empty text selects all messages.
pub(crate) fn consumer_selector(arguments: Table<'_>) -> Result<Option<Selector>, Fault> {
    let given = selector::ARGUMENTS.into_iter().filter_map(|name| Some((name, arguments.get(name)?)));
    let texts = given.map(|(name, field)| {
        let no_text = || Fault::precondition(format!("{name}: expected a string, got {}", field.type_name()));
        (name, field.as_str().ok_or_else(no_text))
    });
    Selector::only_of(texts, Fault::precondition)
}
