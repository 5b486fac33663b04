//! [`Projection`]: loads properties of a document from the store.

use ferrokit_json::{self as json, Path, View};
use ferrokit_module::{Db, RefusalKind, Result, pace};

use crate::index::value_of_json;
use crate::refusals;
use crate::schema::{FieldKind, Schema, Source};
use crate::value::{Name, Row, Value};

/// A query may name a long field under many names.
const ROW_BYTES_MAX: usize = 1 << 30;

pub(crate) struct Projection {
    source: Source,
    /// All fields of a hash, except this one.
    all_but: Option<Option<String>>,
    properties: Vec<Property>,
    /// Those of the properties, for JSON.
    paths: Vec<Path>,
}

struct Property {
    identifier: String,
    name: Name,
    form: Form,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// The text of the first value.
    Text,
    /// The first value, which is a number if the schema or JSON says so.
    Typed { is_numeric: bool },
    /// All values of JSON, with the elements in place of an array. Several are a list.
    Listed,
    /// The text of a JSON array of all values.
    Array,
}

impl Projection {
    pub(crate) const PROPERTIES_MAX: usize = 4096;

    pub(crate) fn new(schema: &Schema) -> Self {
        let source = schema.definition.source;
        Self { source, all_but: None, properties: Vec::new(), paths: Vec::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all_but.is_none() && self.properties.is_empty()
    }

    /// Adds the whole document.
    pub(crate) fn add_all(&mut self, schema: &Schema, dialect: u8) -> Result<()> {
        match self.source {
            Source::Hash => self.all_but = Some(schema.definition.payload_field.clone()),
            Source::Json => self.add_shown(schema, "$", "$", dialect)?,
        }
        Ok(())
    }

    /// Adds a property for a reply. From dialect 3 on, JSON gives all its values.
    pub(crate) fn add_shown(
        &mut self,
        schema: &Schema,
        from: &str,
        name: &str,
        dialect: u8,
    ) -> Result<()> {
        let is_array = dialect >= 3 && self.source == Source::Json;
        self.add(schema, from, name, if is_array { Form::Array } else { Form::Text })
    }

    /// Adds a property to sort by or to compute with.
    pub(crate) fn add_typed(&mut self, schema: &Schema, from: &str, name: &str) -> Result<()> {
        let is_numeric =
            schema.field(from).is_some_and(|(_, field)| field.kind == FieldKind::Numeric);
        self.add(schema, from, name, Form::Typed { is_numeric })
    }

    /// Adds a property for the steps of an aggregation. From dialect 3 on, JSON gives all its values.
    pub(crate) fn add_operand(
        &mut self,
        schema: &Schema,
        from: &str,
        name: &str,
        dialect: u8,
    ) -> Result<()> {
        if dialect >= 3 && self.source == Source::Json {
            return self.add(schema, from, name, Form::Listed);
        }
        self.add_typed(schema, from, name)
    }

    /// `from` is the name of a field of the index, a field of the hash, or a path.
    fn add(&mut self, schema: &Schema, from: &str, name: &str, form: Form) -> Result<()> {
        if self.properties.len() == Self::PROPERTIES_MAX {
            return Err(refusals::too_many_properties(Self::PROPERTIES_MAX));
        }
        let field = schema.field(from);
        if self.source == Source::Json {
            self.paths.push(match field {
                Some((number, _)) => schema.paths[number].clone(),
                None if from.starts_with('$') => Path::parse(from.as_bytes())?,
                None => return Ok(()),
            });
        }
        let identifier = field.map_or(from, |(_, field)| &field.identifier).to_owned();
        self.properties.push(Property { identifier, name: name.as_bytes().into(), form });
        Ok(())
    }

    /// The properties that the key has. `None` if the key has gone.
    pub(crate) async fn load(&self, db: &mut Db<'_>, key: &[u8]) -> Result<Option<Row>> {
        if self.is_empty() {
            return Ok(Some(Row::default()));
        }
        let loaded = match self.source {
            Source::Hash => Box::pin(self.load_hash(db, key)).await,
            Source::Json => Box::pin(self.load_json(db, key)).await,
        };
        match loaded {
            Err(refusal) if refusal.kind() == RefusalKind::WrongType => Ok(None),
            loaded => loaded.inspect(|row| pace::note_bytes(row.as_ref().map_or(0, Row::bytes))),
        }
    }

    async fn load_hash(&self, db: &mut Db<'_>, key: &[u8]) -> Result<Option<Row>> {
        let mut row = Row::default();
        if let Some(omitted) = &self.all_but {
            let mut keep = |field: &[u8], value: &[u8]| {
                if omitted.as_ref().is_none_or(|omitted| omitted.as_bytes() != field) {
                    row.push(field.into(), value.into());
                }
            };
            db.hash_scan(key, 0, usize::MAX, &mut keep).await?;
        }
        if !self.properties.is_empty() {
            let fields: Vec<&[u8]> =
                self.properties.iter().map(|it| it.identifier.as_bytes()).collect();
            let mut properties = self.properties.iter();
            let mut loaded_bytes = 0;
            let mut keep = |bytes: Option<&[u8]>| {
                loaded_bytes += bytes.map_or(0, <[u8]>::len);
                let bytes = bytes.filter(|_| loaded_bytes <= ROW_BYTES_MAX);
                if let Some((property, bytes)) = properties.next().zip(bytes) {
                    row.set(&property.name, property.form.of_bytes(bytes));
                }
            };
            db.hash_get(key, &fields, &mut keep).await?;
            if loaded_bytes > ROW_BYTES_MAX {
                return Err(refusals::long_row(ROW_BYTES_MAX));
            }
        }
        Ok((row.iter().len() > 0 || db.type_of(key).await?.is_some()).then_some(row))
    }

    async fn load_json(&self, db: &mut Db<'_>, key: &[u8]) -> Result<Option<Row>> {
        let Some(selected) = json::select(db, key, &self.paths).await? else { return Ok(None) };
        let mut row = Row::default();
        for (property, values) in self.properties.iter().zip(selected) {
            if let Some(first) = values.first() {
                row.set(&property.name, property.form.of_json(first, &values));
            }
        }
        Ok(Some(row))
    }
}

impl Form {
    fn of_bytes(self, bytes: &[u8]) -> Value {
        let text = Value::from(bytes);
        let number = (self == Self::Typed { is_numeric: true }).then(|| text.as_number());
        number.flatten().map_or(text, Value::Number)
    }

    fn of_json(self, first: &json::Value, all: &[json::Value]) -> Value {
        match (self, first.view()) {
            (Self::Array, _) => {
                let texts: Vec<String> = all.iter().map(json::Value::to_json).collect();
                format!("[{}]", texts.join(",")).into()
            }
            (Self::Listed, _) => listed(all),
            (Self::Text, View::Number(number)) => number.to_string().into(),
            _ => value_of_json(first.borrowed()),
        }
    }
}

fn listed(all: &[json::Value]) -> Value {
    let mut values = Vec::new();
    for json in all {
        match json.view() {
            View::Array(elements) => values.extend(elements.map(value_of_json)),
            _ => values.push(value_of_json(json.borrowed())),
        }
    }
    values.retain(|value| !value.is_null());
    Value::of_all(values)
}
