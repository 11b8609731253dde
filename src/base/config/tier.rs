//! The broker configs of tiered storage.

use super::declare::*;
use super::definition::ConfigError;
use super::given::BrokerConfigs;
use super::key::Key;
use super::secret::Secret;
use highwater_platform::bucket::{BucketSettings, Cloud, Location, S3Settings};
use std::time::Duration;

/// A full segment stays out of the bucket until its leader looks, so Kafka's default of 30 s is too long.
const TASK_INTERVAL_MAX: Duration = Duration::from_secs(1);
const ENCRYPTION_KEY_CHARS_MIN: usize = 16;
/// Ten years. Longer times would overflow the clock's arithmetic.
const TIME_MS_MAX: i64 = 3_650 * 86_400_000;

configs! {
    BROKER_CONFIGS: Broker;
    /// The access key id of S3, or the storage account of Azure. Without keys, a node uses the cloud's environment
    /// variables, or the role of its pod or machine.
    ACCESS_KEY_ID: String = define("highwater.tier.access.key.id", "", TEXT);
    /// Memory of each broker for reads from the bucket: records, indexes and manifests. Unless it is set, a node with
    /// little memory takes less.
    CACHE_BYTES: u64 = define("highwater.tier.cache.bytes", "134217728", at_least(16 << 20));
    /// How often the controller writes metadata and group offsets to the bucket, if they changed.
    CHECKPOINT_INTERVAL_MS: i64 = define("highwater.tier.checkpoint.interval.ms", "60000", at_least(100));
    /// How long a checkpoint is kept after the next one was written. Deleted records leave the bucket after this time.
    CHECKPOINT_RETENTION_MS: i64 = define("highwater.tier.checkpoint.retention.ms", "900000", at_least(0));
    /// Whether each write to S3 carries its SHA-256, which buckets with Object Lock demand. Turn it off for a service
    /// that refuses the header.
    CHECKSUM_ENABLE: bool = define("highwater.tier.checksum.enable", "true", BOOLEAN);
    /// The JSON file of a service account of GCS.
    CREDENTIALS_FILE: String = define("highwater.tier.credentials.file", "", TEXT);
    /// A long random text that encrypts users and other secrets in checkpoints. Without it they are left out.
    ENCRYPTION_KEY: String = define("highwater.tier.encryption.key", "", SECRET);
    /// The http or https address of a service that is not the cloud's own, such as MinIO.
    ENDPOINT: String = define("highwater.tier.endpoint", "", TEXT);
    /// Whether a node without keys may log in at highwater.tier.endpoint with the cloud's environment variables, or the
    /// role of its pod or machine. That endpoint then sees these credentials.
    ENDPOINT_ROLE_ENABLE: bool = define("highwater.tier.endpoint.role.enable", "false", BOOLEAN);
    /// The id, alias or ARN of the KMS key with which S3 encrypts new objects. Without one, the bucket's default
    /// applies.
    KMS_KEY_ID: String = define("highwater.tier.kms.key.id", "", TEXT);
    /// The region of an S3 bucket. Without one, us-east-1 is assumed.
    REGION: String = define("highwater.tier.region", "", TEXT);
    /// Time for one request to the bucket, with its retries.
    REQUEST_TIMEOUT_MS: i64 = define("highwater.tier.request.timeout.ms", "60000", int(100, 3_600_000));
    /// The secret access key of S3, or the account key of Azure.
    SECRET_ACCESS_KEY: String = define("highwater.tier.secret.access.key", "", SECRET);
    /// Size of the objects that hold records. An upload keeps one object in memory. Unless it is set, a node with
    /// little memory writes smaller objects.
    SEGMENT_BYTES: u64 = define("highwater.tier.segment.bytes", "33554432", int(1_024, 256 << 20));
    /// The session token that belongs to a temporary access key of S3.
    SESSION_TOKEN: String = define("highwater.tier.session.token", "", SECRET);
    /// How often the controller lists the whole bucket, to delete the objects of failed uploads.
    SWEEP_INTERVAL_MS: i64 = define("highwater.tier.sweep.interval.ms", "86400000", at_least(100));
    /// Time after which the records of a quiet partition are uploaded, although their segment is not full.
    UPLOAD_INTERVAL_MS: i64 = define("highwater.tier.upload.interval.ms", "600000", at_least(1));
    /// The bucket of tiered storage: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or
    /// file:///DIRECTORY. Set it on all nodes, controllers included.
    URL: String = define("highwater.tier.url", "", TEXT);
    /// How long a fetch waits for records from the bucket.
    FETCH_WAIT_MS: i64 = define("remote.fetch.max.wait.ms", "500", INT);
    /// How long a search by time may read the bucket.
    LIST_OFFSETS_TIMEOUT_MS: i64 = define("remote.list.offsets.request.timeout.ms", "30000", LONG);
    /// Bytes a second that each broker uploads to the bucket.
    COPY_RATE: i64 = define("remote.log.manager.copy.max.bytes.per.second", UNLIMITED, LONG).dynamic();
    /// Bytes a second that each broker reads from the bucket.
    FETCH_RATE: i64 = define("remote.log.manager.fetch.max.bytes.per.second", UNLIMITED, LONG).dynamic();
    /// How often a leader looks for segments to upload. It looks at least once a second, so only lower values have an
    /// effect.
    TASK_INTERVAL_MS: i64 = define("remote.log.manager.task.interval.ms", "30000", LONG);
    /// Whether the node has tiered storage. Setting highwater.tier.url turns it on.
    ENABLE: bool = define("remote.log.storage.system.enable", "false", BOOLEAN);
}

