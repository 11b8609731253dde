//! One request with the names that it uses.

use crate::clients::client::{Client, Failure};
use crate::workloads::acls::model::Need;
use kafka_protocol::protocol::Request;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
pub(super) const TIMEOUT_MS: i32 = 500;

/// The numbers of the requests that `of_topic`, `of_group`, `of_transaction` and `of_cluster` know.
pub const OF_TOPICS: u64 = 10;
pub const OF_GROUPS: u64 = 11;
pub const OF_TRANSACTIONS: u64 = 6;
pub const OF_CLUSTER: u64 = 4;

/// One request to one broker. A request that would disturb others is made so that it fails after the check of the ACLs.
pub struct Probe<'a> {
    pub client: &'a Client,
    pub broker: i32,
    pub topic: &'static str,
    pub group: &'static str,
    pub transactional_id: &'static str,
    /// The value of a record, or an offset.
    pub number: usize,
}

/// The key of the API, the permissions that the request needs, and the error codes of its response.
pub type Probed = Result<(i16, Vec<Need>, Vec<i16>), Failure>;

impl Probe<'_> {
    pub(super) async fn send<T: Request>(
        &self,
        version: i16,
        request: T,
        needs: Vec<Need>,
        codes: fn(T::Response) -> Vec<i16>,
    ) -> Probed {
        Ok((T::KEY, needs, codes(self.client.call(self.broker, version, &request, REQUEST_TIMEOUT).await?)))
    }
}
