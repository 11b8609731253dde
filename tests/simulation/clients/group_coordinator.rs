//! Calls the coordinator of one group, and stays with a broker until that fails or sends the client on.

use super::client::{Client, CoordinatorKind, Failure, check};
use crate::machine::{self, seam};
use crate::report;
use kafka_protocol::error::ResponseError;
use kafka_protocol::protocol::Request;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// A response with its error, or `None` if the request may be repeated. It may have taken effect then.
pub type Outcome<T> = Option<(Option<ResponseError>, T)>;

pub struct GroupCoordinator {
    pub client: Rc<Client>,
    pub group: &'static str,
    /// The broker that gave the last response.
    pub broker: Cell<Option<i32>>,
    /// Whether the client has given up its last request, which may still be on its way.
    pub has_abandoned: Cell<bool>,
}

impl GroupCoordinator {
    pub fn new(client: &Rc<Client>, group: &'static str) -> GroupCoordinator {
        GroupCoordinator { client: client.clone(), group, broker: Cell::default(), has_abandoned: Cell::default() }
    }

    /// Sends a request once. Returns the response with the error that `code_of` finds in it. Returns `None`, after a
    /// pause, if no response came or its error is retriable.
    pub async fn attempt<T: Request>(
        &self,
        version: i16,
        request: &T,
        timeout: Duration,
        code_of: impl Fn(&T::Response) -> i16,
    ) -> Outcome<T::Response> {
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

    /// Draws the version of a request. Half of the requests have the newest one.
    pub fn version(&self, oldest: i16, newest: i16) -> i16 {
        let mut chance = self.client.chance();
        if chance.one_in(2) { newest } else { chance.between(oldest as u64, newest as u64 + 1) as i16 }
    }

    /// Fails the run because of an error that ends a client.
    pub fn fail(&self, error: ResponseError, request: &str) -> ! {
        let (name, failure, broker) = (&self.client.name, Failure::Refused(error), self.broker.get().unwrap_or(-1));
        report::fail("fatal error", format_args!("{name} got {failure} for {request} from broker {broker}"))
    }

    async fn call<T: Request>(&self, version: i16, request: &T, timeout: Duration) -> Result<T::Response, Failure> {
        self.has_abandoned.set(false);
        let broker = match self.broker.get() {
            Some(broker) => broker,
            None => self.client.find_coordinator(CoordinatorKind::Group, self.group).await?,
        };
        self.broker.set(Some(broker));
        let sent_at = machine::now();
        let response = self.client.call(broker, version, request, timeout).await;
        // A paused broker may still read a request from a connection that was reset.
        let is_paused = self.client.cluster.node(broker).and_then(|it| it.process()).is_some_and(|it| it.is_paused());
        self.has_abandoned.set(response.is_err() && (is_paused || machine::now() - sent_at >= timeout.mul_f32(0.9)));
        response
    }
}

/// Returns the first code that is an error, or 0.
pub fn first_error(codes: impl IntoIterator<Item = i16>) -> i16 {
    codes.into_iter().find(|code| check(*code).is_err()).unwrap_or(0)
}

/// Returns how often a broker has loaded a partition of `__consumer_offsets` in this run.
pub fn coordinator_loads() -> u64 {
    seam::reached().get("offsets partition loaded").copied().unwrap_or(0)
}
