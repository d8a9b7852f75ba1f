//! A client of STOMP 1.0, 1.1 and 1.2.

use super::wire::Socket;
use super::{Client, Refusal};
use crate::addresses::escaped;
use crate::model::{Address, Body, Content, Delivery, Octets, REPLY_TO_TOPIC, Value};

pub struct Connection {
    socket: Socket,
    /// The characters that the version escapes, each with the letter that follows the backslash.
    escapes: &'static [(char, char)],
}

impl Connection {
    pub fn open(socket: Socket, version: &str) -> Connection {
        const ESCAPES: [(char, char); 4] = [('\\', '\\'), ('\n', 'n'), (':', 'c'), ('\r', 'r')];
        let mut this = Connection { socket, escapes: &[] };
        this.write(
            "CONNECT",
            &[("accept-version", version), ("host", "/"), ("login", "guest"), ("passcode", "guest")],
            &[],
        );
        this.expect("CONNECTED").unwrap();
        this.escapes = match version {
            "1.0" => &[],
            "1.1" => &ESCAPES[..3],
            _ => &ESCAPES,
        };
        this
    }

    /// STOMP 1.0 cannot carry a line feed, so an application has to replace it.
    fn escape(&self, text: &str) -> String {
        let escaped = self
            .escapes
            .iter()
            .fold(text.to_owned(), |text, (plain, letter)| text.replace(*plain, &format!("\\{letter}")));
        escaped.replace('\n', " ")
    }

    fn unescape(&self, text: &str) -> String {
        if self.escapes.is_empty() {
            return text.to_owned();
        }
        let (mut characters, mut plain) = (text.chars(), String::new());
        while let Some(character) = characters.next() {
            if character == '\\' {
                let letter = characters.next();
                plain.push(self.escapes.iter().find(|it| Some(it.1) == letter).expect("a defined escape").0);
            } else {
                assert!(self.escapes.iter().all(|it| it.0 != character), "{character:?} is escaped");
                plain.push(character);
            }
        }
        plain
    }

    fn write(&mut self, command: &str, headers: &[(&str, &str)], body: &[u8]) {
        let lines =
            headers.iter().map(|(name, value)| format!("{}:{}\n", self.escape(name), self.escape(value)));
        let head = format!("{command}\n{}\n", String::from_iter(lines));
        self.socket.write(&[head.as_bytes(), body, &[0]].concat());
    }

    /// Returns the headers and the body of the next frame, or an error if it has another command.
    fn expect(&mut self, command: &str) -> Result<(Value, Vec<u8>), Refusal> {
        let (mut found, mut headers) = (Vec::new(), Vec::new());
        while found.is_empty() {
            found = self.socket.read_line()?;
        }
        while let line = String::from_utf8(self.socket.read_line()?).expect("a header is UTF-8")
            && !line.is_empty()
        {
            let (name, value) = line.split_once(':').expect("a header has a colon");
            assert!(!name.is_empty() && !line.contains('\0'), "a header has a name, and no NUL");
            headers.push((Value::text(self.unescape(name)), Value::text(self.unescape(value))));
        }
        let headers = Value::Map(headers);
        let length = headers.get("content-length").map_or(0, |length| length.string().parse().unwrap());
        let mut body = self.socket.read(length + 1)?;
        assert_eq!(body.pop(), Some(0), "a frame ends with NUL");
        if found == command.as_bytes() {
            Ok((headers, body))
        } else {
            Err(format!("{:?}", headers.get("message").map(Value::string)))
        }
    }
}

impl Client for Connection {
    fn subscribe(&mut self, name: &str) {
        self.write(
            "SUBSCRIBE",
            &[("destination", &format!("/amq/queue/{name}")), ("id", "s"), ("receipt", "r")],
            &[],
        );
        self.expect("RECEIPT").unwrap();
    }

    fn private_address(&mut self, _: bool) -> Address {
        Address::Text("/temp-queue/replies".to_owned())
    }

    fn send(&mut self, to: &Address, reply_to: Option<&Address>, content: Content) -> Result<(), Refusal> {
        let destination = match to {
            Address::TopicKey(key) => format!("/exchange/amq.topic/{}", escaped(key, false)),
            Address::Text(destination) => destination.clone(),
            _ => unreachable!(),
        };
        let Body::Bytes(body) = &content.body else { unreachable!() };
        let length = body.0.len().to_string();
        let mut headers = vec![("destination", &*destination), ("receipt", "r"), ("content-length", &length)];
        match reply_to {
            Some(Address::Text(destination)) => headers.push(("reply-to", destination)),
            Some(Address::TopicKey(key)) => headers.push((REPLY_TO_TOPIC, key)),
            _ => {}
        }
        fn text(value: &Value) -> &str {
            str::from_utf8(value.octets()).unwrap()
        }
        headers.extend(content.properties.iter().map(|(name, value)| (*name, text(value))));
        headers.extend(content.headers.iter().map(|(name, value)| (text(name), text(value))));
        self.write("SEND", &headers, &body.0);
        self.expect("RECEIPT").map(drop)
    }

    fn receive(&mut self) -> Delivery {
        let (headers, body) = self.expect("MESSAGE").unwrap();
        assert!(["destination", "message-id", "subscription"].iter().all(|name| headers.get(name).is_some()));
        let address = |name, form: fn(String) -> Address| headers.get(name).map(Value::string).map(form);
        Delivery {
            correlation_id: headers.get("correlation-id").cloned(),
            reply_to: address("reply-to", Address::Text).or(address(REPLY_TO_TOPIC, Address::TopicKey)),
            body: Body::Bytes(Octets(body)),
            deviations: Vec::new(),
        }
    }
}
