//! The broker configs of tiered storage.

use super::definition::{ConfigError, Definition, Effect, Kind};
use super::secret::Secret;
use super::without_effect::{INT, LONG};
use highwater_platform::store::{Cloud, Location, S3Settings, StoreSettings};
use std::collections::BTreeMap;
use std::time::Duration;

pub const URL: &str = "highwater.tier.url";
pub const ENCRYPTION_KEY: &str = "highwater.tier.encryption.key";
pub const COPY_RATE: &str = "remote.log.manager.copy.max.bytes.per.second";
pub const FETCH_RATE: &str = "remote.log.manager.fetch.max.bytes.per.second";
pub(super) const DYNAMIC: [&str; 2] = [COPY_RATE, FETCH_RATE];

const ACCESS_KEY_ID: &str = "highwater.tier.access.key.id";
const CACHE_BYTES: &str = "highwater.tier.cache.bytes";
const CHECKPOINT_INTERVAL: &str = "highwater.tier.checkpoint.interval.ms";
const CHECKPOINT_RETENTION: &str = "highwater.tier.checkpoint.retention.ms";
const CHECKSUM_ENABLE: &str = "highwater.tier.checksum.enable";
const CREDENTIALS_FILE: &str = "highwater.tier.credentials.file";
const ENDPOINT: &str = "highwater.tier.endpoint";
const ENDPOINT_ROLE_ENABLE: &str = "highwater.tier.endpoint.role.enable";
const KMS_KEY_ID: &str = "highwater.tier.kms.key.id";
const REGION: &str = "highwater.tier.region";
const REQUEST_TIMEOUT: &str = "highwater.tier.request.timeout.ms";
const SECRET_ACCESS_KEY: &str = "highwater.tier.secret.access.key";
const SEGMENT_BYTES: &str = "highwater.tier.segment.bytes";
const SESSION_TOKEN: &str = "highwater.tier.session.token";
const SWEEP_INTERVAL: &str = "highwater.tier.sweep.interval.ms";
const UPLOAD_INTERVAL: &str = "highwater.tier.upload.interval.ms";
const FETCH_WAIT: &str = "remote.fetch.max.wait.ms";
const LIST_OFFSETS_TIMEOUT: &str = "remote.list.offsets.request.timeout.ms";
const TASK_INTERVAL: &str = "remote.log.manager.task.interval.ms";
/// A full segment stays out of the bucket until its leader looks, so Kafka's default of 30 s is too long.
const TASK_INTERVAL_MAX: Duration = Duration::from_secs(1);
const ENABLE: &str = "remote.log.storage.system.enable";

const ENCRYPTION_KEY_CHARS_MIN: usize = 16;
/// Ten years. Longer times would overflow the clock's arithmetic.
const TIME_MS_MAX: i64 = 3_650 * 86_400_000;

const fn define(name: &'static str, default: &'static str, kind: Kind, doc: &'static str) -> Definition {
    Definition { name, default, kind, doc, broker_synonym: None, effect: Effect::Works }
}

const fn at_least(min: i64) -> Kind {
    Kind::Int { min, max: i64::MAX }
}

