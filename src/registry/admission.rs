//! Refuses a client's schema that is too large for the node's memory, before it is parsed.

use super::error::{ErrorKind, Outcome};
use super::names::context_of;
use super::view::{Found, Shown, View};
use highwater_budget::Piece;
use highwater_schema::Schema;
use highwater_text::words::size;

pub(crate) fn check_new(parsing_bytes: usize) -> Outcome<()> {
    if parsing_bytes <= Piece::NewSchema.bytes_max() {
        return Ok(());
    }
    Err(ErrorKind::TooLarge.because(format!(
        "The schema with its references needs nodes with {} of memory. Give the nodes more, or use fewer fields or \
         references.",
        size(Piece::NewSchema.node_bytes_for(parsing_bytes) as u64)
    )))
}

/// Also passes a schema that the subject may hold already, so that its producers work on a smaller node.
pub(crate) fn check_look_up(view: &View, subject: &str, parsing_bytes: usize) -> Outcome<()> {
    check_new(parsing_bytes).or_else(|refusal| match view.versions(subject, Shown::Live).next_back() {
        Some(latest) if parsing_bytes <= 2 * parsing_bytes_of(view, &latest)? => Ok(()),
        _ => Err(refusal),
    })
}

fn parsing_bytes_of(view: &View, found: &Found) -> Outcome<usize> {
    let content = view.content(found)?;
    let imports = view.imports(&view.imported(context_of(&found.subject), &content.references)?)?;
    Ok(Schema::element_bytes(content.format, &content.text, &imports))
}
