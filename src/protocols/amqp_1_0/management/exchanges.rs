//! Declares exchanges.

use super::body::Body;
use super::response::Response;
use super::{Context, Pending, Progress, names};
use crate::codec::Encoded;
use fairlead_arguments::declare::{Declared, exchange_settings};
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::Request;

pub(super) fn declare(name: String, body: Encoded<'_>, context: &Context<'_>) -> Progress {
    names::check_declarable(Resource::Exchange, &name)?;
    let body = Body::new(body, &["type", "durable", "auto_delete", "internal", "arguments"])?;
    let declared = Declared {
        name: &name,
        vhost: context.vhost,
        durable: body.flag("durable", true)?,
        auto_delete: body.flag("auto_delete", false)?,
        arguments: &body.arguments()?,
    };
    let (type_, internal) = (body.text("type")?, body.flag("internal", false)?);
    let settings = exchange_settings(&declared, type_.as_deref().unwrap_or("direct"), internal)
        .map_err(Response::bad_request)?;
    if let Some(alternate) = &settings.alternate {
        names::bounded(alternate)?;
    }
    Ok((Pending::Change, Request::DeclareExchange { name, settings: Some(settings) }))
}
