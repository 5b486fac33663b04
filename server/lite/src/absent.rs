//! Refuses the commands, parameters and tools that need a feature of the full server, and names that server.

use std::sync::Arc;

use ferrokit_engine::{Error, Result};
use ferrokit_module::Arity::AtLeast;
use ferrokit_module::Refusal;
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::{Command, shown};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::seams::{Assembly, Feature, UNROUTED};
use ferrokit_server_core::commands::tenancy::Scope;
use ferrokit_server_core::configuration::settings::table::submit;
use ferrokit_server_core::configuration::settings::unsupported::{self, Unsupported, Weight};
use ferrokit_server_core::configuration::settings::value::Problem;
use ferrokit_server_core::configuration::settings::{Row, Settings, rows};

pub(crate) const ADVICE: &str = "needs the full server, ferrokit-server";

const TOOLS: &str = "cli cluster-backup cluster-restore compare demo demo-cluster export graph-load import restore top";

/// The parameters of the core that only features act on.
const PARAMETERS: &str = "cluster-enabled region-tls studio-tls tenant-";

/// Their names, up to a dot.
const COMMANDS: &str = "bf. cdc. cf. clusterscan cms. ft. graph. json. pipeline. region \
    tdigest. tenant topk. ts. vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember \
    vrange vrem vsetattr vsim";

submit!(unsupported::Absent(Unsupported {
    names: &[
        "federation-routes",
        "key-policies",
        "pipeline-sinks",
        "region",
        "search-embedders",
        "studio-addr"
    ],
    weight: Weight::Safety,
    why: "this parameter needs the full server, ferrokit-server",
}));
// These only tune a feature, and files have them also where that is off.
submit!(unsupported::Absent(Unsupported {
    names: &[
        "availability-zone",
        "bf-",
        "cf-",
        "cluster-",
        "federation-",
        "graph-",
        "pipeline-",
        "region-",
        "search-",
        "studio-",
        "ts-",
        "vset-"
    ],
    weight: Weight::Behaviour,
    why: "its feature needs the full server, ferrokit-server",
}));

pub(crate) fn check_tool(first_argument: &[u8]) -> Result<()> {
    match TOOLS.split(' ').find(|tool| tool.as_bytes() == first_argument) {
        Some(tool) => Err(Error::unsupported(tool, format!("this tool {ADVICE}"))),
        None => Ok(()),
    }
}

pub(crate) fn lacks_parameter(name: &str) -> bool {
    PARAMETERS.split(' ').any(|start| name.starts_with(start))
}

pub(crate) fn install(assembly: &mut Assembly) -> Result<()> {
    let absent = Absent { defaults: Settings::default() };
    for row in rows() {
        let checked = absent.check_change(row, &assembly.settings.show(row));
        checked.map_err(|why| Error::unsupported(row.name, why))?;
    }
    declare_cluster(assembly);
    assembly.features.push(Arc::new(absent));
    Ok(())
}

/// Redis has these also outside a cluster, and clients probe with them.
fn declare_cluster(assembly: &mut Assembly) {
    const NAMES: &str = "cluster|addslots cluster|addslotsrange cluster|bumpepoch \
        cluster|cancelslotmigrations cluster|count-failure-reports cluster|countkeysinslot \
        cluster|delslots cluster|delslotsrange cluster|failover cluster|flushslot \
        cluster|flushslots cluster|forget cluster|getkeysinslot cluster|getslotmigrations \
        cluster|help cluster|info cluster|keyslot cluster|links cluster|meet cluster|migrateslots \
        cluster|myid cluster|myshardid cluster|nodes cluster|purgeslots cluster|rebalance \
        cluster|recover cluster|replicas cluster|replicate cluster|reset cluster|restoreslots \
        cluster|saveconfig cluster|set-config-epoch cluster|setslot cluster|shards cluster|slaves \
        cluster|slot-stats cluster|slots";
    const SUMMARY: &str = "Needs the full server.";
    let mut group = assembly.commands(Some(Scope::Server)).group("cluster", Categories::empty());
    group.container("cluster").summary(SUMMARY);
    for name in NAMES.split(' ') {
        group
            .immediate(name, AtLeast(2), refuse_cluster)
            .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
            .summary(SUMMARY);
    }
}

fn refuse_cluster(_: &mut Context<'_>) -> Outcome {
    Err(Refusal::Text(format!("{}; cluster mode {ADVICE}", UNROUTED.into_text()).into()))
}

struct Absent {
    defaults: Settings,
}

impl Feature for Absent {
    fn check_change(&self, row: &Row, value: &[u8]) -> Result<(), Problem> {
        if lacks_parameter(row.name) && !value.eq_ignore_ascii_case(&self.defaults.show(row)) {
            return Err(format!("this parameter {ADVICE}").into());
        }
        Ok(())
    }

    fn explain_unknown(&self, request: Command<'_>) -> Option<Refusal> {
        let start = request.at(0).split_inclusive(|byte| *byte == b'.').next()?;
        COMMANDS.split(' ').find(|it| start.eq_ignore_ascii_case(it.as_bytes()))?;
        // Clients that probe for a feature look for the words of Redis.
        let text = format!("ERR unknown command '{}': it {ADVICE}", shown(request.at(0)));
        Some(Refusal::Text(text.into()))
    }
}
