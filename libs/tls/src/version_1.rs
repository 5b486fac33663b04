//! Certificates of X.509 version 1, which `openssl x509 -req` makes up to OpenSSL 3.0.
//!
//! webpki parses only version 3. A certificate of version 1 says the same as one of version 3 without
//! extensions, so webpki gets a copy with the version field added, and makes all its usual checks.
//! The issuer's signature is checked against the original bytes.
//!
//! Only the first certificate of a chain is treated so. Version 1 cannot mark an authority, so such a
//! certificate is never an intermediate.

use std::sync::Arc;

use der::asn1::AnyRef;
use der::{Decode, Encode, Tag, Tagged};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, PrivateKeyDer,
    SignatureVerificationAlgorithm,
};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

/// `[0] EXPLICIT INTEGER 2`.
const VERSION_3_FIELD: &[u8] = &[0xA0, 0x03, 0x02, 0x01, 0x02];
/// Serial number, algorithm, issuer, validity, subject and key.
const FIELDS: usize = 6;

type Algorithms<'a> = &'a [&'a dyn SignatureVerificationAlgorithm];

pub(crate) struct Version1 {
    /// The copy of version 3.
    copy: CertificateDer<'static>,
    /// The part that the issuer has signed.
    body: Vec<u8>,
    body_of_copy: Vec<u8>,
}

impl Version1 {
    /// `None` for another version, and for bytes that are no certificate.
    pub(crate) fn parse(certificate: &[u8]) -> Option<Self> {
        let [body, algorithm, signature] = elements(certificate)?;
        let fields = body.value();
        let body = body.to_der().ok()?;
        let [first, ..] = elements::<FIELDS>(&body)?;
        if first.tag() != Tag::Integer {
            return None;
        }
        let fields = [VERSION_3_FIELD, fields].concat();
        let body_of_copy = AnyRef::new(Tag::Sequence, &fields).ok()?;
        let copy = Vec::from([body_of_copy, algorithm, signature]).to_der().ok()?.into();
        Some(Self { copy, body, body_of_copy: body_of_copy.to_der().ok()? })
    }

    /// Lets `verify` check the copy, with algorithms that know what was really signed.
    pub(crate) fn verify<T>(
        &self,
        algorithms: Algorithms<'_>,
        verify: impl FnOnce(&CertificateDer<'_>, Algorithms<'_>) -> T,
    ) -> T {
        let Self { copy, body, body_of_copy } = self;
        let adapted: Vec<_> = algorithms
            .iter()
            .map(|&algorithm| OnOriginal { algorithm, body, body_of_copy })
            .collect();
        let adapted: Vec<_> = adapted.iter().map(|it| it as _).collect();
        verify(copy, &adapted)
    }
}

/// The elements of a sequence that has exactly so many.
fn elements<const N: usize>(sequence: &[u8]) -> Option<[AnyRef<'_>; N]> {
    Vec::from_der(sequence).ok()?.try_into().ok()
}

/// The certificate in a form from which rustls can read the public key.
pub(crate) fn readable<'c>(certificate: &'c CertificateDer<'_>) -> CertificateDer<'c> {
    Version1::parse(certificate).map_or(certificate.as_ref().into(), |old| old.copy)
}

/// A chain of any version to show to peers. The key must be that of its first certificate.
pub(crate) fn identity(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, rustls::Error> {
    let first = Vec::from_iter(chain.first().map(|it| readable(it).into_owned()));
    let key = CertifiedKey::from_der(first, key, provider)?.key;
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}

#[derive(Debug)]
struct OnOriginal<'a> {
    algorithm: &'a dyn SignatureVerificationAlgorithm,
    body: &'a [u8],
    body_of_copy: &'a [u8],
}

impl SignatureVerificationAlgorithm for OnOriginal<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let signed = if message == self.body_of_copy { self.body } else { message };
        self.algorithm.verify_signature(public_key, signed, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
