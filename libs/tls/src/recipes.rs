//! Recipes for the certificates that `openssl` makes by default, and that rustls refuses.

/// Each begins with a part of the message of rustls, which has no typed errors for these.
const RECIPES: [(&str, &str); 3] = [
    (
        "CaUsedAsEndEntity",
        "the certificate is marked as an authority: make it again, and give `openssl req` the \
         option `-addext basicConstraints=critical,CA:FALSE`",
    ),
    (
        "UnsupportedCertVersion",
        "the certificate has version 1: make it again, and give `openssl req` the option \
         `-addext basicConstraints=critical,CA:FALSE`, and `openssl x509 -req` the option \
         `-copy_extensions copy`",
    ),
    (
        "not valid for name",
        "only the certificate's subjectAltName counts, not its CN: give `openssl req` the option \
         `-addext subjectAltName=DNS:NAME,IP:ADDRESS`, or tell the client the name to expect",
    ),
];

/// What to change about a certificate, if the message of a TLS error names a usual mistake.
pub fn certificate_advice(message: &str) -> Option<&'static str> {
    RECIPES.iter().find(|(symptom, _)| message.contains(symptom)).map(|(_, recipe)| *recipe)
}

/// The message of an error, with a recipe if a certificate is its cause.
pub fn with_advice(error: &dyn std::fmt::Display) -> String {
    let message = error.to_string();
    match certificate_advice(&message) {
        Some(advice) => format!("{message} ({advice})"),
        None => message,
    }
}
