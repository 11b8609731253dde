//! Calls the service on the leaders of partitions, over connections that later calls use again.

use highwater_admin_context::peers::{self, RECORD_MESSAGE_BYTES_MAX};
use highwater_config::admin::ANONYMOUS_RECORDS;
use highwater_ids::{BrokerEpoch, BrokerId};
use highwater_metadata::image::Image;
use highwater_platform::tls::connector::Connector;
use highwater_proto::admin::records_client::RecordsClient;
use highwater_wire::grpc_error;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tonic::transport::Channel;
use tonic::{Code, Status};

pub struct Leaders {
    connector: Connector,
    /// A channel serves one registration of a broker, because the next one may have another address.
    channels: Mutex<BTreeMap<BrokerId, (BrokerEpoch, Channel)>>,
}

impl Leaders {
    pub fn new(connector: Connector) -> Leaders {
        Leaders { connector, channels: Mutex::default() }
    }

    pub fn client(&self, image: &Image, broker: BrokerId) -> Result<RecordsClient<Channel>, Status> {
        let epoch_of = |broker: &BrokerId| image.brokers.get(broker).map(|registered| registered.epoch);
        let mut channels = self.channels.lock();
        channels.retain(|broker, (epoch, _)| epoch_of(broker) == Some(*epoch));
        let known = channels.get(&broker).cloned();
        let (epoch, channel) = known
            .or_else(|| epoch_of(&broker).zip(peers::channel(&self.connector, image, broker)))
            .ok_or_else(|| Status::unavailable(format!("broker {broker} has no valid admin address")))?;
        channels.insert(broker, (epoch, channel.clone()));
        Ok(RecordsClient::new(channel).max_decoding_message_size(RECORD_MESSAGE_BYTES_MAX))
    }
}

/// Explains a leader's failure. The first caller's credentials were accepted here, so a refusal is not blamed on them.
pub fn failure(broker: BrokerId, status: &Status) -> Status {
    match status.code() {
        Code::Unimplemented => {
            Status::failed_precondition(format!("broker {broker} runs a version without this call; upgrade it"))
        }
        Code::Unauthenticated | Code::PermissionDenied => Status::failed_precondition(format!(
            "broker {broker} does not let this node at its records; check its version, and its tls.node_names or \
             {ANONYMOUS_RECORDS}"
        )),
        code => Status::new(code, format!("broker {broker}: {}", grpc_error::reason(status))),
    }
}

/// Like [`failure`], for a record that was sent on. After a broken connection, its outcome is unknown.
pub fn send_failure(broker: BrokerId, status: &Status) -> Status {
    let failure = failure(broker, status);
    // Only a status that this node made of a transport error has a source.
    match std::error::Error::source(status) {
        Some(_) => Status::unknown(format!("{}; the record may or may not be stored", failure.message())),
        None => failure,
    }
}
