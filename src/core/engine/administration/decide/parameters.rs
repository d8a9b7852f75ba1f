//! Global parameters: named values that administrators and their tools keep in the broker.

use super::{Decided, View, outcome, with_change};
use crate::administration::Outcome;
use crate::administration::check::Subject;
use crate::administration::fault::Thing;
use crate::model::AdministeredChange;

const MAX_PARAMETERS: usize = 256;
const MAX_VALUE_BYTES: usize = 16 << 10;

pub(super) fn set(view: View<'_>, name: &str, value: Option<&str>) -> Decided {
    let (subject, parameters) = (Subject(Thing::Parameter, name), &view.state.global_parameters);
    subject.check_name()?;
    subject.check_length("value", value.map_or(0, str::len), MAX_VALUE_BYTES)?;
    match outcome(parameters.get(name).map(|before| &**before), value) {
        Outcome::Unchanged if value.is_none() => Err(subject.not_found()),
        Outcome::Made if parameters.size() >= MAX_PARAMETERS => Err(subject.too_many(MAX_PARAMETERS)),
        outcome => {
            Ok(with_change(outcome, AdministeredChange::GlobalParameter(name.into(), value.map(Into::into))))
        }
    }
}
