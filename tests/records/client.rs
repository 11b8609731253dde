//! A blocking client of the service `Records`.

use highwater::platform::tls::connector::Connector;
use highwater::platform::tls::grpc;
use highwater::proto::admin::records_client::RecordsClient;
use highwater::proto::admin::*;
use std::time::Duration;
use tokio::runtime::Runtime;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

pub struct Client {
    channel: Channel,
    token: Option<String>,
    runtime: Runtime,
}

impl Client {
    pub fn plain(address: &str) -> Client {
        Client::new(address, &Connector::default(), None)
    }

    pub fn new(address: &str, connector: &Connector, token: Option<&str>) -> Client {
        let runtime = Runtime::new().expect("a runtime");
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
        let channel = runtime.block_on(async { grpc::channel(endpoint, connector, Duration::from_secs(30)) });
        Client { channel, token: token.map(|token| format!("Bearer {}", token.trim())), runtime }
    }

    pub fn list(&self, request: ListRecordsRequest) -> Result<ListRecordsResponse, Status> {
        let mut client = RecordsClient::new(self.channel.clone());
        Ok(self.runtime.block_on(client.list(self.with_token(request)))?.into_inner())
    }

    pub fn send(&self, request: SendRecordRequest) -> Result<SendRecordResponse, Status> {
        let mut client = RecordsClient::new(self.channel.clone());
        Ok(self.runtime.block_on(client.send(self.with_token(request)))?.into_inner())
    }

    fn with_token<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("authorization", token.parse().expect("a header"));
        }
        request
    }
}

pub fn newest(topic: &str) -> ListRecordsRequest {
    ListRecordsRequest { topic: topic.into(), ..Default::default() }
}

pub fn record(topic: &str, key: Option<&str>, value: &str) -> SendRecordRequest {
    SendRecordRequest { topic: topic.into(), key: key.map(Vec::from), value: Some(value.into()), ..Default::default() }
}

pub fn values(records: &[Record]) -> Vec<String> {
    records.iter().map(|record| String::from_utf8_lossy(record.value()).into_owned()).collect()
}
