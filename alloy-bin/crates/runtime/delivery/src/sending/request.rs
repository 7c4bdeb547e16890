//! Joins records into the body of a request.

use bytes::Bytes;

use super::lane::Pending;
use crate::settings::options::{Form, NewerForm};
use alloy_formats::{Part, SpliceError};

/// A request that is ready to be sent.
pub(crate) struct Request {
    pub(crate) body: Bytes,
    /// The number of items. Those that the older form cannot hold are left out.
    pub(crate) items: u64,
    /// The newer form, if the body has it.
    pub(crate) newer: Option<NewerForm>,
}

/// Joins the records into one request. The request has the newer form if all records have it and
/// the endpoint takes it; otherwise it has the older form.
pub(crate) fn join(
    batch: &[Pending],
    takes_newer: bool,
    form: &Form,
) -> Result<Request, SpliceError> {
    let unsent = batch.iter().filter(|pending| !pending.is_sent());
    let mut parts: Vec<Part> = unsent.map(Pending::content).collect();
    let newer = form
        .newer
        .filter(|newer| takes_newer && parts.iter().all(|part| (newer.is)(&part.body)));
    if newer.is_none()
        && let Some(newer) = &form.newer
    {
        for part in parts.iter_mut().filter(|part| (newer.is)(&part.body)) {
            // A damaged record stays unchanged: the endpoint will refuse it and name the reason.
            if let Some(older) = (newer.older)(&part.body) {
                *part = older;
            }
        }
    }
    let items = parts.iter().map(|part| u64::from(part.items)).sum();
    let bodies: Vec<Bytes> = parts.into_iter().map(|part| part.body).collect();
    let splice = newer.map_or(form.splice, |newer| newer.splice);
    Ok(Request {
        body: splice(&bodies)?,
        items,
        newer,
    })
}
