//! Prints messages as `qpid.messaging` does.

use super::{Entry, Texts, bytes, dictionary, float, repr, unicode};
use fairlead_amqp_0_10::translate::hyphenated;
use fairlead_client::amqp_0_10::Message;
use fairlead_client::amqp_0_10::messaging::SUBJECT;
use fairlead_kernel::Value;

/// The parts from which a program creates a message.
#[derive(Debug, Default)]
pub struct Made<'a> {
    /// `subject`
    pub subject: Option<&'a str>,
    /// `reply_to`, an address
    pub reply_to: Option<&'a str>,
    /// `durable`
    pub durable: bool,
    /// `properties`
    pub properties: Vec<Entry>,
    /// `content_type`, if it does not follow from the content
    pub content_type: Option<&'a str>,
    /// `content`
    pub content: Option<&'a Value>,
}

/// The printed parts of a `qpid.messaging` message.
#[derive(Clone, Debug)]
pub struct Shown {
    /// `id`, `subject`, `user_id`, ... if they are not None: name and `repr`.
    fields: Vec<(&'static str, String)>,
    /// `durable`, `redelivered`.
    flags: Vec<&'static str>,
    /// `properties`.
    pub properties: Vec<Entry>,
    texts: Texts,
    /// The `repr` of the content type, if it does not follow from the content.
    content_type: Option<String>,
    /// `content`, `None` for none.
    pub content: Option<Value>,
}

impl Shown {
    /// A message that a program has created from its own texts.
    pub fn made(made: &Made<'_>) -> Shown {
        let own = |text: Option<&str>| text.map(|text| bytes(text.as_bytes()));
        let fields = [("subject", own(made.subject)), ("reply_to", own(made.reply_to))];
        Shown {
            fields: fields.into_iter().filter_map(|(name, shown)| Some((name, shown?))).collect(),
            flags: if made.durable { vec!["durable"] } else { Vec::new() },
            properties: made.properties.clone(),
            texts: Texts::Bytes,
            content_type: made.content_type.map(|kind| bytes(kind.as_bytes())),
            content: made.content.cloned(),
        }
    }

    /// A message that was received.
    pub fn received(message: &Message) -> Shown {
        let mut fields = Vec::new();
        let mut field = |name, shown: Option<String>| fields.extend(shown.map(|shown| (name, shown)));
        field("id", message.message_id.map(|id| format!("UUID('{}')", hyphenated(id))));
        field("subject", message.header(SUBJECT).map(|subject| repr(subject, Texts::Unicode)));
        field("user_id", message.user_id.as_deref().map(bytes));
        field("reply_to", reply_to(message).map(|address| unicode(&address)));
        field("correlation_id", message.correlation_id.as_deref().map(bytes));
        field("priority", message.priority.map(|priority| priority.to_string()));
        field("ttl", message.ttl.map(|milliseconds| float(milliseconds as f64 / 1000.0)));
        let flags = [("durable", message.durable == Some(true)), ("redelivered", message.redelivered)];
        let content = content(message);
        let usual = match &content {
            Some(Value::Text(_)) => Some("text/plain"),
            Some(Value::Map(_)) => Some("amqp/map"),
            Some(Value::List(_)) => Some("amqp/list"),
            _ => None,
        };
        let content_type = message.content_type.clone().filter(|kind| Some(&**kind) != usual);
        Shown {
            fields,
            flags: flags.into_iter().filter(|(_, set)| *set).map(|(name, _)| name).collect(),
            properties: properties(message),
            texts: Texts::Unicode,
            content_type: content_type.map(|kind| unicode(&kind)),
            content,
        }
    }

    /// `repr(message)`.
    pub fn repr(&self) -> String {
        let texts = self.texts;
        let mut arguments: Vec<String> =
            self.fields.iter().map(|(name, shown)| format!("{name}={shown}")).collect();
        arguments.extend(self.flags.iter().map(|name| format!("{name}=True")));
        if !self.properties.is_empty() {
            arguments.push(format!("properties={}", dictionary(&self.properties, texts)));
        }
        arguments.extend(self.content_type.iter().map(|kind| format!("content_type={kind}")));
        if let Some(content) = &self.content {
            let name = if arguments.is_empty() { "" } else { "content=" };
            arguments.push(format!("{name}{}", repr(content, texts)));
        }
        format!("Message({})", arguments.join(", "))
    }
}

/// The content as `qpid.messaging` decodes it.
pub fn content(message: &Message) -> Option<Value> {
    if message.body.is_empty() {
        return None;
    }
    let decoded = match message.content_type.as_deref() {
        Some("text/plain" | "text/plain; charset=utf8") => {
            String::from_utf8(message.body.clone()).ok().map(Value::Text)
        }
        _ => message.structured().ok().flatten(),
    };
    Some(decoded.unwrap_or_else(|| Value::Bytes(message.body.clone())))
}

/// The address to reply to, as `qpid.messaging` writes it.
pub fn reply_to(message: &Message) -> Option<String> {
    let reply_to = message.reply_to.as_ref()?;
    let (exchange, key) = (&reply_to.exchange, &reply_to.routing_key);
    Some(match (exchange.is_empty(), key.is_empty()) {
        (true, _) => key.clone(),
        (false, true) => format!("{exchange}; {{node: {{type: topic}}}}"),
        (false, false) => format!("{exchange}/{key}; {{node: {{type: topic}}}}"),
    })
}

/// The application's headers, followed by properties that have no other place.
fn properties(message: &Message) -> Vec<Entry> {
    let headers = message.headers.iter().flatten();
    let mut all: Vec<Entry> =
        headers.map(|(name, value)| (name.clone(), Texts::Unicode, value.clone())).collect();
    let mut extra = |name: &str, value: Option<Value>| {
        all.extend(value.map(|value| (format!("x-amqp-0-10.{name}"), Texts::Bytes, value)));
    };
    extra("app-id", message.app_id.clone().map(Value::Bytes));
    extra("content-encoding", message.content_encoding.clone().map(Value::Text));
    extra("routing-key", message.routing_key.clone().map(Value::Text));
    extra("timestamp", message.timestamp.map(Value::Timestamp));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_written_as_qpid_messaging_writes_them() {
        let message = Message {
            body: b"hi".to_vec(),
            routing_key: Some("q".to_owned()),
            durable: Some(true),
            ttl: Some(1500),
            headers: Some(vec![("spout-id".to_owned(), Value::Text("1:0".to_owned()))]),
            ..Message::default()
        };
        assert_eq!(
            Shown::received(&message).repr(),
            "Message(ttl=1.5, durable=True, properties={'x-amqp-0-10.routing-key': u'q', u'spout-id': u'1:0'}, \
             content='hi')"
        );
        assert_eq!(Shown::received(&Message::default()).repr(), "Message()");
        let content = Value::Text("hi".to_owned());
        let made = Made { content: Some(&content), ..Made::default() };
        assert_eq!(Shown::made(&made).repr(), "Message('hi')");
    }
}
