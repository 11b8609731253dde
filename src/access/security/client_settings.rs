//! The file of `--client-config`, or of a link: the addresses of a cluster, and the credentials for its Kafka and admin ports.
//! It is our own TOML, or a properties file of a Kafka client.

mod aws;
mod kafka_properties;
mod oauth;

use self::kafka_properties::TlsMaterial;
use crate::sasl::client::Login;
use crate::sasl::mechanism::Mechanism;
use crate::sasl::token_endpoint::{TokenEndpoint, TokenSource};
use anyhow::{Context, anyhow, bail, ensure};
use highwater_config::definition::unknown;
use highwater_config::{paths, properties};
use highwater_platform::disk;
use highwater_platform::tls::connector::Connector;
use highwater_platform::tls::pem::PemFile;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tonic::metadata::AsciiMetadataValue;

const KEYS: [&str; 19] = [
    "admin",
    "bootstrap",
    "protocol",
    "admin_protocol",
    "ca",
    "certificate",
    "key",
    "mechanism",
    "user",
    "password",
    "oauth_token",
    oauth::URL,
    oauth::CLIENT_ID,
    oauth::CLIENT_SECRET,
    oauth::SCOPE,
    oauth::EXTENSIONS,
    oauth::CA,
    aws::REGION,
    "token",
];

/// The default is plain text without credentials. There is no `Debug`, because the settings hold secrets.
#[derive(Clone, Default)]
pub struct ClientSettings {
    pub file: Option<PathBuf>,
    pub admin: Option<String>,
    pub bootstrap: Option<String>,
    pub ca: Option<PathBuf>,
    /// The connectors show a client certificate.
    pub has_certificate: bool,
    pub kafka_connector: Connector,
    pub login: Option<Login>,
    pub admin_connector: Connector,
    /// The header that carries the admin token. Invariant: `None` unless `admin_connector` has TLS.
    pub authorization: Option<AsciiMetadataValue>,
}

type Values = BTreeMap<String, String>;

impl ClientSettings {
    pub fn read(path: &Path) -> anyhow::Result<ClientSettings> {
        let read = || {
            let bytes = disk::read_file(path)?.context("the file does not exist")?;
            let text = properties::decode(&bytes);
            if !kafka_properties::is_properties(path, &text) {
                return ClientSettings::of(path, &parse(&text)?, TlsMaterial::default());
            }
            ClientSettings::of_properties(path, &text)
        };
        read().with_context(|| format!("cannot use the client settings in {}", path.display()))
    }

    /// Reads the text of a Kafka client's properties. Relative paths in it may start at the directory of `file`.
    pub fn of_properties(file: &Path, text: &str) -> anyhow::Result<ClientSettings> {
        let (values, tls) = kafka_properties::read(file, text)?;
        ClientSettings::of(file, &values, tls)
    }

    /// Returns one of these Kafka addresses that the file leaves out, if it lists any.
    pub fn unlisted_server<'a>(&self, addresses: &'a [String]) -> Option<&'a String> {
        let listed = self.bootstrap.as_ref()?;
        addresses.iter().find(|address| !listed.split(',').any(|one| one.trim().eq_ignore_ascii_case(address)))
    }

    /// Returns advice for a connection that was made, but did not work.
    pub fn advice(&self) -> String {
        match &self.file {
            _ if matches!(self.login, Some(Login::Saved(_))) => {
                "The login of `highwater login` needs a SASL_SSL listener with OAUTHBEARER.".into()
            }
            Some(file) => {
                format!("Check that the protocol, the CA and the credentials in {} are right.", file.display())
            }
            None => "A secure cluster needs client settings: give --client-config FILE, or set \
                     HIGHWATER_CLIENT_CONFIG. `highwater security init` writes clients/admin/highwater.toml. With \
                     sign-on, run `highwater login --ca FILE` for these addresses."
                .into(),
        }
    }

    /// `tls` holds the certificates of a properties file. Our own file names them in `values`.
    fn of(file: &Path, values: &Values, mut tls: TlsMaterial) -> anyhow::Result<ClientSettings> {
        let path = |key: &str| -> anyhow::Result<Option<PathBuf>> {
            let path = values.get(key).map(|name| paths::expand_home(name)).transpose().map_err(anyhow::Error::msg)?;
            Ok(path.map(|path| file.parent().unwrap_or(Path::new("")).join(path)))
        };
        let word = |key: &str| values.get(key).map(|word| word.to_uppercase());
        let (ca, certificate, key) = (path("ca")?, path("certificate")?, path("key")?);
        ensure!(certificate.is_some() == key.is_some(), "give both `certificate` and `key`, or neither");
        let endpoint_ca = path(oauth::CA)?.as_deref().map(PemFile::read).transpose()?;
        let login = login(values, oauth::endpoint(values, tls.trusted_for_tokens.take().or(endpoint_ca))?)?;
        // Credentials travel in the clear only if the file asks for it.
        let implies_tls = login.is_some() || ca.is_some() || key.is_some() || values.contains_key("token");
        let (kafka_tls, has_sasl) = match word("protocol").as_deref() {
            None => (implies_tls, login.is_some()),
            Some("PLAINTEXT") => (false, false),
            Some("SSL") => (true, false),
            Some("SASL_PLAINTEXT") => (false, true),
            Some("SASL_SSL") => (true, true),
            Some(_) => bail!("`protocol` must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"),
        };
        ensure!(has_sasl || login.is_none(), "a login needs the protocol SASL_SSL or SASL_PLAINTEXT");
        ensure!(
            !has_sasl || login.is_some(),
            "this protocol needs `user` and `password`, `oauth_token`, or `oauth_token_url`"
        );
        let admin_tls = match word("admin_protocol").as_deref() {
            None => kafka_tls || values.contains_key("token"),
            Some("PLAINTEXT") => false,
            Some("SSL") => true,
            Some(_) => bail!("`admin_protocol` must be PLAINTEXT or SSL"),
        };
        if kafka_tls || admin_tls {
            let read = |path: &Option<PathBuf>| path.as_deref().map(PemFile::read).transpose();
            tls.trusted = tls.trusted.or(read(&ca)?);
            tls.identity = tls.identity.or(read(&certificate)?.zip(read(&key)?));
        }
        let connector = |has_tls| match has_tls {
            true => Connector::from_pem(tls.trusted.as_ref(), tls.identity.as_ref()),
            false => Ok(Connector::default()),
        };
        Ok(ClientSettings {
            file: Some(file.to_path_buf()),
            admin: values.get("admin").cloned(),
            bootstrap: values.get("bootstrap").cloned(),
            has_certificate: tls.identity.is_some(),
            kafka_connector: connector(kafka_tls)?,
            login,
            admin_connector: connector(admin_tls)?,
            authorization: values.get("token").filter(|_| admin_tls).map(|token| authorization(token)).transpose()?,
            ca,
        })
    }
}

