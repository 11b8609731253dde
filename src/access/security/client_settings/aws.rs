//! Reads a login to Amazon MSK with IAM. Errors never quote a value, because it may be a secret.
//!
//! A login's token is valid for 15 minutes at every cluster in the region, so it may go only to the servers that the
//! file names.

use crate::sasl::client::Login;
use anyhow::{Context, bail, ensure};
use highwater_config::jaas::LoginModule;
use highwater_platform::msk_iam::MskSigner;
use std::collections::{BTreeMap, BTreeSet};

/// The name in client settings. On the wire the login is OAUTHBEARER, which MSK takes on the same port.
pub(crate) const MECHANISM: &str = "AWS_MSK_IAM";
pub(crate) const REGION: &str = "aws_region";
/// The key for the region in a properties file.
pub(crate) const REGION_PROPERTY: &str = "highwater.aws.region";

/// The callback handlers of AWS's Java library, for OAUTHBEARER and for its own mechanism.
const BEARER_HANDLER: &str = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";
const OWN_HANDLER: &str = "software.amazon.msk.auth.iam.IAMClientCallbackHandler";
/// In the name of a broker, the region stands right before one of these.
const DOMAINS: [&str; 4] = [".amazonaws.com", ".amazonaws.com.cn", ".api.aws", ".on.aws"];

/// Tells whether a Java client with this mechanism and these callback handlers logs in with IAM.
pub(crate) fn is_selected(mechanism: &str, handlers: &[&str]) -> bool {
    mechanism == MECHANISM || (mechanism == "OAUTHBEARER" && handlers.contains(&BEARER_HANDLER))
}

/// Refuses the settings with which a Java client may log in as somebody else than this process does.
pub(crate) fn check_java_settings(handlers: &[&str], module: Option<&LoginModule>) -> anyhow::Result<()> {
    ensure!(
        handlers.iter().all(|handler| [BEARER_HANDLER, OWN_HANDLER].contains(handler)),
        "a login with IAM cannot run a callback handler of your own; remove it, and give the process AWS credentials"
    );
    let Some(name) = module.and_then(|module| module.options.keys().next()) else { return Ok(()) };
    let remedy = match name.as_str() {
        "awsProfileName" => "give the process the profile's keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        "awsMskRegionProvider" => "set `highwater.aws.region`",
        "awsDebugCreds" | "awsMaxRetries" | "awsMaxBackOffTimeMs" | "awsAddDefaultProviders" => {
            bail!("the JAAS option `{name}` is not supported; remove it")
        }
        "awsRoleArn"
        | "awsRoleAccessKeyId"
        | "awsRoleSecretAccessKey"
        | "awsRoleSessionToken"
        | "awsRoleSessionName"
        | "awsRoleExternalId"
        | "awsStsRegion"
        | "awsShouldUseFips" => "give the role to the pod or the machine, because Highwater assumes no further role",
        _ => bail!("a login with IAM takes no options in `sasl.jaas.config`; remove them"),
    };
    bail!("the JAAS option `{name}` is not supported; remove it, and {remedy}")
}

/// Returns `None` if the settings ask for another mechanism.
pub(crate) fn login(values: &BTreeMap<String, String>) -> anyhow::Result<Option<Login>> {
    let get = |key: &str| values.get(key).map(|value| value.trim()).filter(|value| !value.is_empty());
    if !get("mechanism").is_some_and(|mechanism| mechanism.eq_ignore_ascii_case(MECHANISM)) {
        ensure!(get(REGION).is_none(), "an AWS region needs the mechanism {MECHANISM}");
        return Ok(None);
    }
    let other = values.keys().find(|key| ["user", "password"].contains(&key.as_str()) || key.starts_with("oauth_"));
    if let Some(key) = other {
        bail!("{MECHANISM} takes the AWS credentials of the process; remove `{key}`");
    }
    ensure!(
        get("protocol").is_none_or(|protocol| protocol.eq_ignore_ascii_case("SASL_SSL")),
        "a login with IAM needs the protocol SASL_SSL, because anybody who reads its token can use it"
    );
    let bootstrap = get("bootstrap").context(
        "a login with IAM needs the cluster's addresses in this file (`bootstrap.servers`, or `bootstrap` in TOML), \
         because any server that gets its token can use it",
    )?;
    let of_process = ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter().filter_map(|name| std::env::var(name).ok());
    let region = region(get(REGION), bootstrap, of_process.filter(|region| !region.is_empty()))?;
    Ok(Some(Login::MskIam(MskSigner::new(&region).map_err(anyhow::Error::msg)?)))
}

/// The host names come before the environment, because the process may run in another region than the cluster.
fn region(
    given: Option<&str>,
    bootstrap: &str,
    mut of_process: impl Iterator<Item = String>,
) -> anyhow::Result<String> {
    let advice = format!("set `{REGION_PROPERTY}`, or `{REGION}` in TOML, to a name such as eu-west-1");
    let mut of_hosts = BTreeSet::from_iter(bootstrap.split(',').filter_map(region_of_address));
    ensure!(given.is_some() || of_hosts.len() <= 1, "the bootstrap servers are in several AWS regions; {advice}");
    let region = given.map(String::from).or_else(|| of_hosts.pop_first()).or_else(|| of_process.next());
    let region = region.with_context(|| format!("the bootstrap servers do not show their AWS region; {advice}"))?;
    ensure!(is_region(&region), "the AWS region is malformed; {advice}");
    Ok(region)
}