/// The settings of tiered storage that a node was started with.
#[derive(Clone, Debug, PartialEq)]
pub struct TierConfig {
    pub bucket: BucketSettings,
    pub encryption_key: Option<Secret>,
    pub upload_interval: Duration,
    pub task_interval: Duration,
    pub segment_bytes: u64,
    /// Whether `segment_bytes` was set, and so applies on a node of any size.
    pub is_segment_size_fixed: bool,
    /// `None` leaves the size to the node's budget.
    pub cache_bytes: Option<u64>,
    pub fetch_max_wait: Duration,
    pub list_offsets_timeout: Duration,
    pub checkpoint_interval: Duration,
    pub checkpoint_retention: Duration,
    pub sweep_interval: Duration,
}

impl TierConfig {
    /// Returns `None` for a node without a bucket.
    pub(crate) fn of(given: &BrokerConfigs) -> Result<Option<TierConfig>, ConfigError> {
        let (url, enable) = (given.text(URL), given.explicit(ENABLE));
        match (url.is_empty(), enable) {
            (true, Some(true)) => return Err(ConfigError(format!("{ENABLE}=true needs {URL}, the bucket"))),
            (true, _) => return Ok(None),
            (false, Some(false)) => {
                return Err(ConfigError(format!("{URL} is set, but {ENABLE} is false; remove one")));
            }
            (false, _) => {}
        }
        let location = Location::parse(url).map_err(|advice| ConfigError(format!("invalid {URL}: {advice}")))?;
        let config = TierConfig::with_location(location, given);
        config.check(given.get(ENDPOINT_ROLE_ENABLE)).map_err(ConfigError)?;
        Ok(Some(config))
    }

    /// Returns the given values and the defaults, unchecked.
    pub fn with_location(location: Location, given: &BrokerConfigs) -> TierConfig {
        let millis = |key: Key<i64>| Duration::from_millis(given.get(key).clamp(1, TIME_MS_MAX).unsigned_abs());
        TierConfig {
            bucket: BucketSettings {
                location,
                endpoint: given.get(ENDPOINT),
                region: given.get(REGION),
                key_id: given.get(ACCESS_KEY_ID),
                secret_key: given.get(SECRET_ACCESS_KEY),
                credentials_file: given.get(CREDENTIALS_FILE),
                s3: S3Settings {
                    session_token: given.get(SESSION_TOKEN),
                    kms_key_id: given.get(KMS_KEY_ID),
                    sends_checksums: given.get(CHECKSUM_ENABLE),
                },
                timeout: millis(REQUEST_TIMEOUT_MS),
            },
            encryption_key: Some(given.get(ENCRYPTION_KEY)).filter(|key| !key.is_empty()).map(Secret),
            upload_interval: millis(UPLOAD_INTERVAL_MS),
            task_interval: millis(TASK_INTERVAL_MS).min(TASK_INTERVAL_MAX),
            segment_bytes: given.get(SEGMENT_BYTES),
            is_segment_size_fixed: given.explicit(SEGMENT_BYTES).is_some(),
            cache_bytes: given.explicit(CACHE_BYTES),
            fetch_max_wait: millis(FETCH_WAIT_MS),
            list_offsets_timeout: millis(LIST_OFFSETS_TIMEOUT_MS),
            checkpoint_interval: millis(CHECKPOINT_INTERVAL_MS),
            checkpoint_retention: millis(CHECKPOINT_RETENTION_MS),
            sweep_interval: millis(SWEEP_INTERVAL_MS),
        }
    }

