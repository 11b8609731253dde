//! The cluster's certificate authority. Keys are ECDSA P-256 in PKCS #8, which Java, OpenSSL and Go all read.
//!
//! Certificates have the key usages, constraints and key identifiers that OpenSSL's strict mode demands. Python 3.13
//! turns that mode on by default.

use super::secret;
use anyhow::{Context, ensure};
use highwater_platform::clock;
use rcgen::ExtendedKeyUsagePurpose::{self, ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use rcgen::{CertificateRevocationListParams, KeyIdMethod, RevokedCertParams, SerialNumber};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use std::collections::BTreeMap;
use time::{Duration, OffsetDateTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

const AUTHORITY_DAYS: u16 = 3_650;
/// Only the certificates of nodes have a name in this domain. It is never looked up.
pub(crate) const NODE_DOMAIN: &str = "highwater.internal";

/// A certificate and its private key, as PEM.
pub(crate) struct Certified {
    pub certificate: String,
    pub key: String,
}

/// A certificate that this CA has signed.
pub(crate) struct Issued {
    pub name: String,
    pub is_node: bool,
    serial: Vec<u8>,
}

impl Issued {
    /// Returns the serial number as OpenSSL prints it.
    pub(crate) fn serial(&self) -> String {
        self.serial.iter().map(|byte| format!("{byte:02X}")).collect()
    }
}

pub(crate) struct Authority {
    pub certificate: String,
    der: Vec<u8>,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    pub(crate) fn generate() -> anyhow::Result<Certified> {
        // The random part keeps the authorities of two clusters apart in one trust store.
        let mut params = params(&format!("Highwater CA {:.8}", secret::generate()?), Vec::new(), AUTHORITY_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate()?;
        Ok(Certified { certificate: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
    }

    pub(crate) fn load(Certified { certificate, key }: Certified) -> anyhow::Result<Authority> {
        let key = KeyPair::from_pem(&key).context("ca.key holds no private key")?;
        let (_, pem) = x509_parser::pem::parse_x509_pem(certificate.as_bytes()).ok().context("ca.pem is not PEM")?;
        let parsed = pem.parse_x509().ok().context("ca.pem holds no certificate")?;
        let public_key: &[u8] = &parsed.public_key().subject_public_key.data;
        ensure!(public_key == key.public_key_raw(), "ca.key is not the key of the first certificate in ca.pem");
        let issuer = Issuer::from_ca_cert_der(&pem.contents.as_slice().into(), key)?;
        Ok(Authority { issuer, der: pem.contents.clone(), certificate })
    }

    pub(crate) fn node(&self, id: i32, hosts: &[String], days: u16) -> anyhow::Result<Certified> {
        let names = [hosts, &[format!("node-{id}.{NODE_DOMAIN}")]].concat();
        self.sign(params(&format!("node-{id}"), names, days)?, vec![ServerAuth, ClientAuth])
    }

    /// Issues a certificate that can pass neither as a server nor as a node, whichever name it has.
    pub(crate) fn client(&self, name: &str, days: u16) -> anyhow::Result<Certified> {
        self.sign(params(name, Vec::new(), days)?, vec![ClientAuth])
    }

    /// Reads the first certificate of a PEM text, and checks that this CA has issued it.
    pub(crate) fn recognize(&self, text: &str) -> anyhow::Result<Issued> {
        let der = CertificateDer::from_pem_slice(text.as_bytes()).ok().context("the file holds no certificate")?;
        let (certificate, ca) = (parse(&der)?, parse(&self.der)?);
        ensure!(certificate.verify_signature(Some(ca.public_key())).is_ok(), "the CA of this folder has not signed it");
        ensure!(!certificate.is_ca(), "it is the CA's own certificate");
        let name = certificate.subject().iter_common_name().find_map(|name| name.as_str().ok()).unwrap_or_default();
        let is_node = certificate.subject_alternative_name().is_ok_and(|names| names.is_some());
        Ok(Issued { name: name.into(), is_node, serial: certificate.serial.to_bytes_be() })
    }

    /// Returns the PEM text `lists` with these certificates on this CA's list. Lists of other CAs stay as they are.
    pub(crate) fn revoke(&self, lists: &str, certificates: &[Issued]) -> anyhow::Result<String> {
        let (now, ca) = (OffsetDateTime::from_unix_timestamp(clock::wall_ms() / 1_000)?, parse(&self.der)?);
        let mut revoked: BTreeMap<_, _> = certificates.iter().map(|one| (one.serial.clone(), now)).collect();
        let mut others = String::new();
        for section in lists.split_inclusive("-----END X509 CRL-----").map(str::trim).filter(|text| !text.is_empty()) {
            let damaged = "it holds something other than revocation lists";
            let der = CertificateRevocationListDer::from_pem_slice(section.as_bytes()).ok().context(damaged)?;
            let (_, list) = x509_parser::parse_x509_crl(&der).ok().context(damaged)?;
            if list.verify_signature(ca.public_key()).is_ok() {
                let entries = list.iter_revoked_certificates();
                revoked.extend(entries.map(|one| (one.serial().to_bytes_be(), one.revocation_date.to_datetime())));
            } else {
                others.extend([section, "\n"]);
            }
        }
        let entry = |(serial, revocation_time): (Vec<u8>, OffsetDateTime)| RevokedCertParams {
            serial_number: SerialNumber::from(serial),
            revocation_time,
            reason_code: None,
            invalidity_date: None,
        };
        let key_id = ca.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(KeyIdMethod::PreSpecified(id.0.to_vec())),
            _ => None,
        });
        let list = CertificateRevocationListParams {
            this_update: now - Duration::HOUR,
            next_update: now + Duration::days(AUTHORITY_DAYS.into()),
            // The list only grows, so its length tells the newer of two.
            crl_number: SerialNumber::from(revoked.len() as u64 + 1),
            issuing_distribution_point: None,
            revoked_certs: revoked.into_iter().map(entry).collect(),
            key_identifier_method: key_id.unwrap_or(KeyIdMethod::Sha256),
        };
        Ok(others + &list.signed_by(&self.issuer)?.pem()?)
    }

    fn sign(&self, mut params: CertificateParams, usages: Vec<ExtendedKeyUsagePurpose>) -> anyhow::Result<Certified> {
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages;
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        Ok(Certified { certificate: params.signed_by(&key, &self.issuer)?.pem(), key: key.serialize_pem() })
    }
}

fn parse(der: &[u8]) -> anyhow::Result<X509Certificate<'_>> {
    Ok(x509_parser::parse_x509_certificate(der).ok().context("the certificate is malformed")?.1)
}

fn params(name: &str, hosts: Vec<String>, days: u16) -> anyhow::Result<CertificateParams> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, name);
    let now = OffsetDateTime::from_unix_timestamp(clock::wall_ms() / 1_000)?;
    // The clocks of other machines may be behind.
    params.not_before = now - Duration::HOUR;
    params.not_after = now + Duration::days(days.into());
    Ok(params)
}
