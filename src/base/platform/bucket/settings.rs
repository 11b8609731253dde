//! Where a bucket is, and how a node logs in to it.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cloud {
    S3,
    Gcs,
    Azure,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    Directory(PathBuf),
    /// `prefix` has no slash at either end, and may be empty.
    Cloud {
        cloud: Cloud,
        bucket: String,
        prefix: String,
    },
}

/// An empty text means that the setting is not given.
#[derive(Clone, PartialEq, Eq)]
pub struct BucketSettings {
    pub location: Location,
    pub endpoint: String,
    pub region: String,
    /// The access key of S3, or the storage account of Azure.
    pub key_id: String,
    pub secret_key: String,
    /// The file of a service account of GCS.
    pub credentials_file: String,
    pub s3: S3Settings,
    /// Time for one operation, with all its attempts.
    pub timeout: Duration,
}

/// The settings that only S3 has.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct S3Settings {
    /// The token of a temporary access key.
    pub session_token: String,
    /// The key with which the bucket encrypts new objects.
    pub kms_key_id: String,
    /// Each write carries its SHA-256, as buckets with Object Lock demand.
    pub sends_checksums: bool,
}

/// Leaves out the credentials.
impl fmt::Debug for BucketSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BucketSettings").field("location", &self.location).finish_non_exhaustive()
    }
}

impl Location {
    /// Parses a URL or an absolute path. The error does not repeat the text, which may hold a password.
    pub fn parse(url: &str) -> Result<Location, &'static str> {
        const FORMS: &str = "write s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY";
        let (scheme, rest) = url.split_once("://").unwrap_or(("file", url));
        let cloud = match scheme.to_ascii_lowercase().as_str() {
            "file" if rest.starts_with('/') => return Ok(Location::Directory(PathBuf::from(rest))),
            "s3" | "s3a" => Cloud::S3,
            "gs" | "gcs" => Cloud::Gcs,
            "az" | "azure" => Cloud::Azure,
            "http" | "https" => {
                return Err("write s3://BUCKET/PREFIX, and give the address as highwater.tier.endpoint");
            }
            _ => return Err(FORMS),
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let prefix = prefix.trim_end_matches('/');
        let is_name = |name: &str| {
            name.chars().any(|c| c != '.') && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.=".contains(c))
        };
        if !is_name(bucket) || !(prefix.is_empty() || prefix.split('/').all(is_name)) {
            return Err("the bucket and each part of the prefix consist of letters, digits and the signs - _ . =");
        }
        Ok(Location::Cloud { cloud, bucket: bucket.to_string(), prefix: prefix.to_string() })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Directory(path) => write!(f, "file://{}", path.display()),
            Location::Cloud { cloud, bucket, prefix } => {
                let scheme = match cloud {
                    Cloud::S3 => "s3",
                    Cloud::Gcs => "gs",
                    Cloud::Azure => "az",
                };
                write!(f, "{scheme}://{bucket}{}{prefix}", if prefix.is_empty() { "" } else { "/" })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_in_their_usual_forms() {
        for (url, shown) in [
            ("S3://logs/a/b/", "s3://logs/a/b"),
            ("gs://logs", "gs://logs"),
            ("azure://logs/", "az://logs"),
            ("/mnt/my bucket", "file:///mnt/my bucket"),
            ("file:///mnt/b", "file:///mnt/b"),
        ] {
            assert_eq!(Location::parse(url).unwrap().to_string(), shown);
        }
        for url in ["bucket", "file://host/b", "s3://", "s3://key:secret@b", "s3://b//a", "s3://b/../c", "ftp://b"] {
            assert!(Location::parse(url).is_err(), "{url}");
        }
    }
}
