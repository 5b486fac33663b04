//! ACL: shows and changes the users.

use ferrokit_engine::Error;
use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::{Reply, shown};
use ferrokit_redis::Refusal;

use super::help;
use crate::access::audit::Event;
use crate::access::declarations;
use crate::access::selector::Selector;
use crate::access::users::{Change, DEFAULT_USER, is_name};
use crate::clients::client::Ending;
use crate::commands::context::{Context, Replying};
use crate::commands::declaring::Commands;
use crate::commands::permission;
use crate::commands::tenancy::Scope;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty()).since("6.0.0");
    group
        .scoped(Scope::Tenant)
        .container("acl")
        .summary("Access control lists: users and what they may run.");
    group
        .scoped(Scope::Tenant)
        .immediate("acl|cat", AtLeast(2), cat)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Names the command categories, or the commands of one of them.")
        .arguments("[category:string]")
        .complexity("O(1) since the categories and commands are a fixed set.");
    group
        .scoped(Scope::Server)
        .immediate("acl|deluser", AtLeast(3), delete_users)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .secrets(|_, index| index > 1)
        .summary("Removes users and disconnects their clients.")
        .arguments("username:string...")
        .complexity("O(1) amortized time considering the typical user.");
    group
        .scoped(Scope::Server)
        .immediate("acl|dryrun", AtLeast(4), dry_run)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .secrets(|_, index| index > 3)
        .summary("Tells whether a user would be allowed to run a command, and does not run it.")
        .arguments("username:string command:string [arg:string...]")
        .complexity("O(1)")
        .since("7.0.0");
    group
        .scoped(Scope::Tenant)
        .immediate("acl|genpass", AtLeast(2), generate_password)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Makes up a random password.")
        .arguments("[bits:integer]")
        .complexity("O(1)");
    group
        .scoped(Scope::Server)
        .immediate("acl|getuser", Exactly(3), get_user)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .secrets(|_, index| index > 1)
        .summary("Shows what a user is allowed to do.")
        .arguments("username:string")
        .complexity(
            "O(N). Where N is the number of password, command and pattern rules that the \
                 user has.",
        )
        .changed("6.2.0", "Rules can name channels.")
        .changed("7.0.0", "Shows selectors; patterns of keys and channels are shown as rules.");
    group.scoped(Scope::Tenant).help("acl|help");
    group
        .scoped(Scope::Server)
        .immediate("acl|list", Exactly(2), list)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Shows every user as a line of an ACL file.")
        .complexity("O(N). Where N is the number of configured users.");
    group
        .scoped(Scope::Server)
        .command("acl|load", Exactly(2), load)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Reads the users from the ACL file again.")
        .complexity("O(N). Where N is the number of configured users.");
    group
        .scoped(Scope::Server)
        .immediate("acl|log", AtLeast(2), log)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Shows attempts that were denied, or forgets them.")
        .arguments("[operation(count:integer|reset=RESET)]")
        .complexity("O(N) with N being the number of entries shown.");
    group
        .scoped(Scope::Server)
        .command("acl|save", Exactly(2), save)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Writes the users to the ACL file.")
        .complexity("O(N). Where N is the number of configured users.");
    group
        .scoped(Scope::Server)
        .immediate("acl|setuser", AtLeast(3), set_user)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .secrets(|_, index| index > 1)
        .summary("Adds a user, or changes what a user is allowed to do.")
        .arguments("username:string [rule:string...]")
        .complexity("O(N). Where N is the number of rules provided.")
        .changed("6.2.0", "Rules can name channels.")
        .changed("7.0.0", "Rules can form selectors and tell reads of a key from writes.");
    group
        .scoped(Scope::Server)
        .immediate("acl|users", Exactly(2), users)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Names all users.")
        .complexity("O(N). Where N is the number of configured users.");
    group
        .scoped(Scope::Tenant)
        .immediate("acl|whoami", Exactly(2), who_am_i)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Names the user this connection belongs to.")
        .complexity("O(1)");
}

/// `ACL CAT [category]`: the categories, or the commands of one.
fn cat(cx: &mut Context<'_>) -> Outcome {
    let Some(asked) = cx.args.get(2) else {
        cx.reply.array(Categories::all().names().count());
        Categories::all().names().for_each(|name| cx.reply.bulk(name.as_bytes()));
        return Ok(());
    };
    if cx.args.len() > 3 {
        return Err(help::wrong_subcommand(cx, "ACL"));
    }
    let unknown = || Refusal::Text(format!("ERR Unknown category '{}'", shown(asked)).into());
    let category = Categories::named(asked).ok_or_else(unknown)?;
    // A container has the categories of its subcommands.
    let entries = cx.services.registry.entries().iter().filter(|entry| entry.subcommands == 0);
    let entries = entries.filter(|entry| entry.all_categories().contains(category));
    cx.reply.array(entries.clone().count());
    entries.for_each(|entry| cx.reply.bulk(entry.name.as_bytes()));
    Ok(())
}

