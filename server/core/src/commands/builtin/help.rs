//! The HELP subcommands.

use ferrokit_module::{Arity, Declaration, Flags, Outcome, syntax};
use ferrokit_protocol::{Reply, shown};
use ferrokit_redis::Refusal;

use crate::commands::context::Context;
use crate::commands::declaring::Group;

impl Group<'_> {
    /// Declares the subcommand `container|help`.
    pub fn help(&mut self, name: &'static str) -> &mut Declaration {
        self.immediate(name, Arity::Exactly(2), show)
            .flags(Flags::LOADING | Flags::STALE)
            .summary("Lists the subcommands and what each is for.")
            .complexity("O(1)")
    }
}

/// Refuses a subcommand that is unknown or has too many arguments.
pub fn wrong_subcommand(cx: &Context<'_>, container: &str) -> Refusal {
    let name = shown(cx.args.at(1));
    Refusal::Text(
        format!(
            "ERR unknown subcommand or wrong number of arguments for '{name}'. Try {container} \
             HELP."
        )
        .into(),
    )
}

/// Writes the help of a container: `lines` about its subcommands, and those about HELP itself.
pub(super) fn write(reply: &mut Reply, container: &str, lines: &[&str]) {
    reply.array(lines.len() + 3);
    reply.status(&format!("{container} <subcommand> [<argument> ...]; the subcommands are:"));
    lines.iter().for_each(|line| reply.status(line));
    reply.status("HELP");
    reply.status("    Show this list.");
}

/// The subcommand HELP of a container: the arguments and the summary of each other subcommand.
pub fn show(cx: &mut Context<'_>) -> Outcome {
    let registry = &cx.services.registry;
    let name = cx.entry.container().unwrap_or_default();
    let container = registry.by_full_name(name.as_bytes()).ok_or(Refusal::SYNTAX)?;
    let mut lines = Vec::new();
    if container.arity.admits(1) {
        lines.extend(["(no subcommand)".to_owned(), format!("    {}", container.summary)]);
    }
    for entry in registry.subcommands(container).iter().filter(|it| it.number != cx.entry.number) {
        let name = entry.short_name().to_ascii_uppercase();
        let usage = format!("{name} {}", syntax::usage(entry.arguments));
        lines.extend([usage.trim_end().to_owned(), format!("    {}", entry.summary)]);
    }
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    write(cx.reply, &name.to_ascii_uppercase(), &lines);
    Ok(())
}
