//! A command as COMMAND DOCS describes it: its purpose, history and arguments.

use ferrokit_module::syntax::{self, Argument};
use ferrokit_protocol::Reply;

use crate::commands::context::Replying;
use crate::commands::entry::CommandEntry;
use crate::commands::registry::Registry;

/// Writes a command's name and its documentation.
pub(super) fn write(reply: &mut Reply, registry: &Registry, entry: &CommandEntry) {
    reply.bulk(entry.name.as_bytes());
    let mut map = Map::begin(reply);
    map.text("summary", Some(entry.summary));
    map.text("since", entry.since);
    map.text("group", Some(entry.group));
    map.text("complexity", entry.complexity);
    map.text("module", entry.module);
    map.flags("doc_flags", &[(entry.replaced.is_some(), "deprecated"), (entry.internal, "syscmd")]);
    map.text("deprecated_since", entry.replaced.map(|(version, _)| version));
    map.text("replaced_by", entry.replaced.map(|(_, by)| by));
    if !entry.changed.is_empty() {
        let reply = map.field("history");
        reply.set(entry.changed.len());
        for (version, change) in &entry.changed {
            reply.array(2);
            reply.bulk(version.as_bytes());
            reply.bulk(change.as_bytes());
        }
    }
    map.arguments(&syntax::parse(entry.arguments).unwrap_or_default());
    let subcommands = registry.subcommands(entry);
    if !subcommands.is_empty() {
        let reply = map.field("subcommands");
        reply.map(subcommands.len());
        subcommands.iter().for_each(|subcommand| write(reply, registry, subcommand));
    }
    map.end();
}

fn write_argument(reply: &mut Reply, argument: &Argument<'_>) {
    let display = argument.parts.is_empty().then_some(argument.display.unwrap_or(argument.name));
    let mut map = Map::begin(reply);
    map.text("name", Some(argument.name));
    map.text("type", Some(argument.kind));
    map.text("display_text", display);
    if let Some(index) = argument.key_spec {
        map.field("key_spec_index").integer(index);
    }
    map.text("token", argument.token);
    map.text("since", argument.since);
    map.text("deprecated_since", argument.deprecated_since);
    let flags = [
        (argument.is_optional, "optional"),
        (argument.is_multiple, "multiple"),
        (argument.repeats_token, "multiple_token"),
    ];
    map.flags("flags", &flags);
    map.arguments(&argument.parts);
    map.end();
}

/// A map that leaves out the fields without a value. Its header is written last.
struct Map<'r> {
    reply: &'r mut Reply,
    mark: usize,
    fields: usize,
}

impl<'r> Map<'r> {
    fn begin(reply: &'r mut Reply) -> Self {
        Self { mark: reply.mark(), reply, fields: 0 }
    }

    /// Begins a field. The caller writes its value.
    fn field(&mut self, name: &str) -> &mut Reply {
        self.fields += 1;
        self.reply.field(name)
    }

    fn text(&mut self, name: &str, text: Option<&str>) {
        if let Some(text) = text {
            self.field(name).bulk(text.as_bytes());
        }
    }

    /// Writes the names of the flags that are set.
    fn flags(&mut self, name: &str, flags: &[(bool, &str)]) {
        let set = flags.iter().filter(|(is_set, _)| *is_set);
        if let count @ 1.. = set.clone().count() {
            let reply = self.field(name);
            reply.set(count);
            set.for_each(|(_, flag)| reply.status(flag));
        }
    }

    fn arguments(&mut self, arguments: &[Argument<'_>]) {
        if !arguments.is_empty() {
            let reply = self.field("arguments");
            reply.array(arguments.len());
            arguments.iter().for_each(|argument| write_argument(reply, argument));
        }
    }

    fn end(self) {
        self.reply.insert(self.mark, |reply| reply.map(self.fields));
    }
}
