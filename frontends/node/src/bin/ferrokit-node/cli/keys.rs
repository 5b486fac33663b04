//! The commands that read and write keys.

use std::io::{self, Read, Write};
use std::num::NonZeroUsize;
use std::ops::Bound;
use std::path::Path;

use clap::Args;
use ferrokit_client::{Client, KeyRange, Namespace, RangeOptions};
use ferrokit_proto::VALUE_BYTES_MAX;

use super::connection::Connection;
use super::escape::{Binary, binary, write_line};
use crate::{Outcome, about};

#[derive(Args)]
struct Scope {
    /// Uses the namespace /system instead of /user
    #[arg(long)]
    system: bool,
}

impl Scope {
    async fn open(&self, node: &Connection) -> Outcome<Client> {
        let namespace = if self.system { Namespace::System } else { Namespace::User };
        Ok(node.open().await?.namespace(namespace))
    }
}

#[derive(Args)]
pub(super) struct Key {
    /// The key
    #[arg(value_name = "KEY", value_parser = binary())]
    name: Binary,
    #[command(flatten)]
    scope: Scope,
}

impl Key {
    pub(super) async fn clear(&self, node: &Connection) -> Outcome {
        Ok(self.scope.open(node).await?.clear(&self.name.0).await?)
    }

    pub(super) async fn split(&self, node: &Connection) -> Outcome {
        Ok(self.scope.open(node).await?.split_at(&self.name.0).await?)
    }

    pub(super) async fn merge(&self, node: &Connection) -> Outcome {
        Ok(self.scope.open(node).await?.merge_at(&self.name.0).await?)
    }
}

#[derive(Args)]
pub(super) struct Get {
    #[command(flatten)]
    key: Key,
    /// Prints the bytes as they are, without a line feed
    #[arg(long)]
    raw: bool,
}

impl Get {
    /// Returns whether the key exists.
    pub(super) async fn run(&self, node: &Connection, output: &mut dyn Write) -> Outcome<bool> {
        match self.key.scope.open(node).await?.get(&self.key.name.0).await? {
            Some(value) if self.raw => output.write_all(&value)?,
            Some(value) => write_line(output, &[&value[..]])?,
            None => return Ok(false),
        }
        Ok(true)
    }
}

#[derive(Args)]
pub(super) struct Set {
    #[command(flatten)]
    key: Key,
    /// The value
    #[arg(value_parser = binary(), allow_negative_numbers = true)]
    #[arg(required_unless_present = "stdin")]
    value: Option<Binary>,
    /// Takes the bytes of standard input as the value, as they are
    #[arg(long, conflicts_with = "value")]
    stdin: bool,
}

impl Set {
    pub(super) async fn run(&self, node: &Connection) -> Outcome {
        let mut value = self.value.clone().map(|value| value.0).unwrap_or_default();
        if self.stdin {
            let mut input = io::stdin().take(VALUE_BYTES_MAX as u64 + 1);
            input.read_to_end(&mut value).map_err(about(Path::new("standard input")))?;
        }
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!("the value is longer than {VALUE_BYTES_MAX} bytes").into());
        }
        Ok(self.key.scope.open(node).await?.set(&self.key.name.0, value).await?)
    }
}

#[derive(Args)]
pub(super) struct Range {
    /// The first key
    #[arg(value_parser = binary())]
    begin: Option<Binary>,
    /// The first key after the range
    #[arg(value_parser = binary())]
    end: Option<Binary>,
    /// Prints the keys that begin with this
    #[arg(long, value_parser = binary(), conflicts_with = "begin")]
    prefix: Option<Binary>,
    /// Begins with the greatest key
    #[arg(long)]
    reverse: bool,
    /// The most keys to print
    #[arg(long, value_name = "NUMBER")]
    limit: Option<NonZeroUsize>,
    #[command(flatten)]
    scope: Scope,
}

impl Range {
    pub(super) async fn run(&self, node: &Connection, output: &mut dyn Write) -> Outcome {
        let range = match &self.prefix {
            Some(prefix) => KeyRange::prefix(&prefix.0),
            None => KeyRange {
                start: self.begin.clone().map_or(Bound::Unbounded, |key| Bound::Included(key.0)),
                end: self.end.clone().map_or(Bound::Unbounded, |key| Bound::Excluded(key.0)),
            },
        };
        let mut options = RangeOptions::default();
        if self.reverse {
            options = options.reverse();
        }
        options.limit = self.limit.map(NonZeroUsize::get);
        let client = self.scope.open(node).await?;
        let mut entries = client.range(range, options);
        while let Some((key, value)) = entries.next().await.transpose()? {
            write_line(output, &[&key[..], &value[..]])?;
        }
        Ok(())
    }
}

#[derive(Args)]
pub(super) struct Watch {
    #[command(flatten)]
    key: Key,
    /// Ends after so many lines
    #[arg(long, value_name = "NUMBER")]
    limit: Option<NonZeroUsize>,
}

impl Watch {
    pub(super) async fn run(&self, node: &Connection, output: &mut dyn Write) -> Outcome {
        let client = self.key.scope.open(node).await?;
        let mut watch = client.watch(&self.key.name.0).await?;
        let mut lines = 0;
        while self.limit.is_none_or(|limit| lines < limit.get()) {
            match watch.next().await? {
                Some(value) => write_line(output, &[&b"set"[..], &value[..]])?,
                None => writeln!(output, "clear")?,
            }
            output.flush()?;
            lines += 1;
        }
        Ok(())
    }
}