/// All users, as lines of an ACL file.
fn list(cx: &mut Context<'_>) -> Outcome {
    let lines = cx.services.access.users.lines();
    cx.reply.bulks(lines.iter().map(declarations::text_of));
    Ok(())
}

/// ACL GETUSER username.
fn get_user(cx: &mut Context<'_>) -> Outcome {
    let Some(user) = cx.services.access.users.get(cx.args.at(2)) else {
        cx.reply.null();
        return Ok(());
    };
    let permissions = user.permissions();
    let flags = permissions.flags();
    let hashes = permissions.password_hashes();
    let (root, others) = permissions.selectors().split_at(1);
    cx.reply.map(3 + entries_of(&root[0]) + usize::from(permissions.tenant().is_some()));
    cx.reply.field("flags").set(flags.len());
    flags.iter().for_each(|flag| cx.reply.bulk(flag.as_bytes()));
    cx.reply.field("passwords").bulks(hashes.iter());
    write_selector(cx.reply, &root[0]);
    cx.reply.field("selectors").array(others.len());
    for selector in others {
        cx.reply.map(entries_of(selector));
        write_selector(cx.reply, selector);
    }
    if let Some(tenant) = permissions.tenant() {
        cx.reply.field("namespace").bulk(tenant.as_bytes());
    }
    Ok(())
}

/// How many entries of a map [`write_selector`] writes.
fn entries_of(selector: &Selector) -> usize {
    3 + usize::from(selector.databases().is_some())
}

fn write_selector(reply: &mut Reply, selector: &Selector) {
    reply.field("commands").bulk(&selector.command_words().join(&b' '));
    reply.field("keys").bulk(&selector.key_words().join(&b' '));
    reply.field("channels").bulk(&selector.channel_words().join(&b' '));
    if let Some(word) = selector.database_word() {
        reply.field("databases").bulk(if word.starts_with(b"db=") { &word } else { b"" });
    }
}

/// `ACL SETUSER username [rule ...]`.
fn set_user(cx: &mut Context<'_>) -> Outcome {
    let name = cx.args.at(2);
    if name.is_empty() {
        return Err(Refusal::text("ERR Usernames can't be empty"));
    }
    if !is_name(name) {
        return Err(Refusal::text("ERR Usernames can't contain spaces or null characters"));
    }
    let changed = cx.services.access.users.set(name, cx.args.from(3));
    enforce(cx, changed.map_err(|faulty| Refusal::Text(faulty.reply().into()))?);
    cx.reply.ok();
    Ok(())
}

/// `ACL DELUSER username [username ...]`. Answers how many users were removed.
fn delete_users(cx: &mut Context<'_>) -> Outcome {
    if cx.args.from(2).any(|user| user == DEFAULT_USER) {
        return Err(Refusal::text("ERR The 'default' user cannot be removed"));
    }
    let users = &cx.services.access.users;
    let changes: Vec<Change> = cx.args.from(2).filter_map(|name| users.remove(name)).collect();
    cx.reply.count(changes.len());
    changes.into_iter().for_each(|change| enforce(cx, change));
    Ok(())
}

/// Audits a change, and disconnects the clients whose user or subscription it takes away.
fn enforce(cx: &mut Context<'_>, change: Change) {
    let event =
        if matches!(change, Change::Removed(_)) { Event::user_removed } else { Event::user_set };
    cx.session.audit(cx.services, || event(change.user()));
    for client in permission::ousted_by(cx.services, &change) {
        if client.id == cx.session.client.id {
            // The reply is sent first.
            cx.session.is_closing = true;
        } else {
            client.end(Ending::Cut);
        }
    }
}

/// `ACL DRYRUN username command [arg ...]`.
fn dry_run(cx: &mut Context<'_>) -> Outcome {
    let name = cx.args.at(2);
    let Some(user) = cx.services.access.users.get(name) else {
        return Err(Refusal::Text(format!("ERR User '{}' not found", shown(name)).into()));
    };
    let request = cx.args.tail(3);
    let entry = cx.services.registry.named_by(request).map_err(|_| {
        Refusal::Text(format!("ERR Command '{}' not found", shown(request.at(0))).into())
    })?;
    if !entry.arity.admits(request.len()) {
        return Err(Refusal::wrong_arity(entry.name));
    }
    if user.permissions().tenant().is_some() && entry.scope != Some(Scope::Tenant) {
        let text = format!("A tenant has no permissions to run the '{}' command", entry.name);
        cx.reply.bulk(text.as_bytes());
        return Ok(());
    }
    match permission::check(&user.permissions(), cx.session, entry, request) {
        Ok(()) => cx.reply.ok(),
        Err(lack) => cx.reply.bulk(lack.explained(name, entry, request).as_bytes()),
    }
    Ok(())
}

