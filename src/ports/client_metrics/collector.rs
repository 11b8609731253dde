//! Serves the requests of clients about their metrics, and keeps their reports for the admin API.

use super::client::Client;
use super::error::TelemetryError;
use super::report::Report;
use super::subscriptions::{Subscriptions, Terms};
use super::table::{Instance, SWEEP_EVERY, Table};
use bytes::Bytes;
use highwater_budget::{Share, pool};
use highwater_config::broker::BrokerConfigs;
use highwater_config::client_metrics::{ENABLE, PUSH_BYTES_MAX, TABLE_BYTES_MAX};
use highwater_metadata::image::configs::Configs;
use highwater_platform::{clock, threads};
use highwater_records::compression::Compression;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Semaphore;

/// A push may decompress to this many times `telemetry.max.bytes`.
const EXPANSION_MAX: usize = 8;
/// The pushes that are decoded at a time.
const DECODERS_MAX: usize = 2;
/// The longest wait for a decoder. The responses to the client's later requests wait behind its push.
const DECODER_WAIT_MAX: Duration = Duration::from_millis(500);

pub struct Collector {
    /// Whether the broker serves both APIs.
    pub is_enabled: bool,
    /// The most bytes of a push, as sent.
    pub push_bytes_max: usize,
    subscriptions: Mutex<Arc<Subscriptions>>,
    /// One permit, so that a change of the subscriptions is compiled once.
    compiler: Semaphore,
    decoders: Arc<Semaphore>,
    table: Arc<Mutex<Table>>,
}

pub struct Push {
    pub subscription_id: i32,
    /// The client is about to end.
    pub is_terminating: bool,
    pub compression: i8,
    pub metrics: Bytes,
}

/// The work of decoding one push.
pub type Decoding = Box<dyn FnOnce() -> Result<Report, TelemetryError> + Send>;

impl Collector {
    pub fn new(configs: &BrokerConfigs) -> Collector {
        let pool = pool(Share::ClientMetrics);
        if let Some(bytes) = configs.explicit(TABLE_BYTES_MAX) {
            pool.fix_limit(bytes);
        }
        let table = Arc::new(Mutex::new(Table::new(pool, clock::now())));
        pool.trim_with(&table, |table| table.lock().trim());
        tokio::spawn(sweep(Arc::downgrade(&table)));
        Collector {
            is_enabled: configs.get(ENABLE),
            push_bytes_max: configs.get(PUSH_BYTES_MAX).unwrap_or(0),
            subscriptions: Mutex::default(),
            compiler: Semaphore::new(1),
            decoders: Arc::new(Semaphore::new(DECODERS_MAX)),
            table,
        }
    }

    /// Returns the terms on which a client is to push.
    pub async fn subscribe(&self, configs: &Configs, client: Client) -> Result<Terms, TelemetryError> {
        let terms = self.subscriptions(configs).await?.terms(&client);
        self.table.lock().subscribe(client, &terms, clock::now())?;
        Ok(terms)
    }

    /// Checks a push in Kafka's order, and keeps its report. `run` performs the decoding on a thread for blocking work,
    /// and may charge its time to the client.
    pub async fn push(
        &self,
        configs: &Configs,
        client: Client,
        push: Push,
        run: impl FnOnce(Decoding) -> Result<Report, TelemetryError> + Send + 'static,
    ) -> Result<(), TelemetryError> {
        if client.instance.is_reserved() {
            return Err(TelemetryError::ReservedId);
        }
        let (terms, is_terminating) = (self.subscriptions(configs).await?.terms(&client), push.is_terminating);
        let before = self.table.lock().admit(&client, &terms, is_terminating, clock::now())?;
        match self.decode(&terms, push, before, run).await {
            Ok(report) => {
                self.table.lock().store(client, &terms, report, is_terminating, clock::now());
                Ok(())
            }
            Err(refusal) => {
                self.table.lock().note_refusal(client.instance, refusal.clone());
                Err(refusal)
            }
        }
    }

    /// Returns the clients that this broker knows, in no order.
    pub fn instances(&self) -> Vec<Instance> {
        self.table.lock().list(clock::now())
    }

    /// Returns `None` for a push without metrics.
    async fn decode(
        &self,
        terms: &Terms,
        Push { subscription_id, compression, metrics, .. }: Push,
        before: Option<Arc<Report>>,
        run: impl FnOnce(Decoding) -> Result<Report, TelemetryError> + Send + 'static,
    ) -> Result<Option<Report>, TelemetryError> {
        if subscription_id != terms.subscription_id {
            return Err(TelemetryError::UnknownSubscription);
        }
        let codec = u8::try_from(compression).ok().and_then(Compression::from_bits);
        let codec = codec.ok_or(TelemetryError::UnknownCompression(compression))?;
        if metrics.len() > self.push_bytes_max {
            return Err(TelemetryError::TooLarge(self.push_bytes_max));
        }
        if metrics.is_empty() {
            return Ok(None);
        }
        let turn = tokio::time::timeout(DECODER_WAIT_MAX, self.decoders.clone().acquire_owned()).await;
        let turn = turn.map_err(|_| TelemetryError::Busy)?;
        let plain_max = self.push_bytes_max.saturating_mul(EXPANSION_MAX);
        let job = threads::spawn_blocking(move || {
            let _turn = turn;
            run(Box::new(move || Report::decode(codec, &metrics, plain_max, before.as_deref())))
        });
        job.await.map_err(|_| TelemetryError::Busy)?.map(Some)
    }

    async fn subscriptions(&self, configs: &Configs) -> Result<Arc<Subscriptions>, TelemetryError> {
        let wanted: Vec<_> = configs.subscriptions().map(|(_, configs)| configs.clone()).collect();
        let _turn = self.compiler.acquire().await;
        let known = self.subscriptions.lock().clone();
        if known.are_compiled_from(&wanted) {
            return Ok(known);
        }
        let compiled = threads::spawn_blocking(move || Arc::new(Subscriptions::compile(wanted))).await;
        let compiled = compiled.map_err(|_| TelemetryError::Busy)?;
        *self.subscriptions.lock() = compiled.clone();
        Ok(compiled)
    }
}

/// Frees the reports of clients that have gone, also if no other client comes.
async fn sweep(table: Weak<Mutex<Table>>) {
    while table.upgrade().map(|table| table.lock().sweep(clock::now())).is_some() {
        tokio::time::sleep(SWEEP_EVERY).await;
    }
}
