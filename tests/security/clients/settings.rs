//! Writes the settings of one login in the format of each client library.

use super::program::Library;
use crate::security::fixture::{Nodes, Pem};

#[derive(Clone, Copy, Debug)]
pub enum Login<'a> {
    Password { mechanism: &'a str, user: &'a str, password: &'a str },
    DelegationToken { mechanism: &'a str, id: &'a str, secret: &'a str },
    Bearer(&'a str),
    Certificate(Option<&'a Pem>),
}

type Settings = Vec<(&'static str, String)>;

impl Login<'_> {
    /// Writes a settings file and returns its path. The listener is named after its protocol, in lower case.
    pub fn write(self, library: Library, nodes: &Nodes, listener: &str) -> String {
        let mut settings =
            vec![("bootstrap.servers", nodes.bootstrap(listener)), ("security.protocol", listener.to_uppercase())];
        settings.extend(self.mechanism().map(|mechanism| ("sasl.mechanism", mechanism.into())));
        let text = match library {
            Library::Java => properties([settings, self.java(nodes)].concat()),
            Library::FranzGo | Library::Librdkafka => properties([settings, self.librdkafka(nodes)].concat()),
            Library::KafkaPython => python([settings, self.librdkafka(nodes)].concat()),
        };
        nodes.write(&format!("client-{}", rand::random::<u64>()), &text)
    }

    fn mechanism(&self) -> Option<&str> {
        match self {
            Login::Password { mechanism, .. } | Login::DelegationToken { mechanism, .. } => Some(mechanism),
            Login::Bearer(_) => Some("OAUTHBEARER"),
            Login::Certificate(_) => None,
        }
    }

    /// The login programs handle the keys that begin with `test.` themselves.
    fn librdkafka(self, nodes: &Nodes) -> Settings {
        let mut settings = vec![("ssl.ca.location", nodes.ca.path.as_str())];
        match self {
            Login::Password { user, password, .. } => {
                settings.extend([("sasl.username", user), ("sasl.password", password)])
            }
            Login::DelegationToken { id, secret, .. } => {
                settings.extend([("sasl.username", id), ("sasl.password", secret), ("test.tokenauth", "true")]);
            }
            Login::Bearer(token) => settings.push(("test.bearer.token", token)),
            Login::Certificate(Some(pem)) => {
                settings.extend([("ssl.certificate.location", &*pem.certificate), ("ssl.key.location", &*pem.key)]);
            }
            Login::Certificate(None) => {}
        }
        settings.into_iter().map(|(key, value)| (key, value.into())).collect()
    }

    fn java(self, nodes: &Nodes) -> Settings {
        const PACKAGE: &str = "org.apache.kafka.common.security";
        let jaas = |module: &str, options: &str| {
            ("sasl.jaas.config", format!("{PACKAGE}.{module}LoginModule required {options};"))
        };
        let mut settings =
            vec![("ssl.truststore.type", "PEM".into()), ("ssl.truststore.location", nodes.ca.path.clone())];
        match self {
            Login::Password { mechanism, user, password } => {
                let module = if mechanism == "PLAIN" { "plain.Plain" } else { "scram.Scram" };
                settings.push(jaas(module, &format!("username={user:?} password={password:?}")));
            }
            Login::DelegationToken { id, secret, .. } => {
                settings.push(jaas("scram.Scram", &format!("username={id:?} password={secret:?} tokenauth=true")));
            }
            Login::Bearer(token) => settings.extend([
                jaas("oauthbearer.OAuthBearer", ""),
                ("sasl.login.callback.handler.class", format!("{PACKAGE}.oauthbearer.OAuthBearerLoginCallbackHandler")),
                ("sasl.oauthbearer.token.endpoint.url", format!("file://{}", nodes.write("token", token))),
            ]),
            Login::Certificate(Some(pem)) => {
                let both = [&pem.key, &pem.certificate].map(|path| std::fs::read_to_string(path).expect("a file"));
                let keystore = nodes.write("keystore.pem", &both.concat());
                settings.extend([("ssl.keystore.type", "PEM".into()), ("ssl.keystore.location", keystore)]);
            }
            Login::Certificate(None) => {}
        }
        settings
    }
}

fn properties(settings: Settings) -> String {
    settings.iter().map(|(key, value)| format!("{key}={value}\n")).collect()
}

/// Translates librdkafka's settings into the arguments of kafka-python.
fn python(settings: Settings) -> String {
    let argument = |(key, value): (&str, String)| match key {
        "sasl.username" => format!("sasl_plain_username={value:?}"),
        "sasl.password" => format!("sasl_plain_password={value:?}"),
        "ssl.ca.location" => format!("ssl_cafile={value:?}"),
        "ssl.certificate.location" => format!("ssl_certfile={value:?}"),
        "ssl.key.location" => format!("ssl_keyfile={value:?}"),
        "test.bearer.token" => format!("sasl_oauth_token_provider=FixedToken({value:?})"),
        _ => format!("{}={value:?}", key.replace('.', "_")),
    };
    format!("kafka_python = dict({})\n", settings.into_iter().map(argument).collect::<Vec<_>>().join(", "))
}
