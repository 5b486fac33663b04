//! Stores and removes the elements of a document.

use ferrokit_module::types::BRANCH;
use ferrokit_module::{Db, Result};

use super::{is_object, steps_of};
use crate::limits::DEPTH_MAX;
use crate::path::Step;
use crate::refusals::{DAMAGED, TOO_DEEP};
use crate::stored::{Edit, Editor, Json};
use crate::value::Value;
use crate::value::packed::{self, EMPTY_OBJECT};

/// As much as the state can count. A refusal would hold up all later writes of the other region.
const MERGED_BYTES_MAX: usize = u32::MAX as usize;

pub(super) async fn put(
    db: &mut Db<'_>,
    key: &[u8],
    elements: &[(&[u8], Option<&[u8]>)],
) -> Result<()> {
    let mut writer = db.write_value::<Json>(key).await?;
    let stores_any = elements.iter().any(|(_, value)| value.is_some());
    if !stores_any && !writer.exists() {
        return Ok(());
    }
    if elements.contains(&(&[], None)) {
        return writer.delete("json.del").await;
    }
    let mut editor = Editor::new(&mut writer)?;
    editor.bytes_max = MERGED_BYTES_MAX;
    for (name, value) in elements {
        let steps = steps_of(name)?;
        match value {
            Some(text) => editor.put_element(&steps, text).await?,
            None => editor.remove_element(&steps).await?,
        }
    }
    editor.finish()?;
    writer.commit(if stores_any { "json.set" } else { "json.del" }).await
}

impl Editor<'_, '_> {
    async fn put_element(&mut self, steps: &[Step], text: &[u8]) -> Result<()> {
        let value = Value::parse_paced(text, None).await?;
        if is_object(&value.0) && text != BRANCH {
            return Err(DAMAGED);
        }
        if packed::is_deeper_than(&value.0, DEPTH_MAX - steps.len()) {
            return Err(TOO_DEEP);
        }
        if self.try_put(steps, &value.0).await? {
            return Ok(());
        }
        for depth in 0..steps.len() {
            self.try_put(&steps[..depth], EMPTY_OBJECT).await?;
        }
        self.try_put(steps, &value.0).await.map(drop)
    }

    /// Returns `false` if the parent is no object.
    async fn try_put(&mut self, steps: &[Step], value: &[u8]) -> Result<bool> {
        if let Some(spot) = self.find(steps).await? {
            let stays = spot.value == value || is_object(&spot.value) && is_object(value);
            if !stays {
                self.replace(&spot, value).await?;
            }
            return Ok(true);
        }
        let Some((Step::Name(label), above)) = steps.split_last() else {
            self.describe_root(Edit::Set(value)).await?;
            return self.set_root(value).await.map(|()| true);
        };
        match self.find(above).await?.filter(|it| is_object(&it.value)) {
            Some(parent) => self.add_member(&parent, label, value).await.map(|()| true),
            None => Ok(false),
        }
    }

    async fn remove_element(&mut self, steps: &[Step]) -> Result<()> {
        let Some(spot) = self.find(steps).await? else { return Ok(()) };
        self.describe(&spot, Edit::Remove).await?;
        self.remove(&spot).await
    }
}