    fn check(&self, endpoint_gets_role: bool) -> Result<(), String> {
        if self.encryption_key.as_ref().is_some_and(|key| key.text().chars().count() < ENCRYPTION_KEY_CHARS_MIN) {
            return Err(format!("{ENCRYPTION_KEY} needs at least {ENCRYPTION_KEY_CHARS_MIN} characters"));
        }
        let BucketSettings { location, endpoint, region, key_id, secret_key, credentials_file, s3, .. } = &self.bucket;
        let is_s3 = matches!(location, Location::Cloud { cloud: Cloud::S3, .. });
        for (name, value) in [(KMS_KEY_ID, &s3.kms_key_id), (SESSION_TOKEN, &s3.session_token)] {
            if !is_s3 && !value.is_empty() {
                return Err(format!("{name} works only with an s3:// bucket; remove it"));
            }
            if !value.chars().all(|c| c.is_ascii_graphic()) {
                return Err(format!("{name} has a blank or another character that does not belong there"));
            }
        }
        if !s3.session_token.is_empty() && secret_key.is_empty() {
            return Err(format!("{SESSION_TOKEN} needs {ACCESS_KEY_ID} and {SECRET_ACCESS_KEY}"));
        }
        let Location::Cloud { cloud, .. } = location else { return Ok(()) };
        // The clients put these values into URLs and headers, and panic if they do not fit there.
        let is_plain = |text: &str, signs: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || signs.contains(c));
        let is_address = endpoint.parse::<ureq::http::Uri>().is_ok_and(|uri| {
            let port = uri.authority().and_then(|authority| authority.as_str().rsplit(']').next()?.split_once(':'));
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.host().is_some_and(|host| !host.is_empty())
                && port.is_none_or(|(_, port)| port.parse::<u16>().is_ok())
        });
        if !(endpoint.is_empty() || is_address && is_plain(endpoint, "-_.:/[]")) {
            return Err(format!("{ENDPOINT} must be an address such as https://minio.example.com:9000"));
        }
        if !is_plain(region, "-_") {
            return Err(format!("{REGION} must be a name such as eu-west-1"));
        }
        if !is_plain(key_id, "-_.:@+=/") {
            return Err(format!("{ACCESS_KEY_ID} has a character that no key has"));
        }
        // An account of Azure needs no key, because the pod or machine may have an identity.
        if key_id.is_empty() != secret_key.is_empty() && (*cloud != Cloud::Azure || key_id.is_empty()) {
            return Err(format!("{ACCESS_KEY_ID} and {SECRET_ACCESS_KEY} must be set together"));
        }
        // Otherwise the client would ask the cloud's metadata address, and send the machine's role to that endpoint.
        let or_role = format!("or {ENDPOINT_ROLE_ENABLE}=true to send it the role of this pod or machine");
        match cloud {
            _ if endpoint.is_empty() || endpoint_gets_role => Ok(()),
            Cloud::Gcs if credentials_file.is_empty() => Err(format!("{ENDPOINT} needs {CREDENTIALS_FILE}, {or_role}")),
            Cloud::S3 | Cloud::Azure if secret_key.is_empty() => {
                Err(format!("{ENDPOINT} needs {ACCESS_KEY_ID} and {SECRET_ACCESS_KEY}, {or_role}"))
            }
            _ => Ok(()),
        }
    }
}

/// Checks the configs. A bucket turns Kafka's switch on, because tools read it.
pub(super) fn complete(given: &mut BrokerConfigs) -> Result<(), ConfigError> {
    if TierConfig::of(given)?.is_some() {
        given.given.insert(ENABLE.to_string(), "true".to_string());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> Result<Option<TierConfig>, ConfigError> {
        let given = pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        TierConfig::of(&BrokerConfigs { given })
    }

    #[test]
    fn mistakes_are_named_and_secrets_are_not() {
        let good = [
            (URL.name(), "s3://b"),
            (ENDPOINT.name(), "http://[::1]:9"),
            (ACCESS_KEY_ID.name(), "a"),
            (SECRET_ACCESS_KEY.name(), "swordfish"),
        ];
        assert!(!format!("{:?}", read(&good).unwrap().unwrap()).contains("swordfish"));
        for (name, value) in [
            (URL.name(), "s3://a:swordfish@b"),
            (ENDPOINT.name(), "minio:9000"),
            (ENDPOINT.name(), "http://a:swordfish@minio"),
            (ENDPOINT.name(), "http://minio:99999"),
            (REGION.name(), "eu west"),
            (ACCESS_KEY_ID.name(), "a\nb"),
            (SECRET_ACCESS_KEY.name(), ""),
            (ENCRYPTION_KEY.name(), "swordfish"),
            (ENABLE.name(), "false"),
            (SESSION_TOKEN.name(), "swordfish\n"),
            (KMS_KEY_ID.name(), "my key"),
        ] {
            let error = read(&[&good[..], &[(name, value)]].concat()).unwrap_err().0;
            assert!(error.contains(name) && !error.contains("swordfish"), "{error}");
        }
        assert!(read(&good[..2]).unwrap_err().0.contains(SECRET_ACCESS_KEY.name()));
        assert!(read(&[good[0], good[1], (ENDPOINT_ROLE_ENABLE.name(), "true")]).is_ok());
        assert!(read(&[good[0], (SESSION_TOKEN.name(), "t")]).unwrap_err().0.contains(ACCESS_KEY_ID.name()));
        assert!(read(&[(URL.name(), "gs://b"), (KMS_KEY_ID.name(), "k")]).unwrap_err().0.contains("only with an s3"));
        assert!(read(&[(ENABLE.name(), "true")]).unwrap_err().0.contains(URL.name()));
        assert_eq!(read(&[(ENABLE.name(), "false")]), Ok(None));
    }
}
