//! Translates the properties files of Kafka's Java client and of librdkafka into client settings.
//!
//! Only the addresses, TLS and the login are read. Errors never quote a value, because it may be a secret.
//!
//! For a token endpoint, Java names the client with `sasl.oauthbearer.client.credentials.client.id` and `.secret`, or
//! with the JAAS options `clientId` and `clientSecret`. librdkafka uses `sasl.oauthbearer.client.id` and `.secret`.
//! Extensions come from the JAAS options `extension_KEY`, or from `sasl.oauthbearer.extensions`.

use super::{aws, oauth};
use crate::sasl::token_endpoint::form_encoded;
use anyhow::{Context, bail, ensure};
use highwater_config::{jaas, paths, properties};
use highwater_platform::tls::key_store;
use highwater_platform::tls::pem::PemFile;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Keys that only librdkafka has. Its files know no escapes, so a backslash in a password stays.
const LIBRDKAFKA_KEYS: [&str; 7] = [
    "sasl.oauthbearer.client.secret",
    "sasl.username",
    "sasl.mechanisms",
    "ssl.ca.location",
    "ssl.key.location",
    "ssl.certificate.location",
    "metadata.broker.list",
];
/// The admin port, which Kafka's clients do not know, and the keys of the TOML file that these stand for.
const OWN_KEYS: [(&str, &str); 3] =
    [("highwater.admin", "admin"), ("highwater.admin.protocol", "admin_protocol"), ("highwater.admin.token", "token")];
/// Ignoring one of these would connect in another way than the file says.
const REFUSED_KEYS: [(&str, &str); 2] = [
    ("config.providers", "write the values themselves into the file"),
    ("ssl.crl.location", "this command checks no revocation lists, so remove the key"),
];

/// The certificates and the key of a client, in memory.
#[derive(Default)]
pub(crate) struct TlsMaterial {
    /// `None` stands for the system's CAs.
    pub trusted: Option<PemFile>,
    /// The client's own chain of certificates, and its key.
    pub identity: Option<(PemFile, PemFile)>,
    /// The CAs of an OAuth token endpoint. `None` stands for the system's.
    pub trusted_for_tokens: Option<PemFile>,
}

/// Tells a properties file from our TOML, whose keys have no dots.
pub(crate) fn is_properties(path: &Path, text: &str) -> bool {
    let has_dotted_key = |line: &str| {
        let key = line.trim_start().split(['=', ':', ' ', '\t']).next().unwrap_or_default();
        key.contains('.') && !key.starts_with(['#', '!'])
    };
    match path.extension() {
        Some(extension) if extension.eq_ignore_ascii_case("properties") => true,
        _ => text.split(['\n', '\r']).any(has_dotted_key),
    }
}

/// Returns the file's settings under the keys of our TOML file, and the certificates that it names.
pub(crate) fn read(file: &Path, text: &str) -> anyhow::Result<(BTreeMap<String, String>, TlsMaterial)> {
    let given = Given { file, values: parse(text)? };
    if let Some((key, remedy)) = REFUSED_KEYS.iter().find(|(key, _)| given.get(key).is_some()) {
        bail!("`{key}` is not supported; {remedy}");
    }
    let protocol = given.get("security.protocol").unwrap_or("PLAINTEXT").to_uppercase();
    ensure!(
        ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"].contains(&protocol.as_str()),
        "`security.protocol` must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
    );
    let mut values: Vec<(&str, String)> = Vec::new();
    values.extend(OWN_KEYS.iter().filter_map(|(key, ours)| Some((*ours, given.get(key)?.to_string()))));
    let bootstrap = given.get("bootstrap.servers").or(given.get("metadata.broker.list"));
    values.extend(bootstrap.map(|list| ("bootstrap", addresses(list))));
    let mut trusted_for_tokens = None;
    let handlers = ["sasl.login.callback.handler.class", "sasl.client.callback.handler.class"];
    let handlers = Vec::from_iter(handlers.into_iter().filter_map(|key| given.get(key)));
    if protocol.starts_with("SASL") && aws::is_selected(&given.mechanism(), &handlers) {
        aws::check_java_settings(&handlers, given.login_module()?.as_ref())?;
        values.push(("mechanism", aws::MECHANISM.into()));
        values.extend(given.get(aws::REGION_PROPERTY).map(|region| (aws::REGION, region.into())));
    } else if protocol.starts_with("SASL") && given.mechanism() == "OAUTHBEARER" {
        let module = given.login_module()?;
        values.extend(given.token_endpoint(module.as_ref())?);
        trusted_for_tokens = given.trusted_for_tokens(module.as_ref())?;
    } else if protocol.starts_with("SASL") {
        values.extend(["mechanism", "user", "password"].into_iter().zip(given.login()?));
    }
    let uses_tls =
        protocol.ends_with("SSL") || values.iter().any(|(key, _)| matches!(*key, "token" | "admin_protocol"));
    let tls = match uses_tls {
        true => TlsMaterial { trusted: given.trusted()?, identity: given.identity()?, trusted_for_tokens },
        false => TlsMaterial { trusted_for_tokens, ..TlsMaterial::default() },
    };
    values.push(("protocol", protocol));
    Ok((values.into_iter().map(|(key, value)| (key.to_string(), value)).collect(), tls))
}