/// Reads the keys of the file. Errors never quote a value, because it may be a secret.
fn parse(text: &str) -> anyhow::Result<Values> {
    let values: Values = toml::from_str(text).map_err(|error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        anyhow!("line {} is not a new key of the form key = \"text\"", 1 + before.filter(|byte| *byte == b'\n').count())
    })?;
    match values.keys().find(|key| !KEYS.contains(&key.as_str())) {
        Some(key) => Err(unknown("key", key, KEYS.into_iter()).into()),
        None => Ok(values),
    }
}

fn login(values: &Values, endpoint: Option<TokenEndpoint>) -> anyhow::Result<Option<Login>> {
    if let Some(login) = aws::login(values)? {
        return Ok(Some(login));
    }
    let get = |key: &str| values.get(key).cloned();
    let usual = if values.contains_key("oauth_token") || endpoint.is_some() { "OAUTHBEARER" } else { "SCRAM-SHA-512" };
    let mechanism = Mechanism::parse(&get("mechanism").as_deref().unwrap_or(usual).to_uppercase())
        .context("`mechanism` must be SCRAM-SHA-512, SCRAM-SHA-256, PLAIN, OAUTHBEARER or AWS_MSK_IAM")?;
    if let Some(endpoint) = endpoint {
        let is_alone = ["user", "password", "oauth_token"].iter().all(|key| !values.contains_key(*key));
        ensure!(
            is_alone && mechanism == Mechanism::OAuthBearer,
            "`oauth_token_url` is for OAUTHBEARER, without `user`, `password` and `oauth_token`"
        );
        return Ok(Some(Login::Endpoint(TokenSource::new(endpoint))));
    }
    Ok(Some(match (mechanism, get("user"), get("password"), get("oauth_token")) {
        (_, None, None, None) => return Ok(None),
        (Mechanism::Plain, Some(user), Some(password), None) => Login::Plain { user, password },
        (Mechanism::Scram(mechanism), Some(user), Some(password), None) => Login::Scram { mechanism, user, password },
        (Mechanism::OAuthBearer, None, None, Some(token)) => Login::Bearer { token },
        _ => bail!("give `user` and `password` for SCRAM and PLAIN, or only `oauth_token` for OAUTHBEARER"),
    }))
}

fn authorization(token: &str) -> anyhow::Result<AsciiMetadataValue> {
    let header = format!("Bearer {}", token.trim()).parse::<AsciiMetadataValue>();
    let mut header = header.ok().context("`token` has characters that no token has")?;
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(text: &str) -> anyhow::Result<ClientSettings> {
        ClientSettings::of(Path::new("highwater.toml"), &parse(text)?, TlsMaterial::default())
    }

    #[test]
    fn errors_give_advice_and_quote_no_secret() {
        for (text, advice) in [
            ("user = 'a'\npassword = 4711x", "line 2"),
            ("password = 4711", "line 1"),
            ("pasword = '4711'", "did you mean 'password'"),
            ("password = '4711'", "give `user`"),
            ("protocol = 'SASL_SSL'", "needs `user`"),
            ("key = 'k'", "both"),
            ("oauth_client_secret = '4711'", "needs `oauth_token_url`"),
            ("oauth_token_url = 'ftp://4711'", "https://"),
            ("oauth_token_url = 'http://127.0.0.1/4711'", "a client id and a secret"),
            ("oauth_token_url = 'file:/t'\noauth_extensions = 'auth=4711'", "key=value"),
        ] {
            let error = format!("{:#}", settings(text).err().unwrap());
            assert!(error.contains(advice) && !error.contains("4711"), "{text}: {error}");
        }
    }

    #[test]
    fn a_token_is_never_sent_without_tls() {
        let plain = settings("protocol = 'PLAINTEXT'\nadmin_protocol = 'PLAINTEXT'\ntoken = 't'").unwrap();
        assert!(plain.authorization.is_none());
    }
}
