//! Versions and ciphers of TLS, by the names that a redis.conf has for OpenSSL.

use rustls::crypto::ring::cipher_suite::*;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

type Table = [(&'static str, SupportedCipherSuite)];

static OF_VERSION_13: [(&str, SupportedCipherSuite); 3] = [
    ("TLS_AES_256_GCM_SHA384", TLS13_AES_256_GCM_SHA384),
    ("TLS_CHACHA20_POLY1305_SHA256", TLS13_CHACHA20_POLY1305_SHA256),
    ("TLS_AES_128_GCM_SHA256", TLS13_AES_128_GCM_SHA256),
];

static OF_VERSION_12: [(&str, SupportedCipherSuite); 6] = [
    ("ECDHE-ECDSA-AES256-GCM-SHA384", TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384),
    ("ECDHE-RSA-AES256-GCM-SHA384", TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    ("ECDHE-ECDSA-CHACHA20-POLY1305", TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
    ("ECDHE-RSA-CHACHA20-POLY1305", TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
    ("ECDHE-ECDSA-AES128-GCM-SHA256", TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256),
    ("ECDHE-RSA-AES128-GCM-SHA256", TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
];

/// The groups of OpenSSL that have every cipher of rustls.
const WHOLE_GROUPS: [&str; 6] = ["DEFAULT", "ALL", "HIGH", "ECDHE", "EECDH", "TLSv1.2"];

pub(super) fn versions(names: &str) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    let version = |name: &str| match name.to_ascii_lowercase().as_str() {
        "tlsv1.2" => Ok(&TLS12),
        "tlsv1.3" => Ok(&TLS13),
        _ => Err(format!("tls-protocols '{name}': there are only TLSv1.2 and TLSv1.3")),
    };
    let names = if names.trim().is_empty() { "TLSv1.2 TLSv1.3" } else { names };
    names.split_whitespace().map(version).collect()
}

pub(super) fn of_version_13(list: &str) -> Result<Vec<SupportedCipherSuite>, String> {
    select("tls-ciphersuites", &OF_VERSION_13, list)
}

pub(super) fn of_version_12(list: &str) -> Result<Vec<SupportedCipherSuite>, String> {
    select("tls-ciphers", &OF_VERSION_12, list)
}

/// Reads a list of names and groups, each of which may be taken away by `!` or `-`. As in OpenSSL,
/// a word that selects no cipher is passed over.
fn select(parameter: &str, table: &Table, list: &str) -> Result<Vec<SupportedCipherSuite>, String> {
    let list = if list.trim().is_empty() { "ALL" } else { list };
    let mut chosen = Vec::new();
    let mut banned = Vec::new();
    for word in list.split([':', ',', ' ']) {
        let selector = word.trim_start_matches(['!', '-']);
        let selected = table.iter().filter(|(name, _)| selects(selector, name));
        for (_, suite) in selected {
            if word.starts_with('!') {
                banned.push(*suite);
            } else if word.starts_with('-') {
                chosen.retain(|known| known != suite);
            } else if !chosen.contains(suite) {
                chosen.push(*suite);
            }
        }
    }
    chosen.retain(|suite| !banned.contains(suite));
    if chosen.is_empty() {
        let names: Vec<&str> = table.iter().map(|(name, _)| *name).collect();
        return Err(format!("{parameter} '{list}': it selects none of {}", names.join(":")));
    }
    Ok(chosen)
}

/// Whether a cipher has this name, or is in all groups of a selector such as `ECDHE+AESGCM`.
fn selects(selector: &str, name: &str) -> bool {
    let is_in = |group: &str| match group {
        "AES" | "AESGCM" => name.contains("-GCM-"),
        "AES128" | "AES256" | "CHACHA20" => name.contains(group),
        "aRSA" => name.contains("-RSA-"),
        "ECDSA" | "aECDSA" => name.contains("-ECDSA-"),
        _ => WHOLE_GROUPS.contains(&group),
    };
    selector == name || selector.split('+').all(is_in)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_for_openssl_select_what_they_do_there() {
        let count = |list| of_version_12(list).map_or(0, |suites| suites.len());
        assert_eq!(["", "DEFAULT:!MEDIUM", "HIGH:!aNULL:!MD5"].map(count), [6; 3]);
        assert_eq!(["ECDHE+AESGCM", "!AES128:ALL", "ALL:-aRSA:CHACHA20"].map(count), [4; 3]);
        assert_eq!(count("DHE-RSA-AES128-SHA:ECDHE-RSA-AES128-GCM-SHA256"), 1);
        assert!(of_version_12("RC4").unwrap_err().contains("selects none of ECDHE-"));
        assert_eq!(of_version_13("TLS_AES_128_GCM_SHA256").unwrap(), [TLS13_AES_128_GCM_SHA256]);
    }
}
