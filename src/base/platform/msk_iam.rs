//! Makes the tokens with which a client logs in to Amazon MSK as an IAM role or user.
//!
//! ```text
//! environment, pod or machine ─→ access key ─→ presigned URL for kafka-cluster:Connect ─→ base64url ─→ OAUTHBEARER
//! ```
//!
//! A token names a region, but no cluster. Its receiver can use it at every cluster of that region for 15 minutes.

#[cfg(feature = "cloud-stores")]
pub use signer::{MskSigner, token_at};
#[cfg(not(feature = "cloud-stores"))]
pub use without_signer::MskSigner;

#[cfg(feature = "cloud-stores")]
mod signer {
    use crate::bucket::Failure;
    use crate::{clock, threads};
    use aws_credential_types::Credentials;
    use aws_sigv4::http_request::{SignableBody, SignableRequest, SignatureLocation, SigningSettings, sign};
    use aws_sigv4::sign::v4::SigningParams;
    use base64::Engine;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use object_store::RetryConfig;
    use object_store::aws::{AmazonS3Builder, AwsCredentialProvider};
    use parking_lot::Mutex;
    use std::error::Error;
    use std::sync::Arc;
    use std::time::{Duration, UNIX_EPOCH};

    /// The lifetime that AWS's own signers give a token.
    const TOKEN_LIFETIME: Duration = Duration::from_secs(900);
    const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(5);
    const USER_AGENT: &str = concat!("highwater/", env!("CARGO_PKG_VERSION"));
    const ADVICE: &str = "give the pod or the machine an IAM role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

    /// Signs tokens for one region. Clones share the credentials.
    #[derive(Clone)]
    pub struct MskSigner {
        region: String,
        /// Keeps temporary credentials, and renews them five minutes before their end.
        provider: Arc<Mutex<Option<AwsCredentialProvider>>>,
    }

    impl MskSigner {
        /// Looks for no credentials yet. `region` becomes a part of host names, so the caller checks its form.
        pub fn new(region: &str) -> Result<MskSigner, &'static str> {
            Ok(MskSigner { region: region.into(), provider: Arc::default() })
        }

        pub fn region(&self) -> &str {
            &self.region
        }

        /// Returns a new token, so each login gets a whole session. No error holds a secret.
        pub async fn token(&self) -> Result<String, String> {
            let found = tokio::time::timeout(CREDENTIALS_TIMEOUT, self.provider().await?.get_credential()).await;
            let key = found.map_err(|_| not_found("timed out"))?.map_err(|it| not_found(&Failure::from(it).cause))?;
            token_at(&self.region, &key.key_id, &key.secret_key, key.token.as_deref(), clock::wall_ms())
        }

        /// Lets the next login ask for credentials again. MSK refuses those near their end with "Session too short"
        /// (aws-msk-iam-auth#176).
        pub fn note_refusal(&self) {
            *self.provider.lock() = None;
        }

        async fn provider(&self) -> Result<AwsCredentialProvider, String> {
            if let Some(known) = self.provider.lock().clone() {
                return Ok(known);
            }
            let region = self.region.clone();
            let new = threads::spawn_blocking(move || provider_of_process(&region)).await;
            let new = new.map_err(|error| error.to_string())??;
            Ok(self.provider.lock().get_or_insert(new).clone())
        }
    }

    /// Blocks, because it reads the system's CAs.
    fn provider_of_process(region: &str) -> Result<AwsCredentialProvider, String> {
        let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        // Otherwise the login would silently use the machine's role in place of the profile's.
        if is_set("AWS_PROFILE") && !is_set("AWS_ACCESS_KEY_ID") {
            let remedy = "unset it, or export its keys with `aws configure export-credentials --format env`";
            return Err(format!("AWS_PROFILE is set, but AWS profiles are not supported; {remedy}"));
        }
        crate::tls::crypto::install_provider();
        // object_store offers its search for credentials only through a client of S3. Nothing is sent to the bucket.
        let builder = AmazonS3Builder::from_env().with_bucket_name("unused").with_s3_express(false);
        let builder = if is_set("AWS_REGION") { builder } else { builder.with_region(region) };
        let client = builder.with_retry(RetryConfig { max_retries: 1, ..RetryConfig::default() }).build();
        Ok(client.map_err(|error| not_found(&Failure::from(error).cause))?.credentials().clone())
    }

    fn not_found(cause: &str) -> String {
        format!("found no AWS credentials ({cause}); {ADVICE}")
    }

    /// Returns the token of an access key at a time of the wall clock.
    pub fn token_at(
        region: &str,
        key_id: &str,
        secret_key: &str,
        session_token: Option<&str>,
        wall_ms: i64,
    ) -> Result<String, String> {
        if key_id.is_empty() || secret_key.is_empty() {
            return Err(not_found("the access key is empty"));
        }
        let session_token = session_token.filter(|token| !token.is_empty()).map(String::from);
        let credentials = Credentials::new(key_id, secret_key, session_token, None, "highwater");
        let url = presigned_url(region, credentials, wall_ms);
        Ok(URL_SAFE_NO_PAD.encode(url.map_err(|error| format!("cannot sign the token: {error}"))?))
    }

    fn presigned_url(region: &str, credentials: Credentials, wall_ms: i64) -> Result<String, Box<dyn Error>> {
        let mut settings = SigningSettings::default();
        settings.signature_location = SignatureLocation::QueryParams;
        settings.expires_in = Some(TOKEN_LIFETIME);
        let (identity, time) = (credentials.into(), UNIX_EPOCH + Duration::from_millis(wall_ms.unsigned_abs()));
        let params = SigningParams::builder().identity(&identity).region(region).name("kafka-cluster");
        let params = params.time(time).settings(settings).build()?.into();
        // AWS's signers use this host in every partition, also in China.
        let mut url = format!("https://kafka.{region}.amazonaws.com/?Action=kafka-cluster%3AConnect");
        let request = SignableRequest::new("GET", url.as_str(), std::iter::empty(), SignableBody::empty())?;
        let (signed, _) = sign(request, &params)?.into_parts();
        // The user agent is not signed.
        let added = signed.params().iter().map(|(name, value)| (*name, &**value)).chain([("User-Agent", USER_AGENT)]);
        url.extend(added.map(|(name, value)| format!("&{name}={}", percent_encoded(value))));
        Ok(url)
    }

    fn percent_encoded(text: &str) -> String {
        let encoded = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            true => char::from(byte).to_string(),
            false => format!("%{byte:02X}"),
        };
        text.bytes().map(encoded).collect()
    }
}

#[cfg(not(feature = "cloud-stores"))]
mod without_signer {
    /// Has no values, because this build cannot sign.
    #[derive(Clone)]
    pub enum MskSigner {}

    impl MskSigner {
        pub fn new(_region: &str) -> Result<MskSigner, &'static str> {
            Err("this binary was built without the feature cloud-stores, which logins with AWS IAM need")
        }

        pub fn region(&self) -> &str {
            match *self {}
        }

        pub async fn token(&self) -> Result<String, String> {
            match *self {}
        }

        pub fn note_refusal(&self) {}
    }
}
