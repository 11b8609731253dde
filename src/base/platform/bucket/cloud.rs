//! The clients of S3, GCS and Azure.
//!
//! Without credentials in the settings, a client finds them as the cloud's own tools do: in the environment, and then
//! in the role of the pod or the machine.

use super::settings::{BucketSettings, Cloud};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{ClientConfigKey, ObjectStore, RetryConfig};
use std::sync::Arc;

pub(super) fn open(
    cloud: Cloud,
    bucket: &str,
    settings: &BucketSettings,
) -> object_store::Result<Arc<dyn ObjectStore>> {
    crate::tls::crypto::install_provider();
    // `BucketClient` repeats requests itself, so that it counts each of them.
    let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    let BucketSettings { endpoint, region, key_id, secret_key, credentials_file, s3, .. } = settings;
    let client_options = [
        (ClientConfigKey::AllowHttp, endpoint.starts_with("http://").to_string()),
        // This bounds each page of a listing, which as a whole may take longer.
        (ClientConfigKey::Timeout, format!("{}ms", settings.timeout.as_millis())),
    ];
    match cloud {
        Cloud::S3 => {
            use AmazonS3ConfigKey::*;
            let builder = if secret_key.is_empty() { AmazonS3Builder::from_env() } else { AmazonS3Builder::new() };
            let own = [
                (Endpoint, endpoint),
                (Region, region),
                (AccessKeyId, key_id),
                (SecretAccessKey, secret_key),
                (Token, &s3.session_token),
            ];
            let options = given(&own).chain(client_options.map(|(key, value)| (Client(key), value)));
            let mut builder = options.fold(builder, |builder, (key, value)| builder.with_config(key, value));
            // The signature needs the SHA-256 of each object anyway.
            if s3.sends_checksums {
                builder = builder.with_checksum_algorithm(object_store::aws::Checksum::SHA256);
            }
            if !s3.kms_key_id.is_empty() {
                builder = builder.with_sse_kms_encryption(&s3.kms_key_id);
            }
            Ok(Arc::new(builder.with_bucket_name(bucket).with_retry(retry).build()?))
        }
        Cloud::Gcs => {
            use GoogleConfigKey::*;
            let is_given = !credentials_file.is_empty();
            let builder =
                if is_given { GoogleCloudStorageBuilder::new() } else { GoogleCloudStorageBuilder::from_env() };
            let own = [(BaseUrl, endpoint), (ServiceAccount, credentials_file)];
            let options = given(&own).chain(client_options.map(|(key, value)| (Client(key), value)));
            let builder = options.fold(builder, |builder, (key, value)| builder.with_config(key, value));
            Ok(Arc::new(builder.with_bucket_name(bucket).with_retry(retry).build()?))
        }
        Cloud::Azure => {
            use AzureConfigKey::*;
            let is_given = !secret_key.is_empty();
            let builder = if is_given { MicrosoftAzureBuilder::new() } else { MicrosoftAzureBuilder::from_env() };
            let own = [(Endpoint, endpoint), (AccountName, key_id), (AccessKey, secret_key)];
            let options = given(&own).chain(client_options.map(|(key, value)| (Client(key), value)));
            let builder = options.fold(builder, |builder, (key, value)| builder.with_config(key, value));
            Ok(Arc::new(builder.with_container_name(bucket).with_retry(retry).build()?))
        }
    }
}

fn given<K: Copy>(options: &[(K, &String)]) -> impl Iterator<Item = (K, String)> + use<K> {
    let given = options.iter().filter(|(_, value)| !value.is_empty());
    given.map(|(key, value)| (*key, value.to_string())).collect::<Vec<_>>().into_iter()
}
