//! Reads Java's key stores and trust stores: PKCS#12, JKS, and PEM with an encrypted key.
//!
//! The content of a file tells its format, as in Java. The result is a [`PemFile`] that exists only in memory.

use super::error::{FileProblem, TlsError};
use super::pem::{self, PemFile};
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use p12_keystore::error::Error as Pkcs12Error;
use p12_keystore::{CertificateBag, Pkcs12Archive};
use std::path::{Path, PathBuf};

const JKS_MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

/// The bytes of a store at one moment. Reading them is cheap, and decrypting them is not. It has no `Debug`, because it
/// may hold a key.
#[derive(Clone, PartialEq, Eq)]
pub struct StoreFile {
    /// The file, or the name of the setting that holds the text.
    pub path: PathBuf,
    pub bytes: Vec<u8>,
}

pub fn read_identity(path: &Path, password: Option<&str>, key_password: Option<&str>) -> Result<PemFile, TlsError> {
    StoreFile::read(path)?.identity(password, key_password)
}

pub fn read_trusted(path: &Path, password: Option<&str>) -> Result<PemFile, TlsError> {
    StoreFile::read(path)?.trusted(password)
}

impl StoreFile {
    pub fn read(path: &Path) -> Result<StoreFile, TlsError> {
        Ok(StoreFile { path: path.to_path_buf(), bytes: pem::read_bytes(path)? })
    }

    /// Returns the first key of a key store, with its chain of certificates. `key_password` defaults to `password`.
    pub fn identity(&self, password: Option<&str>, key_password: Option<&str>) -> Result<PemFile, TlsError> {
        let StoreFile { path, bytes } = self;
        let text = match pem::binary_format(bytes) {
            Some(FileProblem::JavaKeystore) => jks_identity(bytes, password, key_password.or(password)),
            Some(FileProblem::Pkcs12) => pkcs12(bytes, password).and_then(|archive| pkcs12_identity(&archive)),
            _ => return from_pem(path, bytes, key_password.or(password)),
        };
        PemFile::of(path, text.map_err(|problem| problem.at(path))?.as_bytes())
    }

    /// Returns the certificates that Java trusts in a trust store. These include the first certificate of each key.
    pub fn trusted(&self, password: Option<&str>) -> Result<PemFile, TlsError> {
        let StoreFile { path, bytes } = self;
        let text = match pem::binary_format(bytes) {
            Some(FileProblem::JavaKeystore) => jks_trusted(bytes, password),
            Some(FileProblem::Pkcs12) => pkcs12(bytes, password).map(|archive| pkcs12_trusted(&archive)),
            _ => return from_pem(path, bytes, None),
        };
        PemFile::of(path, text.map_err(|problem| problem.at(path))?.as_bytes())
    }
}

/// Reads PEM text, such as the value of `ssl.keystore.key`, and decrypts its key. Errors call the text `name`.
pub fn from_pem(name: &Path, bytes: &[u8], key_password: Option<&str>) -> Result<PemFile, TlsError> {
    // Continuation lines of a properties file leave a whole section on one line.
    let text = String::from_utf8_lossy(bytes);
    if !text.contains("-----BEGIN ") {
        return PemFile::of(name, bytes);
    }
    let mut text = text.replace("-----END ", "\n-----END ");
    for label in ["CERTIFICATE-----", "KEY-----"] {
        text = text.replace(label, &format!("{label}\n"));
    }
    let encrypted = text.split_once("-----BEGIN ENCRYPTED PRIVATE KEY-----").and_then(|(before, rest)| {
        rest.split_once("-----END ENCRYPTED PRIVATE KEY-----").map(|(body, after)| (before, body, after))
    });
    let (Some((before, body, after)), Some(password)) = (encrypted, key_password) else {
        return PemFile::of(name, text.as_bytes());
    };
    let key = decrypt_key(body, password).map_err(|problem| problem.at(name))?;
    PemFile::of(name, format!("{before}{key}{after}").as_bytes())
}

fn pkcs12(bytes: &[u8], password: Option<&str>) -> Result<Pkcs12Archive, FileProblem> {
    Pkcs12Archive::from_pkcs12(bytes, password.unwrap_or_default()).map_err(|error| match error {
        Pkcs12Error::MacError(_) | Pkcs12Error::UnpadError | Pkcs12Error::Pkcs5Error(_) => FileProblem::StorePassword,
        other => FileProblem::Store(other.to_string()),
    })
}

fn pkcs12_identity(archive: &Pkcs12Archive) -> Result<String, FileProblem> {
    let key = archive.keys.first().ok_or(FileProblem::NoKeyInStore)?;
    let id = key.local_key_id.as_ref().map(|id| id.0.as_slice());
    // The certificates of other keys, and those that are only trusted, are no part of the chain.
    let in_chain = |bag: &&CertificateBag| bag.local_key_id.as_deref().map_or(!bag.trusted, |own| Some(own) == id);
    let chain: String = archive.certs.iter().filter(in_chain).map(|bag| certificate(bag.cert.as_der())).collect();
    Ok(section("PRIVATE KEY", key.key.as_der()) + &chain)
}

fn pkcs12_trusted(archive: &Pkcs12Archive) -> String {
    // OpenSSL does not mark certificates as trusted.
    let is_trusted = |bag: &&CertificateBag| bag.trusted || bag.local_key_id.is_some() || archive.keys.is_empty();
    archive.certs.iter().filter(is_trusted).map(|bag| certificate(bag.cert.as_der())).collect()
}

