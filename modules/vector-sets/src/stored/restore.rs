//! Checks the value that a payload has made.

use ferrokit_module::failure::ErrorKind;
use ferrokit_module::types::{DumpError, ValueReader};
use ferrokit_module::{Refusal, Result};

use super::{Attributes, Header, Links, NONE, Point, Projection, Record, node_in, node_of};
use crate::refusals::damaged;

/// Checks all that the commands rely on. They do not rely on where the links lead.
pub(super) async fn check(value: &mut ValueReader<'_>) -> Result<()> {
    check_parts(value).await.map_err(|refusal| match refusal {
        Refusal::Engine(error) if error.kind() == ErrorKind::Corruption => DumpError::Format.into(),
        refusal => refusal,
    })
}

async fn check_parts(value: &mut ValueReader<'_>) -> Result<()> {
    let header = Header::read(value)?.ok_or_else(damaged)?;
    let free = (header.node_limit as usize).checked_sub(value.tree_len()).ok_or_else(damaged)?;
    require(free <= value.table_len())?;
    check_free_nodes(value, &header, free).await?;
    let rows = check_matrix(value, &header).await?;

    let mut elements = 0;
    let mut attributed = 0;
    let mut long = 0;
    for node in 0..header.node_limit {
        if let Some(links) = check_node(value, &header, node).await? {
            elements += 1;
            attributed += u32::from(links.attributes.exist());
            long += usize::from(links.attributes == Attributes::Long);
        }
    }
    // Each node was found under its own name, so no name is left for anything else.
    require(elements == value.tree_len() && attributed == header.attributed)?;
    require(value.table_len() == 2 * elements + long + free + rows)
}

/// Returns the number of its rows.
async fn check_matrix(value: &mut ValueReader<'_>, header: &Header) -> Result<usize> {
    let (Projection::Matrix, Some(columns)) = (header.projection, header.input_dimensions) else {
        return Ok(0);
    };
    let rows = header.codec.dimensions();
    for row in 0..rows as u32 {
        require(Record::MatrixRow.get(value, row).await?.len() == columns * size_of::<f32>())?;
    }
    Ok(rows)
}

/// The chain of free nodes ends after `count` of them, so it has none twice.
async fn check_free_nodes(
    value: &mut ValueReader<'_>,
    header: &Header,
    count: usize,
) -> Result<()> {
    let mut node = header.first_free;
    for _ in 0..count {
        require(node < header.node_limit)?;
        require(value.table_get(&Record::Point.key(node)).await?.is_none())?;
        node = node_in(Record::Free.get(value, node).await?)?;
    }
    require(node == NONE)
}

async fn check_node(
    value: &mut ValueReader<'_>,
    header: &Header,
    node: u32,
) -> Result<Option<Links>> {
    let entry = header.entry.filter(|entry| entry.node == node);
    let Some(record) = value.table_get(&Record::Point.key(node)).await? else {
        return require(entry.is_none()).map(|()| None);
    };
    let point = Point::decode(&header.codec, record)?;
    require(header.codec.stored_numbers(&point.vector).iter().all(|number| number.is_finite()))?;
    require(node_of(value, &point.name).await? == Some(node))?;
    let links = Links::decode(header, Record::Links.get(value, node).await?)?;
    require(entry.is_none_or(|entry| entry.level < links.lists.len()))?;
    if links.attributes == Attributes::Long {
        Record::Attributes.get(value, node).await?;
    }
    Ok(Some(links))
}

fn require(holds: bool) -> Result<()> {
    if holds { Ok(()) } else { Err(damaged()) }
}
