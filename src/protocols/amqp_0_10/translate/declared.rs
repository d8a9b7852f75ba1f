//! Translates declarations of exchanges and bindings.

use super::to_map;
use crate::error::Fault;
use crate::spec::exchange::{self, Bind};
use crate::spec::execution::ErrorCode;
use fairlead_kernel::Value;
use fairlead_kernel::extensions::ExchangeExtensions;
use fairlead_kernel::session::Request;
use fairlead_kernel::settings::{Argument, Binding, Destination, ExchangeKind, ExchangeSettings, MatchMode};

/// The argument that makes a binding the only one with its key.
const EXCLUSIVE_BINDING: &str = "qpid.exclusive-binding";

/// The argument of an exchange that numbers its messages, and the header with the number.
const SEQUENCE: &str = "qpid.msg_sequence";

/// The argument of an exchange that gives new bindings its last message.
const INITIAL_VALUE: &str = "qpid.ive";

/// Prefixes that new exchanges may not have.
const RESERVED: [&str; 2] = ["amq.", "qpid."];

/// Returns the exchange's name, which must not be that of the default exchange.
pub(crate) fn exchange_name(name: Option<&str>) -> Result<&str, Fault> {
    name.filter(|name| !name.is_empty())
        .ok_or_else(|| Fault::invalid("the default exchange cannot be declared, bound or deleted"))
}

/// Checks that clients may create an exchange with this name.
pub(crate) fn check_new_exchange(name: &str) -> Result<(), Fault> {
    exchange_name(Some(name))?;
    if RESERVED.iter().any(|prefix| name.starts_with(prefix)) {
        let text = format!("'{name}': names that begin with amq. or qpid. are reserved");
        return Err(Fault::new(ErrorCode::NOT_ALLOWED, text));
    }
    Ok(())
}

/// The exchange type with this name in the protocol.
pub(crate) fn exchange_kind(name: &str) -> Result<ExchangeKind, Fault> {
    match name {
        "direct" => Ok(ExchangeKind::Direct),
        "topic" => Ok(ExchangeKind::Topic),
        "fanout" => Ok(ExchangeKind::Fanout),
        "headers" => Ok(ExchangeKind::Headers),
        other => Err(Fault::new(ErrorCode::NOT_FOUND, format!("unknown exchange type '{other}'"))),
    }
}

/// The protocol's name of an exchange type.
#[must_use]
pub fn kind_name(kind: ExchangeKind) -> &'static str {
    match kind {
        ExchangeKind::Direct => "direct",
        ExchangeKind::Topic => "topic",
        ExchangeKind::Fanout => "fanout",
        ExchangeKind::Headers => "headers",
        ExchangeKind::ConsistentHash => "x-consistent-hash",
        ExchangeKind::Random => "x-random",
        ExchangeKind::ModulusHash => "x-modulus-hash",
        ExchangeKind::JmsTopic => "x-jms-topic",
    }
}

/// The settings that exchange.declare asks for.
pub(crate) fn exchange_settings(command: &exchange::Declare<'_>) -> Result<ExchangeSettings, Fault> {
    let arguments = to_map(command.arguments.unwrap_or_default())?;
    let has = |argument: &str| arguments.iter().any(|(name, _)| name == argument);
    // As with qpidd, these arguments count whatever their value is.
    let extensions = ExchangeExtensions {
        is_delayed: false,
        sequence_header: has(SEQUENCE).then(|| SEQUENCE.to_owned()),
        keeps_last: has(INITIAL_VALUE),
    };
    Ok(ExchangeSettings {
        kind: exchange_kind(command.type_.unwrap_or_default())?,
        durable: command.durable,
        auto_delete: command.auto_delete,
        internal: false,
        alternate: command.alternate_exchange.filter(|name| !name.is_empty()).map(str::to_owned),
        hash_header: None,
        extensions,
        arguments: kept(arguments),
    })
}

pub(super) fn kept(arguments: Vec<(String, Value)>) -> Vec<Argument> {
    arguments.into_iter().map(|(name, value)| Argument { name, value, compared: false }).collect()
}