/// Decrypts a PKCS#8 key. It goes into a PKCS#12 store as the only bag, because that library has all of Java's ciphers.
fn decrypt_key(base64: &str, password: &str) -> Result<String, FileProblem> {
    const DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    const SHROUDED_KEY_BAG: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    let der = |tag: u8, content: &[u8]| {
        let length: Vec<u8> = content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
        let head = if content.len() < 0x80 {
            vec![content.len() as u8]
        } else {
            [&[0x80 | length.len() as u8], &length[..]].concat()
        };
        [&[tag], &head[..], content].concat()
    };
    let typed = |oid: &[u8], content: &[u8]| der(0x30, &[oid, &der(0xa0, content)[..]].concat());
    let list_of = |item: &[u8]| typed(DATA, &der(0x04, &der(0x30, item)));
    let key = STANDARD.decode(base64.split_whitespace().collect::<String>()).map_err(|_| FileProblem::Damaged)?;
    let store = der(0x30, &[&[2, 1, 3], &list_of(&list_of(&typed(SHROUDED_KEY_BAG, &key)))[..]].concat());
    match Pkcs12Archive::from_pkcs12(&store, password) {
        Err(Pkcs12Error::UnsupportedEncryptionScheme) => Err(FileProblem::EncryptedKey),
        decrypted => decrypted.ok().and_then(|archive| pkcs12_identity(&archive).ok()).ok_or(FileProblem::KeyPassword),
    }
}

/// Checks the store's digest first, because the library believes the lengths in a damaged file.
fn jks(bytes: &[u8], password: &str) -> Result<jks::KeyStore, FileProblem> {
    if !bytes.starts_with(&JKS_MAGIC) {
        return Err(FileProblem::Store("it has the format JCEKS".into()));
    }
    let (content, stored) = bytes.split_at(bytes.len().saturating_sub(SHA1_OUTPUT_LEN));
    let utf16: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    if digest(&SHA1_FOR_LEGACY_USE_ONLY, &[&utf16[..], b"Mighty Aphrodite", content].concat()).as_ref() != stored {
        return Err(FileProblem::StorePassword);
    }
    let options = jks::KeyStoreOptions { ordered_aliases: true, case_exact_aliases: true, ..Default::default() };
    let mut store = jks::KeyStore::with_options(options);
    store.load(bytes, &latin1(password)).map_err(|error| FileProblem::Store(error.to_string()))?;
    Ok(store)
}

fn jks_identity(bytes: &[u8], password: Option<&str>, key_password: Option<&str>) -> Result<String, FileProblem> {
    let store = jks(bytes, password.ok_or(FileProblem::StorePassword)?)?;
    let alias = store.aliases().into_iter().find(|alias| store.is_private_key_entry(alias));
    let entry = store
        .get_private_key_entry(&alias.ok_or(FileProblem::NoKeyInStore)?, &latin1(key_password.unwrap_or_default()));
    let entry = entry.map_err(|_| FileProblem::KeyPassword)?;
    let chain: String = entry.certificate_chain.iter().map(|one| certificate(&one.content)).collect();
    Ok(section("PRIVATE KEY", &entry.private_key) + &chain)
}

fn jks_trusted(bytes: &[u8], password: Option<&str>) -> Result<String, FileProblem> {
    let Some(password) = password else { return jks_unchecked(bytes).ok_or(FileProblem::StorePassword) };
    let store = jks(bytes, password)?;
    let first_of = |alias: &String| match store.get_trusted_certificate_entry(alias) {
        Ok(entry) => Some(entry.certificate),
        Err(_) => store.get_private_key_entry_certificate_chain(alias).ok()?.into_iter().next(),
    };
    Ok(store.aliases().iter().filter_map(first_of).map(|one| certificate(&one.content)).collect())
}

/// Reads a store that holds only certificates. Java needs no password for that, and then skips the digest.
fn jks_unchecked(bytes: &[u8]) -> Option<String> {
    const TRUSTED_CERTIFICATE: u32 = 2;
    let mut rest = bytes.strip_prefix(&JKS_MAGIC)?;
    let mut decoder = jks::decoder::Decoder::new(&mut rest);
    let (version, count) = (decoder.read_u32().ok()?, decoder.read_u32().ok()?);
    let entry = |_| {
        decoder.read_u32().ok().filter(|tag| *tag == TRUSTED_CERTIFICATE)?;
        let (_alias, _created_ms) = (decoder.read_string().ok()?, decoder.read_u64().ok()?);
        Some(certificate(&decoder.read_certificate(version).ok()?.content))
    };
    (0..count).map(entry).collect()
}

/// The library takes each byte of a password as one of Java's characters.
fn latin1(password: &str) -> Vec<u8> {
    password.chars().map(|c| u8::try_from(c).unwrap_or(b'?')).collect()
}

fn certificate(der: &[u8]) -> String {
    section("CERTIFICATE", der)
}

fn section(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|chunk| STANDARD.encode(chunk) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_may_stand_on_one_line() {
        let text = b"-----BEGIN CERTIFICATE----- AQ ID -----END CERTIFICATE----- -----BEGIN PRIVATE KEY-----AQID-----END PRIVATE KEY-----";
        let file = from_pem(Path::new("a"), text, Some("unused")).unwrap();
        assert_eq!(file.certificates().unwrap()[0].as_ref(), [1, 2, 3]);
        assert_eq!(file.key().unwrap().secret_der(), [1, 2, 3]);
    }

    #[test]
    fn a_damaged_store_is_an_error() {
        let huge_chain = [&JKS_MAGIC[..], &[0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 1], &[0; 14], &[0xff; 24]].concat();
        for length in 0..=huge_chain.len() {
            assert!(jks_identity(&huge_chain[..length], Some("secret"), None).is_err());
            assert!(jks_trusted(&huge_chain[..length], None).is_err());
        }
        assert!(pkcs12(&[0x30, 0x82, 9, 9, 2, 1, 3], None).is_err());
        assert!(decrypt_key("AQID", "secret").is_err());
    }
}
