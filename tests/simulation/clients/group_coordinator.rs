//! Calls the coordinator of one group, and stays with a broker until that fails or sends the client on.

use super::client::{Client, CoordinatorKind, Failure, check};
use crate::{machine, report};
use kafka_protocol::error::ResponseError;
use kafka_protocol::protocol::Request;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

pub struct GroupCoordinator {
    client: Rc<Client>,
    group: &'static str,
    /// The broker that gave the last response.
    pub broker: Cell<Option<i32>>,
    /// The requests that the client has given up. They may still be on their way.
    pub abandoned: Cell<usize>,
}

impl GroupCoordinator {
    pub fn new(client: &Rc<Client>, group: &'static str) -> GroupCoordinator {
        GroupCoordinator { client: client.clone(), group, broker: Cell::default(), abandoned: Cell::default() }
    }

    /// Sends a request once. Returns the response with the error that `code_of` finds in it. Returns `None`, after a
    /// pause, if no response came or its error is retriable.
    pub async fn attempt<T: Request>(
        &self,
        version: i16,
        request: &T,
        timeout: Duration,
        code_of: impl Fn(&T::Response) -> i16,
    ) -> Option<(Option<ResponseError>, T::Response)> {
        let failure = match self.call(version, request, timeout).await {
            Err(failure) => failure,
            Ok(response) => match ResponseError::try_from_code(code_of(&response)) {
                Some(error) if error.is_retriable() => Failure::Refused(error),
                error => return Some((error, response)),
            },
        };
        if matches!(
            failure,
            Failure::NoResponse
                | Failure::Refused(ResponseError::NotCoordinator | ResponseError::CoordinatorNotAvailable)
        ) {
            self.broker.set(None);
        }
        self.client.retry_after(failure, format_args!("FindCoordinator of {}", self.group)).await;
        None
    }

    /// Fails the run because of an error that ends a client.
    pub fn fail(&self, error: ResponseError, request: &str) -> ! {
        let (name, failure, broker) = (&self.client.name, Failure::Refused(error), self.broker.get().unwrap_or(-1));
        report::fail("fatal error", format_args!("{name} got {failure} for {request} from broker {broker}"))
    }

    async fn call<T: Request>(&self, version: i16, request: &T, timeout: Duration) -> Result<T::Response, Failure> {
        let broker = match self.broker.get() {
            Some(broker) => broker,
            None => self.client.find_coordinator(CoordinatorKind::Group, self.group).await?,
        };
        self.broker.set(Some(broker));
        // Count the request first, because the caller may be cancelled.
        let (before, sent_at) = (self.abandoned.replace(self.abandoned.get() + 1), machine::now());
        let response = self.client.call(broker, version, request, timeout).await;
        if response.is_ok() || machine::now() - sent_at < timeout.mul_f32(0.9) {
            self.abandoned.set(before);
        }
        response
    }
}

/// Returns the first code that is an error, or 0.
pub fn first_error(codes: impl IntoIterator<Item = i16>) -> i16 {
    codes.into_iter().find(|code| check(*code).is_err()).unwrap_or(0)
}
