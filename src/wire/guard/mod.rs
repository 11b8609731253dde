//! The guard before the decoder. It checks the lengths in a body against the bytes that are there.
//!
//! The decoder reserves memory for as many elements as an array length claims, so a hostile length would abort the
//! process. Nothing is decoded before the guard has walked the whole body.
//!
//! ```text
//! body ─▶ walk(layout in `apis`, version) ─▶ Ok: every length fits, elements bounded
//!                                          └▶ Err(GuardError): nothing was allocated
//! ```

#[cfg(test)]
mod tests;
mod walk;

pub(crate) use walk::find_throttle_time;
pub use walk::{GuardError, REQUEST_ELEMENTS_MAX, check_request, check_response, count_elements};
