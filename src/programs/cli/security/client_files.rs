//! The settings of one client, in the forms that librdkafka, Java, Python and this command read.

use super::files::{NewFolder, quoted};

const MECHANISM: &str = "SCRAM-SHA-512";

#[derive(Clone, Copy)]
pub(crate) enum ClientLogin<'a> {
    Password {
        user: &'a str,
        password: &'a str,
    },
    /// The folder has `client.pem`, `client.key`, and both in `keystore.pem`.
    Certificate,
}

#[derive(Clone)]
pub(crate) struct ClientFiles<'a> {
    pub folder: &'a NewFolder,
    pub bootstrap: String,
    pub admin: String,
    pub login: ClientLogin<'a>,
    pub token: Option<&'a str>,
}

type Settings = Vec<(&'static str, String)>;

impl ClientFiles<'_> {
    pub(crate) fn write(&self, ca: &str) -> anyhow::Result<()> {
        self.folder.write("ca.pem", ca)?;
        if let ClientLogin::Password { password, .. } = self.login {
            self.folder.write("password", &format!("{password}\n"))?;
        }
        if let Some(token) = self.token {
            self.folder.write("token", &format!("{token}\n"))?;
        }
        self.texts().iter().try_for_each(|(name, text)| self.folder.write(name, text))
    }

    /// Returns the files' text without the secrets, because terminals and build logs keep their output.
    pub(crate) fn printable(&self) -> String {
        let mut masked = self.clone();
        masked.token = self.token.map(|_| "(see the file)");
        if let ClientLogin::Password { password, .. } = &mut masked.login {
            *password = "(see the file)";
        }
        masked.texts().map(|(name, text)| format!("==> {}\n{text}", self.path(name))).join("\n")
    }

    fn texts(&self) -> [(&'static str, String); 4] {
        let lines = |settings: Settings, line: fn(&str, &str) -> String| -> String {
            settings.iter().map(|(key, value)| line(key, value) + "\n").collect()
        };
        let dictionary = |settings| lines(settings, |key, value| format!("    \"{key}\": {},", quoted(value)));
        let python = format!(
            "# KafkaProducer(**kafka_python)\nkafka_python = {{\n{}}}\n\
             # Producer(confluent_kafka)\nconfluent_kafka = {{\n{}}}\n",
            dictionary(self.kafka_python()),
            dictionary(self.librdkafka())
        );
        [
            ("librdkafka.properties", lines(self.librdkafka(), |key, value| format!("{key}={value}"))),
            ("java.properties", lines(self.java(), |key, value| format!("{key}={}", java_escaped(value)))),
            ("python.py", python),
            ("highwater.toml", lines(self.command_line(), |key, value| format!("{key} = {}", quoted(value)))),
        ]
    }

    fn librdkafka(&self) -> Settings {
        let common = self.common(["bootstrap.servers", "security.protocol", "ssl.ca.location"]);
        let password = ["sasl.mechanism", "sasl.username", "sasl.password"];
        [common, self.credentials(password, ["ssl.certificate.location", "ssl.key.location"])].concat()
    }

    fn kafka_python(&self) -> Settings {
        let common = self.common(["bootstrap_servers", "security_protocol", "ssl_cafile"]);
        let password = ["sasl_mechanism", "sasl_plain_username", "sasl_plain_password"];
        [common, self.credentials(password, ["ssl_certfile", "ssl_keyfile"])].concat()
    }

    fn java(&self) -> Settings {
        let mut settings = self.common(["bootstrap.servers", "security.protocol", "ssl.truststore.location"]);
        settings.push(("ssl.truststore.type", "PEM".into()));
        settings.extend(match self.login {
            ClientLogin::Password { user, password } => {
                let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
                let jaas = format!("{module} required username={} password={};", quoted(user), quoted(password));
                [("sasl.mechanism", MECHANISM.into()), ("sasl.jaas.config", jaas)]
            }
            ClientLogin::Certificate => {
                [("ssl.keystore.location", self.path("keystore.pem")), ("ssl.keystore.type", "PEM".into())]
            }
        });
        settings
    }

    fn command_line(&self) -> Settings {
        let mut settings = self.common(["bootstrap", "protocol", "ca"]);
        settings.extend(self.credentials(["mechanism", "user", "password"], ["certificate", "key"]));
        // This command reads paths from the file's own folder, so the folder can be moved.
        for (_, path) in settings.iter_mut().filter(|(key, _)| matches!(*key, "ca" | "certificate" | "key")) {
            *path = path.rsplit('/').next().unwrap_or_default().to_string();
        }
        settings.push(("admin", self.admin.clone()));
        settings.extend(self.token.map(|token| ("token", token.to_string())));
        settings
    }

    fn common(&self, keys: [&'static str; 3]) -> Settings {
        let protocol = if matches!(self.login, ClientLogin::Certificate) { "SSL" } else { "SASL_SSL" };
        keys.into_iter().zip([self.bootstrap.clone(), protocol.into(), self.path("ca.pem")]).collect()
    }

    fn credentials(&self, password_keys: [&'static str; 3], certificate_keys: [&'static str; 2]) -> Settings {
        match self.login {
            ClientLogin::Password { user, password } => {
                password_keys.into_iter().zip([MECHANISM, user, password].map(String::from)).collect()
            }
            ClientLogin::Certificate => {
                certificate_keys.into_iter().zip([self.path("client.pem"), self.path("client.key")]).collect()
            }
        }
    }

    fn path(&self, name: &str) -> String {
        self.folder.path.join(name).display().to_string()
    }
}

/// Escapes a value for a properties file, which Java reads as Latin-1.
fn java_escaped(value: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(b'\\') => r"\\".to_string(),
        Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
        _ => format!(r"\u{unit:04x}"),
    };
    value.encode_utf16().map(escape).collect()
}
