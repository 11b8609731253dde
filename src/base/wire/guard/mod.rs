//! The guard before the decoder. It checks the lengths in a body against the bytes that are there.
//!
//! The decoder reserves memory for as many elements as an array length claims, so a hostile length would abort the
//! process. Nothing is decoded before the guard has walked the whole body.
//!
//! ```text
//! body ─▶ walk(layout in `apis`, version) ─▶ Ok: every length fits, elements bounded ─▶ repair, if a string is not UTF-8
//!                                          └▶ Err(GuardError): nothing was allocated
//! ```
//!
//! A test builds bodies from every layout in every version, and changes their bytes at random. It and the fuzz targets
//! find a new API by its declaration.

mod body;
mod repair;
#[cfg(test)]
mod tests;
mod walk;

pub use body::{REQUEST_ELEMENTS_MAX, Weight, check_request, check_response, weigh_request};
pub(crate) use body::{decodable_request, decodable_response, find_throttle_time};
pub use walk::GuardError;