fn region_of_address(address: &str) -> Option<String> {
    let host = address.trim().split(':').next()?.trim_end_matches('.').to_ascii_lowercase();
    let label = DOMAINS.iter().find_map(|domain| host.strip_suffix(domain))?.rsplit('.').next()?;
    is_region(label).then(|| label.to_string())
}

/// Accepts two or more words and a number, such as us-gov-west-1. So a new region needs no new release.
fn is_region(text: &str) -> bool {
    let consists_of =
        |part: &str, is_allowed: fn(&u8) -> bool| !part.is_empty() && part.as_bytes().iter().all(is_allowed);
    text.rsplit_once('-').is_some_and(|(words, number)| {
        consists_of(number, u8::is_ascii_digit)
            && words.contains('-')
            && words.split('-').all(|word| consists_of(word, u8::is_ascii_lowercase))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client_settings::{ClientSettings, TlsMaterial, parse};
    use std::path::Path;

    const BROKER: &str = "b-1.shop.abc123.c2.kafka.eu-west-1.amazonaws.com:9098";

    #[test]
    fn the_region_comes_from_the_file_then_the_hosts_then_the_process() {
        let of =
            |given, hosts| region(given, hosts, ["sa-east-1".to_string()].into_iter()).map_err(|it| it.to_string());
        for (hosts, expected) in [
            (BROKER, "eu-west-1"),
            ("boot-x.c1.kafka-serverless.us-gov-west-1.amazonaws.com:9098", "us-gov-west-1"),
            ("a:1, B-1.X.KAFKA.CN-NORTH-1.AMAZONAWS.COM.CN.:9098", "cn-north-1"),
            ("b-1.us-east-1.c2.kafka.ap-south-2.amazonaws.com:9098", "ap-south-2"),
            ("kafka.us-east-1.amazonaws.com.example:9098", "sa-east-1"),
            ("[::1]:9098", "sa-east-1"),
        ] {
            assert_eq!(of(None, hosts).as_deref(), Ok(expected), "{hosts}");
        }
        assert_eq!(of(Some("us-east-2"), BROKER).as_deref(), Ok("us-east-2"));
        assert!(of(Some("a.example/x-y-1"), BROKER).unwrap_err().contains("malformed"));
        assert!(of(None, &format!("{BROKER},k.us-east-1.amazonaws.com:1")).unwrap_err().contains("several"));
        assert!(region(None, "a:1", std::iter::empty()).unwrap_err().to_string().contains(REGION_PROPERTY));
    }

    fn properties(lines: &str) -> anyhow::Result<ClientSettings> {
        let text =
            format!("bootstrap.servers={BROKER}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM\n{lines}");
        ClientSettings::of_properties(Path::new("msk.properties"), &text)
    }

    fn toml(lines: &str) -> anyhow::Result<ClientSettings> {
        ClientSettings::of(Path::new("msk.toml"), &parse(lines)?, TlsMaterial::default())
    }

    #[test]
    fn each_form_selects_the_login_with_tls() {
        let own =
            format!("sasl.jaas.config=x.IAMLoginModule required;\nsasl.client.callback.handler.class={OWN_HANDLER}");
        for (settings, region) in [
            (properties(&own), "eu-west-1"),
            (properties("highwater.aws.region=us-east-2"), "us-east-2"),
            (
                properties(&format!("sasl.mechanism=OAUTHBEARER\nsasl.login.callback.handler.class={BEARER_HANDLER}")),
                "eu-west-1",
            ),
            (toml("bootstrap = 'a:1'\nmechanism = 'aws_msk_iam'\naws_region = 'us-east-2'"), "us-east-2"),
        ] {
            let settings = settings.unwrap();
            assert!(matches!(&settings.login, Some(Login::MskIam(signer)) if signer.region() == region));
            assert!(settings.kafka_connector.is_tls());
        }
    }

    #[test]
    fn settings_that_would_leak_the_token_or_change_the_identity_are_refused() {
        let option = |name: &str| properties(&format!("sasl.jaas.config=X required {name}=\"hunter2\";"));
        for (settings, words) in [
            (properties("security.protocol=SASL_PLAINTEXT"), "SASL_SSL"),
            (properties("bootstrap.servers="), "`bootstrap.servers`"),
            (properties("sasl.client.callback.handler.class=my.Handler"), "handler of your own"),
            (option("awsProfileName"), "`awsProfileName` is not supported"),
            (option("awsRoleArn"), "assumes no further role"),
            (option("awsMaxRetries"), "`awsMaxRetries` is not supported"),
            (option("hunter2"), "takes no options"),
            (toml("bootstrap = 'a:1'\nmechanism = 'AWS_MSK_IAM'\npassword = 'hunter2'"), "remove `password`"),
            (toml("aws_region = 'us-east-2'"), "needs the mechanism"),
        ] {
            let error = format!("{:#}", settings.err().unwrap());
            assert!(error.contains(words) && !error.contains("hunter2"), "{words}: {error}");
        }
    }
}