fn parse(text: &str) -> anyhow::Result<BTreeMap<String, String>> {
    let entry = |key: &str, value: &str| (key.trim().to_string(), value.trim().to_string());
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let literal: BTreeMap<_, _> =
        lines.filter_map(|line| line.split_once('=')).map(|(key, value)| entry(key, value)).collect();
    if LIBRDKAFKA_KEYS.iter().any(|key| literal.contains_key(*key)) && !literal.contains_key("sasl.jaas.config") {
        return Ok(literal);
    }
    Ok(properties::parse(text)?.iter().map(|property| entry(&property.key, &property.value)).collect())
}

/// Both clients drop a prefix such as `SASL_SSL://`, and librdkafka adds Kafka's usual port.
fn addresses(list: &str) -> String {
    let address = |item: &str| {
        let item = item.split_once("://").map_or(item, |(_, rest)| rest);
        if item.ends_with(']') || !item.contains(':') { format!("{item}:9092") } else { item.to_string() }
    };
    list.split([',', ' ']).filter(|item| !item.is_empty()).map(address).collect::<Vec<_>>().join(",")
}

struct Given<'a> {
    file: &'a Path,
    values: BTreeMap<String, String>,
}

impl Given<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Kafka's clients take a path from the working directory. If no file is there, it is taken from the file's own.
    fn path(&self, key: &str) -> anyhow::Result<Option<PathBuf>> {
        let path = self.get(key).map(paths::expand_home).transpose().map_err(anyhow::Error::msg)?;
        let beside = |path: PathBuf| self.file.parent().unwrap_or(Path::new("")).join(path);
        Ok(path.map(|path| if highwater_platform::disk::exists(&path) { path } else { beside(path) }))
    }

    fn mechanism(&self) -> String {
        self.get("sasl.mechanism").or(self.get("sasl.mechanisms")).unwrap_or("GSSAPI").to_uppercase()
    }

    fn login_module(&self) -> anyhow::Result<Option<jaas::LoginModule>> {
        let modules = self.get("sasl.jaas.config").map(jaas::parse).transpose().context("`sasl.jaas.config`")?;
        Ok(modules.and_then(|modules| modules.into_iter().next()))
    }

    /// Reads the keys of Kafka 4.1, of librdkafka, and the JAAS options of older Java clients.
    fn token_endpoint(&self, module: Option<&jaas::LoginModule>) -> anyhow::Result<Vec<(&'static str, String)>> {
        let own = |key: &str| self.get(&format!("sasl.oauthbearer.{key}"));
        let option = |name: &str| module.and_then(|module| module.option(name));
        let url = own("token.endpoint.url").context("OAUTHBEARER needs `sasl.oauthbearer.token.endpoint.url`")?;
        let has_assertion = self.values.keys().any(|key| key.starts_with("sasl.oauthbearer.assertion."));
        ensure!(
            !has_assertion && own("grant.type").is_none_or(|grant| grant == "client_credentials"),
            "only the grant client_credentials with a client secret is supported; let another program write the token \
             to a file, and give its file: URL as the endpoint"
        );
        let is_encoded = own("header.urlencode").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let for_header = |text: &str| if is_encoded { form_encoded(text) } else { text.to_string() };
        let id = own("client.credentials.client.id").or(own("client.id")).or(option("clientId"));
        let secret = own("client.credentials.client.secret").or(own("client.secret")).or(option("clientSecret"));
        let options = module.into_iter().flat_map(|module| &module.options);
        let extensions =
            options.filter_map(|(key, value)| Some(format!("{}={value}", key.strip_prefix("extension_")?)));
        let extensions = Vec::from_iter(extensions.chain(own("extensions").map(String::from))).join(",");
        let values = [
            (oauth::URL, Some(url.to_string())),
            (oauth::CLIENT_ID, id.map(for_header)),
            (oauth::CLIENT_SECRET, secret.map(for_header)),
            (oauth::SCOPE, own("scope").or(option("scope")).map(String::from)),
            (oauth::EXTENSIONS, Some(extensions)),
        ];
        Ok(values.into_iter().filter_map(|(key, value)| Some((key, value?))).collect())
    }

    /// Java names the endpoint's CAs among the JAAS options, and librdkafka under `https.ca`.
    fn trusted_for_tokens(&self, module: Option<&jaas::LoginModule>) -> anyhow::Result<Option<PemFile>> {
        let mut values = module.map(|module| module.options.clone()).unwrap_or_default();
        for (key, as_for_brokers) in [("https.ca.location", "ssl.ca.location"), ("https.ca.pem", "ssl.ca.pem")] {
            values.extend(self.get(key).map(|value| (as_for_brokers.to_string(), value.to_string())));
        }
        Given { file: self.file, values }.trusted()
    }

    /// Returns the mechanism, the user and the password.
    fn login(&self) -> anyhow::Result<[String; 3]> {
        let (mechanism, module) = (self.mechanism(), self.login_module()?);
        ensure!(
            ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"].contains(&mechanism.as_str()),
            "set `sasl.mechanism` to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or AWS_MSK_IAM"
        );
        let (user, password) = match &module {
            Some(module) => {
                let is_token = module.option("tokenauth").is_some_and(|value| value.eq_ignore_ascii_case("true"));
                ensure!(!is_token, "this command cannot log in with a delegation token; use a user and its password");
                (module.option("username"), module.option("password"))
            }
            None => (self.get("sasl.username"), self.get("sasl.password")),
        };
        let (user, password) = user.zip(password).context(
            "a login needs `sasl.jaas.config` with username and password, or `sasl.username` and `sasl.password`",
        )?;
        Ok([mechanism, user.into(), password.into()])
    }

    fn trusted(&self) -> anyhow::Result<Option<PemFile>> {
        if let Some(pem) = self.inline(["ssl.truststore.certificates", "ssl.ca.pem"])? {
            return Ok(Some(pem));
        }
        // With "probe", librdkafka looks for the system's CAs.
        let has_ca_file = self.get("ssl.ca.location").is_some_and(|path| path != "probe");
        let path = self.path(if has_ca_file { "ssl.ca.location" } else { "ssl.truststore.location" })?;
        Ok(path.map(|path| key_store::read_trusted(&path, self.get("ssl.truststore.password"))).transpose()?)
    }

    fn identity(&self) -> anyhow::Result<Option<(PemFile, PemFile)>> {
        let key_password = self.get("ssl.key.password");
        let file = |key: &str| -> anyhow::Result<Option<PemFile>> {
            let read = |path: PathBuf| key_store::read_identity(&path, self.get("ssl.keystore.password"), key_password);
            Ok(self.path(key)?.map(read).transpose()?)
        };
        if let Some(store) = file("ssl.keystore.location")? {
            return Ok(Some((store.clone(), store)));
        }
        let chain = self.inline(["ssl.keystore.certificate.chain", "ssl.certificate.pem"])?;
        let key = self.inline(["ssl.keystore.key", "ssl.key.pem"])?;
        match (chain.or(file("ssl.certificate.location")?), key.or(file("ssl.key.location")?)) {
            (None, None) => Ok(None),
            (Some(chain), Some(key)) => Ok(Some((chain, key))),
            _ => bail!("give both the client's certificate and its key, or neither"),
        }
    }

    /// Reads PEM text that stands in the file itself, under Java's or librdkafka's key.
    fn inline(&self, keys: [&str; 2]) -> anyhow::Result<Option<PemFile>> {
        let Some((key, text)) = keys.into_iter().find_map(|key| Some((key, self.get(key)?))) else { return Ok(None) };
        let text = text.replace("\\n", "\n");
        Ok(Some(key_store::from_pem(Path::new(key), text.as_bytes(), self.get("ssl.key.password"))?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> anyhow::Result<String> {
        let (values, _) = read(Path::new("client.conf"), text)?;
        Ok(values.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn javas_escapes_count_and_librdkafka_has_none() {
        let java = "bootstrap.servers : SASL_PLAINTEXT://a:1, b:2\r\nsecurity.protocol=sasl_plaintext \r\nacks=all\r\n\
                    sasl.mechanism=PLAIN\r\nsasl.jaas.config=x.PlainLoginModule required \\\r\n  username=\"ann\" \\\r\n  \
                    password='p\\u00e4 ;s';\r\n";
        let read = "bootstrap=a:1,b:2 mechanism=PLAIN password=pä ;s protocol=SASL_PLAINTEXT user=ann";
        assert_eq!(values(java).unwrap(), read);
        let librdkafka = "metadata.broker.list=a\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanisms=SCRAM-SHA-256\n\
                          sasl.username=ann\nsasl.password=a\\u=b\\\nhighwater.admin=a:9094";
        let read =
            r"admin=a:9094 bootstrap=a:9092 mechanism=SCRAM-SHA-256 password=a\u=b\ protocol=SASL_PLAINTEXT user=ann";
        assert_eq!(values(librdkafka).unwrap(), read);
        assert!(is_properties(Path::new("client.conf"), java));
        assert!(!is_properties(Path::new("client.conf"), "# see a.b\nadmin = 'a.b:1'"));
    }

    #[test]
    fn a_login_that_cannot_work_is_refused_without_its_secret() {
        for (lines, words) in [
            ("sasl.username=ann\nsasl.password=hunter2", "sasl.mechanism"),
            ("sasl.mechanism=PLAIN\nsasl.password=hunter2", "sasl.username"),
            ("sasl.mechanism=PLAIN\nsasl.jaas.config=X required password=\"hunter2", "closing quote"),
            ("config.providers=file", "config.providers"),
        ] {
            let error = format!("{:#}", values(&format!("security.protocol=SASL_SSL\n{lines}")).unwrap_err());
            assert!(error.contains(words) && !error.contains("hunter2"), "{error}");
        }
    }
}
