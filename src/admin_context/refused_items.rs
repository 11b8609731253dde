//! Tells the audit log about calls that succeed only in part.

use tonic::Response;

/// The number of items that a successful call refused, as an extension of its response.
#[derive(Clone, Copy)]
pub struct RefusedItems(pub usize);

impl RefusedItems {
    pub fn with<T>(self, message: T) -> Response<T> {
        let mut response = Response::new(message);
        response.extensions_mut().insert(self);
        response
    }
}