pub(super) const DEFINITIONS: &[Definition] = &[
    define(
        ACCESS_KEY_ID,
        "",
        Kind::Text,
        "The access key id of S3, or the storage account of Azure. Without keys, a node uses the cloud's environment \
         variables, or the role of its pod or machine.",
    ),
    define(
        CACHE_BYTES,
        "134217728",
        at_least(16 << 20),
        "Memory of each broker for reads from the bucket: records, indexes and manifests.",
    ),
    define(
        CHECKPOINT_INTERVAL,
        "60000",
        at_least(100),
        "How often the controller writes metadata and group offsets to the bucket, if they changed.",
    ),
    define(
        CHECKPOINT_RETENTION,
        "900000",
        at_least(0),
        "How long a checkpoint is kept after the next one was written. Deleted records leave the bucket after this time.",
    ),
    define(
        CHECKSUM_ENABLE,
        "true",
        Kind::Boolean,
        "Whether each write to S3 carries its SHA-256, which buckets with Object Lock demand. Turn it off for a store \
         that refuses the header.",
    ),
    define(CREDENTIALS_FILE, "", Kind::Text, "The JSON file of a service account of GCS."),
    define(
        ENCRYPTION_KEY,
        "",
        Kind::Secret,
        "A long random text that encrypts users and other secrets in checkpoints. Without it they are left out.",
    ),
    define(
        ENDPOINT,
        "",
        Kind::Text,
        "The http or https address of a store that is not the cloud's own, such as MinIO.",
    ),
    define(
        ENDPOINT_ROLE_ENABLE,
        "false",
        Kind::Boolean,
        "Whether a node without keys may log in at highwater.tier.endpoint with the cloud's environment variables, or \
         the role of its pod or machine. That endpoint then sees these credentials.",
    ),
    define(
        KMS_KEY_ID,
        "",
        Kind::Text,
        "The id, alias or ARN of the KMS key with which S3 encrypts new objects. Without one, the bucket's default applies.",
    ),
    define(REGION, "", Kind::Text, "The region of an S3 bucket. Without one, us-east-1 is assumed."),
    define(
        REQUEST_TIMEOUT,
        "60000",
        Kind::Int { min: 100, max: 3_600_000 },
        "Time for one request to the store, with its retries.",
    ),
    define(SECRET_ACCESS_KEY, "", Kind::Secret, "The secret access key of S3, or the account key of Azure."),
    define(
        SEGMENT_BYTES,
        "33554432",
        Kind::Int { min: 1_024, max: 256 << 20 },
        "Size of the objects that hold records. An upload keeps one object in memory.",
    ),
    define(SESSION_TOKEN, "", Kind::Secret, "The session token that belongs to a temporary access key of S3."),
    define(
        SWEEP_INTERVAL,
        "86400000",
        at_least(100),
        "How often the controller lists the whole bucket, to delete the objects of failed uploads.",
    ),
    define(
        UPLOAD_INTERVAL,
        "600000",
        at_least(1),
        "Time after which the records of a quiet partition are uploaded, although their segment is not full.",
    ),
    define(
        URL,
        "",
        Kind::Text,
        "The bucket of tiered storage: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or \
         file:///DIRECTORY. Set it on all nodes, controllers included.",
    ),
    define(FETCH_WAIT, "500", INT, "How long a fetch waits for records from the bucket."),
    define(LIST_OFFSETS_TIMEOUT, "30000", LONG, "How long a search by time may read the bucket."),
    define(COPY_RATE, "9223372036854775807", LONG, "Bytes a second that each broker uploads to the bucket."),
    define(FETCH_RATE, "9223372036854775807", LONG, "Bytes a second that each broker reads from the bucket."),
    define(
        TASK_INTERVAL,
        "30000",
        LONG,
        "How often a leader looks for segments to upload. It looks at least once a second, so only lower values have an effect.",
    ),
    define(
        ENABLE,
        "false",
        Kind::Boolean,
        "Whether the node has tiered storage. Setting highwater.tier.url turns it on.",
    ),
];

/// The settings of tiered storage that a node was started with.
#[derive(Clone, Debug, PartialEq)]
pub struct TierConfig {
    pub store: StoreSettings,
    pub encryption_key: Option<Secret>,
    pub upload_interval: Duration,
    pub task_interval: Duration,
    pub segment_bytes: u64,
    pub cache_bytes: u64,
    pub fetch_max_wait: Duration,
    pub list_offsets_timeout: Duration,
    pub checkpoint_interval: Duration,
    pub checkpoint_retention: Duration,
    pub sweep_interval: Duration,
}

/// The broker configs that a node was given, in their canonical form.
type GivenConfigs = BTreeMap<String, String>;

impl TierConfig {
    /// Returns `None` for a node without a bucket.
    pub fn of(given: &GivenConfigs) -> Result<Option<TierConfig>, ConfigError> {
        let (url, enable) = (text(given, URL), given.get(ENABLE).map(String::as_str));
        match (url.is_empty(), enable) {
            (true, Some("true")) => return Err(ConfigError(format!("{ENABLE}=true needs {URL}, the bucket"))),
            (true, _) => return Ok(None),
            (false, Some("false")) => {
                return Err(ConfigError(format!("{URL} is set, but {ENABLE} is false; remove one")));
            }
            (false, _) => {}
        }
        let location = Location::parse(url).map_err(|advice| ConfigError(format!("invalid {URL}: {advice}")))?;
        let config = TierConfig::with_location(location, given);
        config.check(text(given, ENDPOINT_ROLE_ENABLE) == "true").map_err(ConfigError)?;
        Ok(Some(config))
    }

