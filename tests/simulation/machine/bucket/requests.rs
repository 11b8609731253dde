//! The requests on their way to the bucket, and the faults that they meet.
//!
//! A request that was sent takes effect whether or not its caller still waits. The bucket has no process for that. Each
//! look at a bucket first serves the requests that have arrived since the last one, in the order of their arrival.

use super::objects::{Arrival, Bucket, Effect};
use crate::machine::host::Host;
use crate::machine::{queue, trace};
use bytes::Bytes;
use object_store::{Error, Result};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use tokio::sync::oneshot;

/// The usual time of a request to the bucket, and of its response.
const TRAVEL_TIME: Duration = Duration::from_millis(4);
/// The time after which the HTTP client gives up on a silent connection.
const SILENCE_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketFault {
    /// Half of the requests are refused. The others wait, and half of those take effect at the healing.
    Down,
    /// Each request arrives up to this much later. A quarter of the responses are late too.
    Slow(Duration),
    /// Writes are refused.
    Full,
    /// Each request takes effect, but half of the connections break or fall silent before the response.
    LosesResponses,
}

/// Serves a request at a time, or responds with an error.
type Request = Box<dyn FnOnce(&mut Service, Result<Duration>)>;

#[derive(Default)]
struct Service {
    buckets: BTreeMap<String, Bucket>,
    faults: Vec<BucketFault>,
    /// The requests by the time of their arrival, and by their number.
    travelling: BTreeMap<(Duration, u64), Request>,
    /// The requests that wait while the bucket is down.
    held: Vec<Request>,
    sent: u64,
    /// The objects of which each host has been served a part.
    read: BTreeMap<Host, BTreeMap<String, Bytes>>,
}

thread_local! {
    static SERVICE: &'static RefCell<Service> = Box::leak(Box::default());
}

/// Lets `work` look at a bucket, or change it, without time and without faults.
pub fn of<T>(url: &str, work: impl FnOnce(&mut Bucket) -> T) -> T {
    with_service(|service| work(service.buckets.entry(url.to_string()).or_default()))
}

/// Returns the objects below a directory of which a host has ever been served a part, each with its name.
pub fn read_by(host: Host, directory: &str) -> Vec<(String, Bytes)> {
    with_service(|service| {
        let objects = service.read.entry(host).or_default().range(directory.to_string()..);
        objects
            .take_while(|(name, _)| name.starts_with(directory))
            .map(|(name, it)| (name.clone(), it.clone()))
            .collect()
    })
}

pub fn harm(fault: BucketFault) {
    with_service(|service| service.faults.push(fault));
}

pub fn heal(fault: BucketFault) {
    with_service(|service| {
        let place = service.faults.iter().position(|other| *other == fault);
        service.faults.remove(place.expect("only a fault that was made is healed"));
        if !service.faults.contains(&BucketFault::Down) {
            for request in std::mem::take(&mut service.held) {
                request(service, if queue::one_in(2) { Ok(queue::now()) } else { Err(connection_reset()) });
            }
        }
    });
}

/// Sends a request, and waits for its response. `work` serves it at its arrival.
pub(super) async fn send<T: Send + 'static>(
    url: String,
    verb: &'static str,
    name: String,
    work: impl FnOnce(&mut Bucket, Arrival) -> Result<T> + Send + 'static,
) -> Result<T> {
    // A process that was killed at a disk operation runs on for a moment, unseen.
    if !queue::running().is_alive() {
        return std::future::pending().await;
    }
    let (host, sent_at, (responder, response)) = (queue::running().host(), queue::now(), oneshot::channel());
    let travel_time = with_service(|service| {
        let (number, travel_time) = (service.sent, service.travel_time());
        trace::record(host, verb, number, name.as_bytes());
        let request = move |service: &mut Service, arrival: Result<Duration>| {
            let outcome = arrival.and_then(|at| {
                let (bucket, arrival) = (service.buckets.entry(url).or_default(), Arrival { host, sent_at, at });
                if verb == "put" && service.faults.contains(&BucketFault::Full) {
                    bucket.change(name.clone(), Effect::Refused, arrival);
                    return Err(refusal("400 Bad Request", "XMinioAdminBucketQuotaExceeded"));
                }
                if let Some(object) = bucket.objects.get(&name).filter(|_| verb == "get") {
                    service.read.entry(host).or_default().insert(name.clone(), object.bytes.clone());
                }
                work(bucket, arrival)
            });
            trace::record(host, if outcome.is_ok() { "is served" } else { "is refused" }, number, name.as_bytes());
            let _caller_may_be_gone = responder.send(service.response(outcome));
        };
        service.travelling.insert((queue::now() + travel_time, number), Box::new(request));
        service.sent += 1;
        travel_time
    });
    queue::sleep(travel_time).await;
    with_service(|_| {});
    let (delay, outcome) = match tokio::time::timeout(SILENCE_MAX, response).await {
        Ok(response) => response.expect("each request is served or refused"),
        Err(_) => return Err(timed_out()),
    };
    queue::sleep(delay).await;
    outcome
}

/// Serves the requests that have arrived, and then runs `work`.
fn with_service<T>(work: impl FnOnce(&mut Service) -> T) -> T {
    SERVICE.with(|service| {
        let service = &mut *service.borrow_mut();
        while let Some(first) = service.travelling.first_entry().filter(|first| first.key().0 <= queue::now()) {
            let ((arrival, _), request) = first.remove_entry();
            match service.faults.contains(&BucketFault::Down).then(|| queue::between(0..6)) {
                None => request(service, Ok(arrival)),
                Some(0) => request(service, Err(refusal("503 Service Unavailable", "SlowDown"))),
                Some(1) => request(service, Err(refusal("500 Internal Server Error", "InternalError"))),
                Some(2) => request(service, Err(failure(io::Error::from(io::ErrorKind::ConnectionRefused)))),
                Some(_) => service.held.push(request),
            }
        }
        work(service)
    })
}

impl Service {
    fn travel_time(&self) -> Duration {
        let delay = |fault: &BucketFault| match fault {
            BucketFault::Slow(most) => queue::micros(0..most.as_micros() as u64),
            _ => Duration::ZERO,
        };
        queue::around(TRAVEL_TIME) + self.faults.iter().map(delay).sum::<Duration>()
    }

    /// Returns the outcome that the caller gets, and the time until then.
    fn response<T>(&self, outcome: Result<T>) -> (Duration, Result<T>) {
        let delay = if queue::one_in(4) { self.travel_time() } else { queue::around(TRAVEL_TIME) };
        match self.faults.contains(&BucketFault::LosesResponses).then(|| queue::between(0..12)) {
            Some(0) => (SILENCE_MAX, Err(timed_out())),
            Some(1..6) => (delay, Err(connection_reset())),
            _ => (delay, outcome),
        }
    }
}

/// Returns an error with the words in which `object_store` tells of a response of S3.
pub(super) fn refusal(status: &str, code: &str) -> Error {
    failure(format!("Server returned non-2xx status code: {status}: <Error><Code>{code}</Code></Error>"))
}

fn connection_reset() -> Error {
    failure(io::Error::from(io::ErrorKind::ConnectionReset))
}

fn timed_out() -> Error {
    failure("operation timed out")
}

fn failure(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::Generic { store: "S3", source: source.into() }
}
