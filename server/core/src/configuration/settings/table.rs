//! Tables of parameters: that of the core, and one for each feature.
//!
//! A program sets parameters before it has a server to add features to. So the linker collects the tables.

use std::any::Any;
use std::sync::LazyLock;

pub use inventory::submit;

use super::{Row, Settings, parameters};

/// The largest value that Redis allows most numbers.
pub const INT: i64 = i32::MAX as i64;
pub const EVER: i64 = i64::MAX;

pub(super) type AnyValues = Box<dyn Any + Send + Sync>;

/// Made by [`parameters!`](crate::parameters).
pub struct Table {
    pub name: &'static str,
    pub rows: &'static [Row],
    pub defaults: fn() -> AnyValues,
}

inventory::collect!(Table);

/// By name, because the linker's order differs between builds.
static TABLES: LazyLock<Vec<&Table>> = LazyLock::new(|| {
    let mut tables = Vec::from_iter(inventory::iter::<Table>());
    ferrokit_primitives::sort::by(&mut tables, |one, other| one.name.cmp(other.name));
    tables
});

/// All parameters of this program, in the order of the manual.
pub fn rows() -> impl Iterator<Item = &'static Row> {
    parameters::ROWS.iter().chain(TABLES.iter().flat_map(|table| table.rows))
}

pub fn index_of(name: &str) -> usize {
    TABLES.iter().position(|table| table.name == name).expect("the table is linked")
}

/// The values of each table.
pub(super) struct FeatureValues(Vec<AnyValues>);

// Each value is replaced in one step, so a panic leaves none half written.
impl std::panic::UnwindSafe for FeatureValues {}

impl Default for FeatureValues {
    fn default() -> Self {
        Self(TABLES.iter().map(|table| (table.defaults)()).collect())
    }
}

impl Settings {
    #[doc(hidden)]
    #[inline]
    pub fn of_table<T: Any>(&self, index: usize) -> &T {
        self.of_features.0[index].downcast_ref().expect("each table has a name of its own")
    }
}

/// Declares a struct of values and, from the same lines, its `ROWS`.
#[doc(hidden)]
#[macro_export]
macro_rules! parameter_table {
    (@audience) => { $crate::configuration::settings::Audience::Operators };
    (@audience $name:ident) => { $crate::configuration::settings::Audience::$name };
    ($values:ident, |$settings:ident| $place:expr; $(
        #[doc = $doc:literal]
        $name:literal $(/ $alias:literal)* $([$audience:ident])? Change::$change:ident $(($subsystem:expr))?,
        $field:ident: $kind:ty = $value:expr;
    )+) => {
        /// The value of each parameter.
        pub struct $values {
            $(#[doc = $doc] #[doc(hidden)] pub $field: $kind,)+
        }

        impl Default for $values {
            fn default() -> Self {
                Self { $($field: $value,)+ }
            }
        }

        pub(super) const ROWS: &[$crate::configuration::settings::Row] = &[$(
            $crate::configuration::settings::Row {
                name: $name,
                aliases: &[$($alias,)*],
                doc: $doc.trim_ascii(),
                audience: $crate::configuration::settings::table::parameter_table!(@audience $($audience)?),
                change: $crate::configuration::settings::change::Change::$change $(($subsystem))?,
                value: |$settings| &$place.$field,
            },
        )+];
    };
}

pub use parameter_table;

/// Adds the parameters of a feature to every program that has the feature. The first line names a trait
/// for [`Settings`], and its method, which returns their values.
#[macro_export]
macro_rules! parameters {
    ($trait:ident::$method:ident; $($rows:tt)+) => {
        $crate::configuration::settings::table::parameter_table!(Parameters, |settings| settings.$method(); $($rows)+);

        $crate::configuration::settings::table::submit!($crate::configuration::settings::table::Table {
            name: stringify!($method),
            rows: ROWS,
            defaults: || Box::new(Parameters::default()),
        });

        pub trait $trait {
            fn $method(&self) -> &Parameters;
        }

        impl $trait for $crate::configuration::settings::Settings {
            #[inline]
            fn $method(&self) -> &Parameters {
                use $crate::configuration::settings::table::index_of;
                static INDEX: std::sync::OnceLock<usize> = std::sync::OnceLock::new();
                self.of_table(*INDEX.get_or_init(|| index_of(stringify!($method))))
            }
        }
    };
}