    /// Returns the given values and the defaults, unchecked.
    pub fn with_location(location: Location, given: &GivenConfigs) -> TierConfig {
        let owned = |name| text(given, name).to_string();
        let number = |name| text(given, name).parse::<i64>().unwrap_or(0).max(0);
        let millis = |name| Duration::from_millis(number(name).clamp(1, TIME_MS_MAX).unsigned_abs());
        TierConfig {
            store: StoreSettings {
                location,
                endpoint: owned(ENDPOINT),
                region: owned(REGION),
                key_id: owned(ACCESS_KEY_ID),
                secret_key: owned(SECRET_ACCESS_KEY),
                credentials_file: owned(CREDENTIALS_FILE),
                s3: S3Settings {
                    session_token: owned(SESSION_TOKEN),
                    kms_key_id: owned(KMS_KEY_ID),
                    sends_checksums: text(given, CHECKSUM_ENABLE) == "true",
                },
                timeout: millis(REQUEST_TIMEOUT),
            },
            encryption_key: Some(owned(ENCRYPTION_KEY)).filter(|key| !key.is_empty()).map(Secret),
            upload_interval: millis(UPLOAD_INTERVAL),
            task_interval: millis(TASK_INTERVAL).min(TASK_INTERVAL_MAX),
            segment_bytes: number(SEGMENT_BYTES).unsigned_abs(),
            cache_bytes: number(CACHE_BYTES).unsigned_abs(),
            fetch_max_wait: millis(FETCH_WAIT),
            list_offsets_timeout: millis(LIST_OFFSETS_TIMEOUT),
            checkpoint_interval: millis(CHECKPOINT_INTERVAL),
            checkpoint_retention: millis(CHECKPOINT_RETENTION),
            sweep_interval: millis(SWEEP_INTERVAL),
        }
    }

    fn check(&self, endpoint_gets_role: bool) -> Result<(), String> {
        if self.encryption_key.as_ref().is_some_and(|key| key.text().chars().count() < ENCRYPTION_KEY_CHARS_MIN) {
            return Err(format!("{ENCRYPTION_KEY} needs at least {ENCRYPTION_KEY_CHARS_MIN} characters"));
        }
        let StoreSettings { location, endpoint, region, key_id, secret_key, credentials_file, s3, .. } = &self.store;
        let is_s3 = matches!(location, Location::Bucket { cloud: Cloud::S3, .. });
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
        let Location::Bucket { cloud, .. } = location else { return Ok(()) };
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
pub(super) fn complete(given: &mut GivenConfigs) -> Result<(), ConfigError> {
    if TierConfig::of(given)?.is_some() {
        given.insert(ENABLE.to_string(), "true".to_string());
    }
    Ok(())
}

fn text<'a>(given: &'a GivenConfigs, name: &str) -> &'a str {
    let default = || DEFINITIONS.iter().find(|definition| definition.name == name).map(|definition| definition.default);
    given.get(name).map(String::as_str).or_else(default).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> Result<Option<TierConfig>, ConfigError> {
        TierConfig::of(&pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect())
    }

    #[test]
    fn mistakes_are_named_and_secrets_are_not() {
        let good =
            [(URL, "s3://b"), (ENDPOINT, "http://[::1]:9"), (ACCESS_KEY_ID, "a"), (SECRET_ACCESS_KEY, "swordfish")];
        assert!(!format!("{:?}", read(&good).unwrap().unwrap()).contains("swordfish"));
        for (name, value) in [
            (URL, "s3://a:swordfish@b"),
            (ENDPOINT, "minio:9000"),
            (ENDPOINT, "http://a:swordfish@minio"),
            (ENDPOINT, "http://minio:99999"),
            (REGION, "eu west"),
            (ACCESS_KEY_ID, "a\nb"),
            (SECRET_ACCESS_KEY, ""),
            (ENCRYPTION_KEY, "swordfish"),
            (ENABLE, "false"),
            (SESSION_TOKEN, "swordfish\n"),
            (KMS_KEY_ID, "my key"),
        ] {
            let error = read(&[&good[..], &[(name, value)]].concat()).unwrap_err().0;
            assert!(error.contains(name) && !error.contains("swordfish"), "{error}");
        }
        assert!(read(&good[..2]).unwrap_err().0.contains(SECRET_ACCESS_KEY));
        assert!(read(&[good[0], good[1], (ENDPOINT_ROLE_ENABLE, "true")]).is_ok());
        assert!(read(&[good[0], (SESSION_TOKEN, "t")]).unwrap_err().0.contains(ACCESS_KEY_ID));
        assert!(read(&[(URL, "gs://b"), (KMS_KEY_ID, "k")]).unwrap_err().0.contains("only with an s3"));
        assert!(read(&[(ENABLE, "true")]).unwrap_err().0.contains(URL));
        assert_eq!(read(&[(ENABLE, "false")]), Ok(None));
    }
}