/// The entries that ACL LOG shows without a count.
const LOG_ENTRIES: i64 = 10;

/// `ACL LOG [count | RESET]`.
fn log(cx: &mut Context<'_>) -> Outcome {
    let denials = &cx.services.access.denials;
    let count = match cx.args.len() {
        2 => LOG_ENTRIES,
        3 if cx.args.is(2, "reset") => {
            denials.clear();
            cx.reply.ok();
            return Ok(());
        }
        3 => cx.args.integer(2)?,
        _ => return Err(help::wrong_subcommand(cx, "ACL")),
    };
    let entries = denials.newest(usize::try_from(count).unwrap_or(0));
    let now = cx.services.host.env.clock.now().0;
    let reply = &mut *cx.reply;
    reply.array(entries.len());
    for entry in entries {
        reply.map(10);
        reply.field("count").integer(entry.count.cast_signed());
        reply.field("reason").bulk(entry.denial.reason.name().as_bytes());
        reply.field("context").bulk(entry.denial.setting.name().as_bytes());
        reply.field("object").bulk(&entry.denial.object);
        reply.field("username").bulk(&entry.denial.user);
        let age_millis = now.saturating_sub(entry.last_unix_millis);
        reply.field("age-seconds").double(age_millis as f64 / 1000.0);
        reply.field("client-info").bulk(entry.client.as_bytes());
        reply.field("entry-id").integer(entry.id.cast_signed());
        reply.field("timestamp-created").integer(entry.first_unix_millis.cast_signed());
        reply.field("timestamp-last-updated").integer(entry.last_unix_millis.cast_signed());
    }
    Ok(())
}

/// The path of the ACL file.
fn file(cx: &Context<'_>) -> Result<String, Refusal> {
    Some(cx.services.settings.aclfile.to_text()).filter(|path| !path.is_empty()).ok_or(Refusal::text(
        "ERR This Redis instance is not configured to use an ACL file. You may want to specify users \
         via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis \
         configuration file set) in order to store users in the Redis configuration.",
    ))
}

async fn load(cx: &mut Context<'_>) -> Outcome {
    file(cx)?;
    let services = cx.services;
    let _one_at_a_time = services.access.using_file.lock().await;
    let declared = declarations::configured(services.host.fs.as_ref(), &services.settings).await;
    let is_stored = |user: &_| permission::is_stored(services, user);
    let changes = declared.and_then(|lines| services.access.users.replace_all(&lines, &is_stored));
    let changes = changes.map_err(|faults| {
        let text = format!(
            "ERR {faults} WARNING: ACL errors detected, no change to the previously active ACL \
             rules was performed"
        );
        Refusal::Text(text.into())
    })?;
    changes.into_iter().for_each(|change| enforce(cx, change));
    cx.reply.ok();
    Ok(())
}

async fn save(cx: &mut Context<'_>) -> Outcome {
    let path = file(cx)?;
    let access = &cx.services.access;
    let _one_at_a_time = access.using_file.lock().await;
    let lines = access.users.lines_of_file(&|user| permission::is_stored(cx.services, user));
    let saved = declarations::save(cx.services.host.fs.as_ref(), &path, &lines).await;
    saved.map_err(|error| {
        Refusal::Text(format!("ERR There was an error trying to save the ACLs: {error}").into())
    })?;
    cx.reply.ok();
    Ok(())
}

/// The longest password that ACL GENPASS makes, in bits.
const PASSWORD_BITS_MAX: i64 = 4096;

/// `ACL GENPASS [bits]`: random hexadecimal digits.
fn generate_password(cx: &mut Context<'_>) -> Outcome {
    let bits = if cx.args.len() > 2 { cx.args.integer(2)? } else { 256 };
    if !(1..=PASSWORD_BITS_MAX).contains(&bits) {
        return Err(Refusal::text(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive \
             number up to 4096",
        ));
    }
    let digits = bits.unsigned_abs().div_ceil(4) as usize;
    // The random numbers of the environment are predictable, so they cannot be used here.
    let mut random = vec![0; digits.div_ceil(2)];
    std::fs::OpenOptions::new()
        .read(true)
        .open("/dev/urandom")
        .and_then(|mut source| std::io::Read::read_exact(&mut source, &mut random))
        .map_err(|error| Error::io("random", error))?;
    let password: String = random.iter().map(|byte| format!("{byte:02x}")).collect();
    cx.reply.bulk(&password.as_bytes()[..digits]);
    Ok(())
}

fn users(cx: &mut Context<'_>) -> Outcome {
    let users = cx.services.access.users.all();
    cx.reply.bulks(users.iter().map(|user| &user.name));
    Ok(())
}

fn who_am_i(cx: &mut Context<'_>) -> Outcome {
    cx.reply.bulk(&cx.session.login.user().name);
    Ok(())
}
