//! Joins records into the body of a request.

use bytes::Bytes;

use super::lane::Pending;
use crate::settings::options::{Form, NewerForm};
use crate::wal::endpoint_log::EndpointLog;
use crate::{Piece, Rejection};
use alloy_formats::SpliceError;

/// A request that is ready to be sent.
pub(crate) struct Request {
    pub(crate) body: Bytes,
    /// The newer form, if the body has it.
    pub(crate) newer: Option<NewerForm>,
}

/// Joins the records into one request. The request has the newer form if all records have it and
/// the endpoint takes it; otherwise it has the older form.
pub(crate) fn join(
    batch: &mut [Pending],
    takes_newer: bool,
    log: &EndpointLog,
    form: &Form,
) -> Result<Request, SpliceError> {
    let mut batch: Vec<&mut Pending> = batch
        .iter_mut()
        .filter(|pending| !pending.is_sent())
        .collect();
    let has_newer = |newer: &NewerForm, pending: &Pending| (newer.is)(&pending.piece.body);
    let newer = form
        .newer
        .filter(|newer| takes_newer && batch.iter().all(|one| has_newer(newer, one)));
    if newer.is_none()
        && let Some(newer) = &form.newer
    {
        for pending in batch.iter_mut().filter(|pending| has_newer(newer, pending)) {
            make_older(&mut pending.piece, newer, log);
        }
    }
    let bodies: Vec<Bytes> = batch
        .iter()
        .map(|pending| pending.piece.body.clone())
        .collect();
    let splice = newer.map_or(form.splice, |newer| newer.splice);
    Ok(Request {
        body: splice(&bodies)?,
        newer,
    })
}

/// Converts a piece into the older form. Items that the older form cannot hold are counted as
/// unsupported.
fn make_older(piece: &mut Piece, newer: &NewerForm, log: &EndpointLog) {
    // A damaged record stays unchanged: the endpoint will refuse it and name the reason.
    let Some(older) = (newer.older)(&piece.body) else {
        return;
    };
    if piece.items > older.items {
        log.rejected(
            (piece.items - older.items).into(),
            Rejection::Unsupported,
            "the older protocol cannot hold it",
        );
    }
    (piece.body, piece.items) = (older.body, older.items);
}
