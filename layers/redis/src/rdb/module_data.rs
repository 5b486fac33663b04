//! [`ModuleData`]: what a module of Redis keeps in a file beside the keys, such as the definitions of
//! indexes. A module of ferrokit may turn it into [records](crate::records).

use super::Loaded;
use super::file_input::FileInput;
use crate::dump::source::Source;
use crate::dump::{DumpError, module};
use crate::layout::records::Records;
use crate::layout::type_name::TypeName;
use crate::store::Store;

/// The most memory for the data of all modules together. Data beyond it is dropped.
const KEPT_BYTES_MAX: usize = 64 << 20;

/// One record of a module's global data.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ModuleData {
    /// The type that has written it.
    pub name: TypeName,
    /// The version of that type's encoding.
    pub version: u16,
    /// The first one is 1 for data before the keys, and 2 for data after them.
    pub items: Vec<Item>,
}

/// A part of [`ModuleData`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Item {
    /// An integer. A negative one is in two's complement.
    Integer(u64),
    /// The bits of an `f64`.
    Float(u64),
    /// A string.
    Bytes(Vec<u8>),
}

/// The records that the data of modules yield.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Imported {
    /// What the store should have.
    pub records: Records,
    /// What is left out of them and why, in sentences for the operator.
    pub omissions: Vec<String>,
}

/// Adds the records for a module's data. It returns `false` for the data of other modules.
pub type Importer = fn(&Store, &ModuleData, &mut Imported) -> bool;

#[derive(Clone, Default)]
struct Importers(Vec<Importer>);

impl Store {
    /// Adds a function that [`import_module_data`] asks.
    pub fn add_importer(&mut self, importer: Importer) {
        let mut importers = self.attached::<Importers>().cloned().unwrap_or_default();
        importers.0.push(importer);
        self.attach(importers);
    }
}

/// Adds to `records` what the store's modules make of the global data in a file.
pub fn import_module_data(store: &Store, loaded: &Loaded, records: Records) -> Imported {
    let importers = store.attached::<Importers>().map_or(&[][..], |it| &it.0);
    let mut imported = Imported { records, omissions: Vec::new() };
    for data in &loaded.module_data {
        let is_empty = data.items.len() <= 1;
        if !importers.iter().any(|import| import(store, data, &mut imported)) && !is_empty {
            let name = data.name.as_str();
            imported
                .omissions
                .push(format!("the global data of the module type {name} is left out"));
        }
    }
    if loaded.module_records > loaded.module_data.len() as u64 {
        imported.omissions.push("some data that modules keep beside the keys is left out".into());
    }
    imported
}

/// Reads a record behind its opcode. Returns `None` if it does not fit beside the `kept_bytes`.
pub(super) fn read(
    input: &mut FileInput<'_>,
    kept_bytes: &mut usize,
) -> Result<Option<ModuleData>, DumpError> {
    let (name, version) = module::read_id(input)?;
    let mut items = Vec::new();
    *kept_bytes += size_of::<ModuleData>();
    while *kept_bytes < KEPT_BYTES_MAX {
        items.push(match input.number()? {
            0 => return Ok(Some(ModuleData { name, version, items })),
            1 | 2 => Item::Integer(input.number()?),
            3 => Item::Float(f64::from(f32::from_le_bytes(input.array()?)).to_bits()),
            4 => Item::Float(u64::from_le_bytes(input.array()?)),
            5 => {
                let mut bytes = Vec::new();
                let room = KEPT_BYTES_MAX - *kept_bytes;
                if !input.append_string_unless_longer(&mut bytes, room)? {
                    break;
                }
                *kept_bytes += bytes.len();
                Item::Bytes(bytes)
            }
            _ => return Err(DumpError::Format),
        });
        *kept_bytes += size_of::<Item>();
    }
    module::read_items(input, None).map(|()| None)
}
