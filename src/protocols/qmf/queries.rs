//! Answers queries for objects and classes, in pages.

use super::Agent;
use super::encode::{ListWriter, MapWriter, PACKAGE, object_name};
use super::message::{LIST, Outgoing, ReplyTo, Request};
use super::methods::Fault;
use super::objects::Object;
use super::schema::{Class, SCHEMA};

/// The largest number of objects in one message.
pub const PAGE: usize = 100;

impl Agent {
    /// Answers a query.
    pub async fn query(&self, request: &Request, to: &ReplyTo) {
        let fields = match request.map() {
            Ok(fields) => fields,
            Err(bad) => return self.refuse(Some(to), &Fault::parameter(bad.to_string())),
        };
        match fields.text("_what") {
            Some("SCHEMA_ID") => return self.answer_schema_ids(to),
            Some("OBJECT") => {}
            other => {
                let text = format!("_what is {other:?}, expected OBJECT or SCHEMA_ID");
                return self.refuse(Some(to), &Fault::parameter(text));
            }
        }
        let objects = match fields.map("_object_id").text("_object_name") {
            Some(name) => self.object(name).await.into_iter().collect(),
            None => match fields.map("_schema_id").text("_class_name") {
                Some(class) => self.objects(class, None).await,
                None => Vec::new(),
            },
        };
        self.answer_objects(to, &objects).await;
    }

    async fn answer_objects(&self, to: &ReplyTo, objects: &[Object]) {
        let now = self.now().0;
        let mut left = objects;
        loop {
            let (page, rest) = left.split_at(left.len().min(PAGE));
            let mut list = ListWriter::default();
            for object in page {
                list.map(|map| {
                    map.map("_values", |map| object.write(self, map));
                    write_about(object, (now, 0), map);
                });
            }
            self.answer_list(to, "_query_response", "_data", list, !rest.is_empty());
            if rest.is_empty() {
                return;
            }
            left = rest;
            // A large answer must not block the thread.
            tokio::task::yield_now().await;
        }
    }

    fn answer_list(
        &self,
        to: &ReplyTo,
        opcode: &str,
        content: &'static str,
        list: ListWriter,
        partial: bool,
    ) {
        self.send(Outgoing {
            exchange: &to.exchange,
            key: &to.key,
            correlation_id: to.correlation_id.as_deref(),
            opcode,
            agent: "broker",
            method: "response",
            content: Some(content),
            partial,
            content_type: LIST,
            body: list.finish(),
        });
    }

    fn answer_schema_ids(&self, to: &ReplyTo) {
        let mut list = ListWriter::default();
        for class in &SCHEMA.classes {
            list.map(|map| write_schema_id(class, map));
        }
        for event in &SCHEMA.events {
            list.map(|map| write_id(event.name, "_event", event.hash, map));
        }
        self.answer_list(to, "_query_response", "_schema_id", list, false);
    }
}

/// Writes what describes an object besides its values: its name, its class, and the times when it was
/// created, looked at and deleted. 0 means that it still exists.
pub fn write_about(object: &Object, (looked_at, deleted): (u64, u64), map: &mut MapWriter<'_>) {
    map.map("_object_id", |map| {
        map.text("_object_name", &object_name(object.class.name, &object.key));
    });
    map.map("_schema_id", |map| write_schema_id(object.class, map));
    map.number("_create_ts", object.created);
    map.number("_update_ts", looked_at);
    map.number("_delete_ts", deleted);
}

fn write_schema_id(class: &Class, map: &mut MapWriter<'_>) {
    write_id(class.name, "_data", class.hash, map);
}

/// Writes the id of a class or an event class.
pub fn write_id(name: &str, kind: &str, hash: [u8; 16], map: &mut MapWriter<'_>) {
    map.text("_package_name", PACKAGE);
    map.text("_class_name", name);
    map.text("_type", kind);
    map.uuid("_hash", hash);
}
