//! Calls the present coordinator of one group.

use crate::connection::Connection;
use crate::errors::{self, Reaction};
use crate::metadata::Metadata;
use anyhow::bail;
use highwater_platform::address::host_and_port;
use highwater_wire::error_code::ErrorCode;
use kafka_protocol::messages::FindCoordinatorRequest;
use kafka_protocol::protocol::{Request, StrBytes};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const FIND_VERSION: i16 = 3;
const FIND_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(100);
/// A request is retried this long, while the coordinator moves or loads its groups.
const RETRY_TIME: Duration = Duration::from_secs(60);

pub struct Coordinator {
    metadata: Metadata,
    group: StrBytes,
    open: Option<Connection>,
    /// Chooses the broker that is asked for the coordinator.
    turn: usize,
}

impl Coordinator {
    pub fn new(metadata: Metadata, group: StrBytes) -> Coordinator {
        Coordinator { metadata, group, open: None, turn: 0 }
    }

    /// Returns the first response whose error code, as `code_of` finds it, does not ask for a retry. A call that is
    /// cancelled closes the connection.
    pub async fn call<T: Request>(
        &mut self,
        version: i16,
        request: &T,
        limit: Duration,
        code_of: fn(&T::Response) -> i16,
    ) -> anyhow::Result<T::Response> {
        // No retry would help: Kafka's protocol gives the length of a string two bytes.
        if i16::try_from(self.group.len()).is_err() {
            bail!("the group id is {} bytes long, {} are allowed", self.group.len(), i16::MAX);
        }
        let mut failing_since = None;
        loop {
            let failure = match self.connect().await? {
                Err(failure) => failure,
                Ok(mut connection) => match connection.call(version, request, limit).await {
                    Err(error) => error.to_string(),
                    Ok(response) if is_passing(code_of(&response)) => errors::code_name(code_of(&response)),
                    Ok(response) => {
                        self.open = Some(connection);
                        return Ok(response);
                    }
                },
            };
            self.metadata.dialer.check()?;
            if failing_since.get_or_insert_with(Instant::now).elapsed() > RETRY_TIME {
                bail!("cannot reach the coordinator of group '{}' within {RETRY_TIME:?}: {failure}", self.group);
            }
            sleep(PAUSE).await;
        }
    }

    /// Takes the open connection, or makes one. The inner error is worth a retry.
    async fn connect(&mut self) -> anyhow::Result<Result<Connection, String>> {
        if let Some(open) = self.open.take().filter(|open| !open.is_login_due()) {
            return Ok(Ok(open));
        }
        self.turn += 1;
        let request = FindCoordinatorRequest::default().with_key(self.group.clone());
        Ok(match self.metadata.call_in_turn(self.turn, FIND_VERSION, &request, FIND_TIMEOUT).await {
            Err(error) => Err(error.to_string()),
            Ok(found) if found.error_code == 0 => {
                let address = host_and_port(&found.host, found.port);
                self.metadata.dialer.open(&address, FIND_TIMEOUT).await.map_err(|error| error.to_string())
            }
            Ok(found) if is_passing(found.error_code) => Err(errors::code_name(found.error_code)),
            Ok(found) => bail!("cannot use group '{}': {}", self.group, errors::code_name(found.error_code)),
        })
    }
}

fn is_passing(code: i16) -> bool {
    errors::reaction(code) == Reaction::Retry
        || matches!(ErrorCode::try_from_code(code), Some(ErrorCode::NotCoordinator | ErrorCode::UnstableOffsetCommit))
}
