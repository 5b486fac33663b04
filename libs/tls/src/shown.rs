//! [`ShownCertificate`]: what a client has shown in its handshake, kept for checks after it.

use std::sync::Arc;

use der::asn1::AnyRef;
use der::{Decode, Reader, SliceReader, Tag, Tagged};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use webpki::EndEntityCert;

use crate::server::{ClientCertificates, certificates, verifier};

/// The object identifier 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];

/// The authorities that sign the certificates of clients.
#[derive(Debug)]
pub struct Authorities(Arc<dyn ClientCertVerifier>);

impl Authorities {
    /// Reads at least one certificate.
    ///
    /// # Errors
    /// What is wrong with the text, in words.
    pub fn from_pem(pem: &[u8]) -> Result<Self, String> {
        let provider = Arc::new(crate::provider());
        verifier(ClientCertificates::Required(pem), false, &provider).map(Self)
    }

    /// Whether the handshake would have passed with these authorities.
    pub fn accept(&self, shown: &ShownCertificate) -> bool {
        self.0.verify_client_cert(&shown.own, &shown.intermediates, shown.time).is_ok()
    }
}

/// The chain of a client whose handshake has passed.
#[derive(Debug)]
pub struct ShownCertificate {
    own: CertificateDer<'static>,
    intermediates: Vec<CertificateDer<'static>>,
    time: UnixTime,
}

impl ShownCertificate {
    /// Takes the chain of a handshake that has just ended. `None` if it is empty.
    pub fn new(chain: &[CertificateDer<'static>]) -> Option<Self> {
        let (own, intermediates) = chain.split_first()?;
        Some(Self {
            own: own.clone(),
            intermediates: intermediates.to_vec(),
            time: UnixTime::now(),
        })
    }

    /// A chain as if it were shown now. `None` if the text has none.
    pub fn from_pem(pem: &[u8]) -> Option<Self> {
        Self::new(&certificates(pem).ok()?)
    }

    /// Whether the subjectAltName covers a name or an IP address.
    pub fn names_host(&self, host: &str) -> bool {
        let parsed = EndEntityCert::try_from(&self.own).ok().zip(ServerName::try_from(host).ok());
        parsed.is_some_and(|(own, name)| own.verify_is_valid_for_subject_name(&name).is_ok())
    }

    /// The subject's CN. `None` if it has several, because programs disagree on which one counts.
    pub fn common_name(&self) -> Option<String> {
        let certificate = EndEntityCert::try_from(&self.own).ok()?;
        let mut names = Vec::new();
        for part in elements(certificate.subject())? {
            for attribute in elements(part.value())? {
                let [kind, value] = elements(attribute.value())?.try_into().ok()?;
                if kind.value() == COMMON_NAME {
                    names.push(value);
                }
            }
        }
        let [name] = names.try_into().ok()?;
        let is_text = matches!(name.tag(), Tag::Utf8String | Tag::PrintableString | Tag::Ia5String);
        String::from_utf8(name.value().to_vec()).ok().filter(|_| is_text)
    }
}

/// The elements in the content of a sequence or a set.
fn elements(content: &[u8]) -> Option<Vec<AnyRef<'_>>> {
    let mut reader = SliceReader::new(content).ok()?;
    let mut elements = Vec::new();
    while !reader.is_finished() {
        elements.push(AnyRef::decode(&mut reader).ok()?);
    }
    Some(elements)
}
