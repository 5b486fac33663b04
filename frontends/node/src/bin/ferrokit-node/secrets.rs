//! [`Secret`]: the files that hold one secret of a node, and its place in the configuration.

use std::path::PathBuf;

use ferrokit_node::{Config, PeerTls, Tls};

use crate::{Outcome, sources, users_file};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Tokens,
    Users,
    /// The certificate, the key, and perhaps the authorities.
    Tls,
    ClusterTokens,
    /// The certificate, the key and the authorities.
    PeerTls,
}

/// The content of each file of a secret.
pub(crate) type Texts = Vec<Vec<u8>>;

/// Its files change together, as a certificate and its key do.
#[derive(Clone)]
pub(crate) struct Secret {
    kind: Kind,
    files: Vec<File>,
    /// What is in use.
    pub(crate) texts: Texts,
}

#[derive(Clone)]
struct File {
    option: &'static str,
    path: PathBuf,
    /// A pipe can be read only once.
    is_regular: bool,
}

impl Secret {
    /// Reads the files that the options name. `None` if they name none.
    pub(crate) fn open(
        kind: Kind,
        options: &[(&'static str, &Option<PathBuf>)],
    ) -> Outcome<Option<Self>> {
        let mut secret = Self { kind, files: Vec::new(), texts: Vec::new() };
        for &(option, path) in options {
            let Some(path) = path else { continue };
            secret.files.push(File { option, path: path.clone(), is_regular: path.is_file() });
            secret.texts.push(sources::read(option, path)?);
        }
        Ok((!secret.files.is_empty()).then_some(secret))
    }

    /// The options and their files.
    pub(crate) fn name(&self) -> String {
        let names = self.files.iter().map(|it| format!("--{} {}", it.option, it.path.display()));
        names.collect::<Vec<_>>().join(" ")
    }

    /// Follows each path anew, so it sees renamed files and swapped links.
    pub(crate) fn read_again(&self) -> Result<Texts, String> {
        let read = |(file, text): (&File, &Vec<u8>)| {
            if !file.is_regular {
                return Ok(text.clone());
            }
            sources::read(file.option, &file.path).map_err(|error| error.to_string())
        };
        self.files.iter().zip(&self.texts).map(read).collect()
    }

    /// Parses `texts` into the configuration.
    pub(crate) fn apply(&self, texts: &Texts, config: &mut Config) -> Result<(), String> {
        let mut texts = texts.iter().cloned();
        let first = texts.next().unwrap_or_default();
        let key_pem = texts.next().unwrap_or_default();
        let authorities = texts.next();
        match (self.kind, &mut config.cluster) {
            (Kind::Tokens, _) => config.tokens = self.tokens(&first)?,
            (Kind::Users, _) => config.users = users_file::parse(&first)?,
            (Kind::Tls, _) => {
                config.tls =
                    Some(Tls { certificate_pem: first, key_pem, client_ca_pem: authorities });
            }
            (Kind::ClusterTokens, Some(cluster)) => cluster.tokens = self.tokens(&first)?,
            (Kind::PeerTls, Some(cluster)) => {
                let ca_pem = authorities.unwrap_or_default();
                cluster.tls = Some(PeerTls { certificate_pem: first, key_pem, ca_pem });
            }
            (_, None) => return Err("the options of a cluster need --peer-listen".into()),
        }
        Ok(())
    }

    /// Unlike TOML and PEM, a list of tokens is still valid when it is cut off, as by a full device.
    /// Its last token would then be short enough to guess.
    fn tokens(&self, text: &[u8]) -> Result<Vec<String>, &'static str> {
        let tokens = sources::parse_tokens(text)?;
        let in_use = sources::parse_tokens(&self.texts.concat())?;
        let is_cut_off = tokens.last().is_some_and(|last| {
            let is_short = in_use.iter().all(|it| it.len() > last.len());
            let is_part = in_use.iter().any(|it| it.starts_with(last)) && !in_use.contains(last);
            text.ends_with(last.as_bytes()) && (is_short || is_part)
        });
        if is_cut_off {
            return Err("its last token seems cut off; if it is whole, end its line");
        }
        Ok(tokens)
    }
}
