//! Commands and categories of Redis 8.8 and Valkey 9.1 that this server, or a build of it, lacks.
//!
//! A rule may name them. It is kept and saved, and acts in a server that has the command. Any other
//! unknown name is refused: a mistyped denial would leave its command allowed.

use super::catalog::Catalog;

const NAMES: &str = "
    client|import-source cluster|links cluster|migration cluster|syncslots
    restore-asking trimslots xidmprecord
    vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim
    ft.add ft.drop
    cluster clusterscan region tenant";

/// How the commands begin of the modules and features that a build may lack.
const PREFIXES: &str =
    "bf. cdc. cf. cluster| cms. ft. graph. json. pipeline. region| tdigest. tenant| topk. ts.";

/// Whether a name in lower case, which the catalog lacks, is one of these.
pub(super) fn is_known(catalog: &Catalog, name: &[u8]) -> bool {
    let is_absent =
        |prefix: &str| name.starts_with(prefix.as_bytes()) && !catalog.has_prefix(prefix);
    let is_plain = name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"._|".contains(byte));
    NAMES.split_whitespace().any(|known| known.as_bytes() == name)
        || is_plain && PREFIXES.split(' ').any(is_absent)
}
