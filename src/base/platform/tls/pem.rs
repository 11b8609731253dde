//! Reads certificates and keys from PEM files. Text around the sections, such as bag attributes, is ignored.

use super::error::{FileProblem, TlsError};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use std::io::Read;
use std::path::{Path, PathBuf};

/// A bundle of all public CAs has about 200 KiB.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The content of a file at one moment. It has no `Debug`, because it may hold a key.
#[derive(Clone, PartialEq, Eq)]
pub struct PemFile {
    pub(crate) path: PathBuf,
    text: String,
}

#[allow(clippy::disallowed_methods, reason = "only this room may call it")]
pub(super) fn read_bytes(path: &Path) -> Result<Vec<u8>, TlsError> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| FileProblem::Unreadable(error).at(path))? as u64 > FILE_BYTES_MAX {
        return Err(FileProblem::TooLarge.at(path));
    }
    Ok(bytes)
}

impl PemFile {
    pub fn read(path: &Path) -> Result<PemFile, TlsError> {
        PemFile::of(path, &read_bytes(path)?)
    }

    pub(super) fn of(path: &Path, bytes: &[u8]) -> Result<PemFile, TlsError> {
        // Files that were joined may have a byte order mark in the middle, or no line break between them.
        let text = String::from_utf8_lossy(bytes).replace('\u{feff}', "").replace("-----BEGIN ", "\n-----BEGIN ");
        if let Some(problem) = binary_format(bytes).filter(|_| !text.contains("-----BEGIN ")) {
            return Err(problem.at(path));
        }
        let lines: Vec<&str> = text.lines().map(str::trim).collect();
        Ok(PemFile { path: path.to_path_buf(), text: lines.join("\n") + "\n" })
    }

    /// Returns the certificates in the order of the file: at least one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        self.sections(FileProblem::NoCertificate)
    }

    /// Returns the revocation lists: at least one, so that a file that is being copied revokes no less than before.
    pub(crate) fn revocation_lists(&self) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
        self.sections(FileProblem::NoRevocationList)
    }

    fn sections<T: PemObject>(&self, if_none: FileProblem) -> Result<Vec<T>, TlsError> {
        match T::pem_slice_iter(self.text.as_bytes()).collect::<Result<Vec<_>, _>>() {
            Ok(found) if found.is_empty() => Err(if_none.at(&self.path)),
            Ok(found) => Ok(found),
            Err(_) => Err(FileProblem::Damaged.at(&self.path)),
        }
    }

    /// Returns the first key, in PKCS#1, PKCS#8 or SEC1 format.
    pub(crate) fn key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        if ["BEGIN ENCRYPTED", "Proc-Type: 4,ENCRYPTED"].iter().any(|mark| self.text.contains(mark)) {
            return Err(FileProblem::EncryptedKey.at(&self.path));
        }
        // The library's message is left out, because it may quote a line of the key.
        PrivateKeyDer::from_pem_slice(self.text.as_bytes()).map_err(|error| match error {
            pem::Error::NoItemsFound => FileProblem::NoKey.at(&self.path),
            _ => FileProblem::Damaged.at(&self.path),
        })
    }
}

pub(super) fn binary_format(bytes: &[u8]) -> Option<FileProblem> {
    match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => Some(FileProblem::JavaKeystore),
        // An ASN.1 sequence. That of PKCS#12 begins with the version 3.
        [0x30, length, rest @ ..] => match rest.get(usize::from(length.saturating_sub(0x80))..) {
            Some([2, 1, 3, ..]) => Some(FileProblem::Pkcs12),
            _ => Some(FileProblem::Der),
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn section(label: &str) -> String {
        format!("-----BEGIN {label}-----\nAQID\n-----END {label}-----")
    }

    #[test]
    fn files_are_read_as_editors_and_tools_leave_them() {
        for label in ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY"] {
            let (certificate, key) = (section("CERTIFICATE"), section(label));
            for text in [
                format!("{certificate}{key}"),
                format!("\u{feff}{key}\n\u{feff}{certificate}\n").replace('\n', "\r\n"),
                format!("Bag Attributes\n  localKeyID: 01\n{certificate}\nKey Attributes: <No Attributes>\n{key}"),
                format!("{}\n{key}\n{certificate}", section("EC PARAMETERS")).replace('\n', " \n    "),
            ] {
                let file = PemFile::of(Path::new("a"), text.as_bytes()).unwrap();
                assert_eq!(file.certificates().unwrap(), [CertificateDer::from(vec![1, 2, 3])], "{text}");
                assert_eq!(file.key().unwrap().secret_der(), [1, 2, 3], "{text}");
            }
        }
    }

    #[test]
    fn other_formats_are_refused_with_a_remedy() {
        let old_style = section("RSA PRIVATE KEY").replace("AQID", "Proc-Type: 4,ENCRYPTED\n\nAQID");
        for (bytes, advice) in [
            (section("ENCRYPTED PRIVATE KEY").as_bytes(), "openssl pkey -in FILE"),
            (old_style.as_bytes(), "openssl pkey -in FILE"),
            (&[0xfe, 0xed, 0xfe, 0xed, 0], "keytool"),
            (&[0x30, 0x82, 9, 9, 2, 1, 3], "PKCS#12"),
            (&[0x30, 0xff], "DER"),
            (&section("PRIVATE KEY").as_bytes()[..31], "cut off"),
            (&[], "no private key"),
        ] {
            let message = PemFile::of(Path::new("a"), bytes).and_then(|file| file.key()).unwrap_err().to_string();
            assert!(message.contains(advice), "{message}");
        }
    }
}
