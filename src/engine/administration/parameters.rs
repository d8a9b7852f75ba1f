//! Global parameters: named values that administrators and their tools keep in the broker.

use super::Outcome;
use super::check::Subject;
use super::restrictions::outcome;
use crate::administration::fault::{Fault, Thing};
use crate::metadata::Metadata;
use crate::model::administered::AdministeredChange;

const PARAMETERS_MOST: usize = 256;
/// Most bytes of a value.
const VALUE_MOST: usize = 16 << 10;

pub(super) fn set_global_parameter(
    metadata: &Metadata,
    name: &str,
    value: Option<&str>,
) -> Result<Outcome, Fault> {
    let subject = Subject(Thing::Parameter, name);
    subject.check_name()?;
    subject.check_length("value", value.map_or(0, str::len), VALUE_MOST)?;
    metadata.change_administered(|administered, records| {
        let parameters = &administered.global_parameters;
        match outcome(parameters.get(name).map(|before| &**before), value) {
            Outcome::Unchanged => value.map(|_| Outcome::Unchanged).ok_or_else(|| subject.not_found()),
            Outcome::Made if parameters.size() >= PARAMETERS_MOST => Err(subject.too_many(PARAMETERS_MOST)),
            outcome => {
                records.push(AdministeredChange::GlobalParameter(name.into(), value.map(Into::into)));
                Ok(outcome)
            }
        }
    })
}
