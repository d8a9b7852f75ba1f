//! Maps the sources and targets of links to queues and exchanges. `docs/reference/amqp-1-0.md` has the rules.

mod address;
mod dynamic;
mod expressions;
mod filters;
mod resolver;
mod source;
mod subscription;

pub(crate) use address::{Hint, MANAGEMENT, MAX_NAME, split_key};
pub(crate) use dynamic::{DynamicNode, DynamicQueues};
pub(crate) use resolver::{Resolver, Route, RouteKind};
pub(crate) use source::{OpenedNode, SourceRequest};
