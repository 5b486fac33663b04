//! [`config`]: how one server connects to another.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    SupportedProtocolVersion,
};

use crate::server::{certificates, fault, key, roots};
use crate::version_1::{Version1, identity, readable};

/// The configuration of a client that takes any server which one of the authorities has signed,
/// whatever its name. Redis does so, because Sentinel names servers by addresses that their
/// certificates lack. `own` is the client's chain of certificates and its key. All are in PEM.
///
/// # Errors
/// What is wrong with which part, in words.
pub fn config(
    authorities: &[u8],
    own: Option<(&[u8], &[u8])>,
    versions: &[&'static SupportedProtocolVersion],
) -> Result<ClientConfig, String> {
    let provider = Arc::new(crate::provider());
    let verifier = AnyName {
        roots: roots(authorities, "the authority of servers")?,
        algorithms: provider.signature_verification_algorithms,
    };
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(versions)
        .map_err(fault("the versions"))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some((certificate_pem, key_pem)) = own else { return Ok(builder.with_no_client_auth()) };
    let chain = certificates(certificate_pem).map_err(fault("the certificate"))?;
    let own = identity(chain, key(key_pem)?, &provider);
    Ok(builder.with_client_cert_resolver(own.map_err(fault("the certificate and its key"))?))
}

#[derive(Debug)]
struct AnyName {
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let roots = &self.roots;
        let verify = |own: &CertificateDer<'_>, all: &[&dyn SignatureVerificationAlgorithm]| {
            let parsed = ParsedCertificate::try_from(own)?;
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, all)
        };
        match Version1::parse(certificate) {
            Some(old) => old.verify(self.algorithms.all, verify)?,
            None => verify(certificate, self.algorithms.all)?,
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, &readable(certificate), signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, &readable(certificate), signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