/// Arguments as the client sent them.
pub(crate) fn arguments_of(arguments: &[Argument]) -> Vec<(String, Value)> {
    arguments.iter().map(|argument| (argument.name.clone(), argument.value.clone())).collect()
}

/// The binding that exchange.bind asks for. [`check_binding`] checks whether its exchange accepts it.
pub(crate) fn binding(command: &Bind<'_>) -> Result<Binding, Fault> {
    let arguments = to_map(command.arguments.unwrap_or_default())?;
    let mode = arguments.iter().find(|(name, _)| name == "x-match").and_then(|(_, value)| value.as_bytes());
    Ok(Binding {
        source: command.exchange.unwrap_or_default().to_owned(),
        destination: Destination::Queue(command.queue.unwrap_or_default().to_owned()),
        key: command.binding_key.unwrap_or_default().to_owned(),
        match_mode: if mode == Some(b"any") { MatchMode::Any } else { MatchMode::All },
        arguments,
    })
}

/// The request that creates a binding of an exchange of this type. As with qpidd, the argument for an
/// exclusive binding counts whatever its value is, but only for direct exchanges.
pub(crate) fn bind_request(binding: Binding, kind: ExchangeKind) -> Request {
    let exclusive = binding.arguments.iter().any(|(name, _)| name == EXCLUSIVE_BINDING);
    match kind {
        ExchangeKind::Direct if exclusive => Request::BindAlone(binding),
        _ => Request::BindKey(binding),
    }
}

/// Checks that a binding to a headers exchange says how to match. The error code is the one that Qpid's test
/// suite expects.
pub(crate) fn check_binding(binding: &Binding, kind: ExchangeKind) -> Result<(), Fault> {
    if kind != ExchangeKind::Headers {
        return Ok(());
    }
    let mode = binding.arguments.iter().find(|(name, _)| name == "x-match");
    match mode.and_then(|(_, value)| value.as_bytes()) {
        Some(b"all" | b"any") => Ok(()),
        _ => Err(Fault::new(ErrorCode::INTERNAL_ERROR, "x-match is neither all nor any")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Map;
    use crate::translate::map_content;

    fn binding(argument: &str) -> Binding {
        Binding {
            source: "e".to_owned(),
            destination: Destination::Queue("q".to_owned()),
            key: "k".to_owned(),
            match_mode: MatchMode::All,
            arguments: vec![(argument.to_owned(), Value::Int64(1))],
        }
    }

    #[test]
    fn an_exchange_remembers_what_its_arguments_say() {
        let declared = |names: &[&str]| {
            let arguments: Vec<_> = names.iter().map(|name| ((*name).to_owned(), Value::Int64(0))).collect();
            let content = map_content(&arguments);
            let command = exchange::Declare {
                type_: Some("topic"),
                arguments: Some(Map::from_content(&content)),
                ..exchange::Declare::default()
            };
            exchange_settings(&command).expect("they are right").extensions
        };
        assert_eq!(declared(&["other"]), ExchangeExtensions::default());
        let both = ExchangeExtensions {
            sequence_header: Some(SEQUENCE.to_owned()),
            keeps_last: true,
            is_delayed: false,
        };
        assert_eq!(declared(&["qpid.ive", "qpid.msg_sequence"]), both);
    }

    #[test]
    fn an_exclusive_binding_is_one_of_a_direct_exchange() {
        let alone = |argument, kind| matches!(bind_request(binding(argument), kind), Request::BindAlone(_));
        assert!(alone(EXCLUSIVE_BINDING, ExchangeKind::Direct));
        assert!(!alone(EXCLUSIVE_BINDING, ExchangeKind::Topic));
        assert!(!alone("other", ExchangeKind::Direct));
    }

    #[test]
    fn a_binding_to_a_headers_exchange_must_say_how_to_match() {
        let fault = check_binding(&binding("n"), ExchangeKind::Headers).unwrap_err();
        assert_eq!(fault.code, ErrorCode::INTERNAL_ERROR);
        assert!(check_binding(&binding("n"), ExchangeKind::Direct).is_ok());
    }
}
