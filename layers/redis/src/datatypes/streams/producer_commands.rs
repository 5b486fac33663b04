//! The methods of [`Db`] for the idempotent producers of a stream.

use ferrokit_protocol::refusal::{Refusal, Result};

use super::commands::{add_entry, check_addition};
use super::idempotence::{self, Message, Retention};
use super::references::References;
use super::{AddOptions, entries, shared, steps};
use crate::collection::Collection;
use crate::db::Db;
use crate::layout::stream_id::{NewId, StreamId};
use crate::layout::value::Type;

/// A retry in another region would not be recognized.
const UNMERGEABLE: &str = "idempotent producers";

impl Db<'_> {
    /// XADD with IDMP: like [`stream_add_with`](Self::stream_add_with), but if the stream remembers
    /// the message, it returns the id that this has got before.
    ///
    /// An entry whose id is given is always added: a primary has found that it is no duplicate.
    pub async fn stream_add_once(
        &mut self,
        key: &[u8],
        fields: &[(&[u8], &[u8])],
        (options, references): (AddOptions, References),
        message: Message<'_>,
    ) -> Result<Option<StreamId>> {
        check_addition(fields, options)?;
        let mut stream = self.write_collection(key, Type::Stream).await?;
        shared::check_local(&stream, UNMERGEABLE)?;
        if options.only_if_present && !stream.exists() {
            return Ok(None);
        }
        if options.id == NewId::default()
            && let Some(id) = message.find(&mut stream).await?
        {
            idempotence::count_duplicate(&mut stream)?;
            // No command sets this statistic.
            stream.describe_nothing();
            stream.without_waking().commit().await?;
            return Ok(Some(id));
        }
        let id = add_entry(&mut stream, fields, (options, references), Some(message)).await?;
        message.add(&mut stream, id).await?;
        stream.commit().await?;
        Ok(Some(id))
    }

    /// XIDMPRECORD: remembers an entry as a message. Fails unless the stream has the entry, and if
    /// it remembers another one as that message.
    pub async fn stream_record_message(
        &mut self,
        key: &[u8],
        message: Message<'_>,
        id: StreamId,
    ) -> Result<()> {
        let mut stream = self.existing_stream(key).await?;
        if entries::find(&mut stream, id).await?.is_none() {
            return Err(Refusal::text("ERR No such message in stream"));
        }
        match message.find(&mut stream).await? {
            Some(known) if known == id => return Ok(()),
            // A primary may have forgotten the other one sooner.
            Some(_) if !stream.store().is_applying() => {
                return Err(Refusal::text(
                    "ERR IID already exists for this producer with a different stream ID",
                ));
            }
            _ => {}
        }
        message.add(&mut stream, id).await?;
        stream.describe_with(|out| steps::record_message(out, message, id));
        stream.note_addition();
        stream.without_waking().commit().await
    }

    /// XCFGSET: `change` gets the retention of a stream, and returns the new one. If that differs,
    /// all messages are forgotten. Fails if the key is absent.
    pub async fn stream_set_retention(
        &mut self,
        key: &[u8],
        change: impl FnOnce(Retention) -> Result<Retention> + Send,
    ) -> Result<()> {
        let mut stream = self.existing_stream(key).await?;
        let old = Retention::of(&stream);
        let new = change(old)?;
        new.check()?;
        if new == old {
            return Ok(());
        }
        idempotence::forget_all(&mut stream).await?;
        new.save(&mut stream)?;
        stream.describe_with(|out| steps::set_retention(out, new));
        stream.without_waking().commit().await
    }

    async fn existing_stream<'c>(&'c mut self, key: &'c [u8]) -> Result<Box<Collection<'c>>> {
        let stream = self.write_collection(key, Type::Stream).await?;
        shared::check_local(&stream, UNMERGEABLE)?;
        if stream.exists() { Ok(stream) } else { Err(Refusal::NO_SUCH_KEY) }
    }
}
