//! The operations that change series.

mod apply;
mod change;
mod compactions;
mod downsample;
mod in_place;
mod rules;

use ferrokit_module::{Db, Result, require};

pub use self::apply::{Admit, any_key, apply, apply_all};
pub use self::change::{Change, Write};
pub use self::rules::{create_rule, delete_rule};
use crate::defaults::Defaults;
use crate::errors::{FIXED_ENCODING, KEY_EXISTS};
use crate::options::Options;
use crate::stored::{TimeSeries, Writer, steps};

/// TS.CREATE: makes a series without samples.
///
/// # Errors
/// The key exists; an option is out of range; `WRONG_TYPE`; the engine's errors.
pub async fn create(db: &mut Db<'_>, key: &[u8], options: &Options) -> Result<()> {
    let defaults = Defaults::of(db.store()).settings;
    let value = db.write_value::<TimeSeries>(key).await?;
    require(!value.exists(), KEY_EXISTS)?;
    Writer::create(value, defaults, options).await?.commit("ts.create").await
}

/// TS.ALTER: changes the settings or the labels of a series.
///
/// # Errors
/// The key is absent; an option is out of range, or is another encoding; `WRONG_TYPE`; the engine's
/// errors.
pub async fn alter(db: &mut Db<'_>, key: &[u8], options: &Options) -> Result<()> {
    let mut writer = Writer::open(db.write_value::<TimeSeries>(key).await?)?;
    let old = writer.state.header.settings;
    let settings = options.applied_to(old)?;
    require(settings.encoding == old.encoding, FIXED_ENCODING)?;
    if settings.retention != old.retention {
        // What has expired stays away, and what expires now is freed at once.
        writer.purge().await?;
        writer.state.header.settings = settings;
        writer.purge().await?;
    }
    writer.state.header.settings = settings;
    writer.set_labels(options.labels.as_ref()).await?;
    writer.describe(|out| steps::configure(out, "ts.alter", settings, options.labels.as_ref()));
    writer.commit("ts.alter").await
}
