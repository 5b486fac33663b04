//! ACL for a server with one user, `default`, which may do everything.

use ferrokit_engine::Error;
use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::shown;
use ferrokit_redis::Refusal;

use super::help;
use crate::clients::auth::DEFAULT_USER;
use crate::commands::context::Context;
use crate::commands::declaring::Commands;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty());
    group
        .container("acl")
        .summary("Access control lists: users and what they may run.")
        .since("6.0.0");
    group
        .immediate("acl|cat", AtLeast(2), cat)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Names the command categories, or the commands of one of them.")
        .arguments("[category:string]")
        .complexity("O(1) since the categories and commands are a fixed set.")
        .since("6.0.0");
    group
        .immediate("acl|deluser", AtLeast(3), delete_users)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .secrets(|_, index| index > 1)
        .summary("Removes users and disconnects their clients.")
        .arguments("username:string...")
        .complexity("O(1) amortized time considering the typical user.")
        .since("6.0.0");
    group
        .immediate("acl|dryrun", AtLeast(4), dry_run)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Tells whether a user would be allowed to run a command, and does not run it.")
        .arguments("username:string command:string [arg:string...]")
        .complexity("O(1)")
        .since("7.0.0");
    group
        .immediate("acl|genpass", AtLeast(2), generate_password)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Makes up a random password.")
        .arguments("[bits:integer]")
        .complexity("O(1)")
        .since("6.0.0");
    group
        .immediate("acl|getuser", Exactly(3), get_user)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .secrets(|_, index| index > 1)
        .summary("Shows what a user is allowed to do.")
        .arguments("username:string")
        .complexity(
            "O(N). Where N is the number of password, command and pattern rules that the \
                 user has.",
        )
        .since("6.0.0")
        .changed("6.2.0", "Rules can name channels.")
        .changed("7.0.0", "Shows selectors; patterns of keys and channels are shown as rules.");
    group
        .immediate("acl|help", Exactly(2), help::show)
        .flags(Flags::LOADING | Flags::STALE)
        .summary("Lists the subcommands and what each is for.")
        .complexity("O(1)")
        .since("6.0.0");
    group
        .immediate("acl|list", Exactly(2), list)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Shows every user as a line of an ACL file.")
        .complexity("O(N). Where N is the number of configured users.")
        .since("6.0.0");
    group
        .immediate("acl|load", Exactly(2), file)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Reads the users from the ACL file again.")
        .complexity("O(N). Where N is the number of configured users.")
        .since("6.0.0");
    group
        .immediate("acl|log", AtLeast(2), log)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Shows attempts that were denied, or forgets them.")
        .arguments("[operation(count:integer|reset=RESET)]")
        .complexity("O(N) with N being the number of entries shown.")
        .since("6.0.0");
    group
        .immediate("acl|save", Exactly(2), file)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Writes the users to the ACL file.")
        .complexity("O(N). Where N is the number of configured users.")
        .since("6.0.0");
    group
        .immediate("acl|setuser", AtLeast(3), set_user)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .secrets(|_, index| index > 1)
        .summary("Adds a user, or changes what a user is allowed to do.")
        .arguments("username:string [rule:string...]")
        .complexity("O(N). Where N is the number of rules provided.")
        .since("6.0.0")
        .changed("6.2.0", "Rules can name channels.")
        .changed("7.0.0", "Rules can form selectors and tell reads of a key from writes.");
    group
        .immediate("acl|users", Exactly(2), users)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Names all users.")
        .complexity("O(N). Where N is the number of configured users.")
        .since("6.0.0");
    group
        .immediate("acl|whoami", Exactly(2), who_am_i)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Names the user this connection belongs to.")
        .complexity("O(1)")
        .since("6.0.0");
}

/// `ACL CAT [category]`: the categories, or the commands of one.
fn cat(cx: &mut Context<'_>) -> Outcome {
    let Some(asked) = cx.args.get(2) else {
        cx.reply.array(Categories::all().names().count());
        Categories::all().names().for_each(|name| cx.reply.bulk(name.as_bytes()));
        return Ok(());
    };
    let unknown = || Refusal::Text(format!("ERR Unknown category '{}'", shown(asked)).into());
    let category = Categories::named(asked).ok_or_else(unknown)?;
    // A container has the categories of its subcommands.
    let entries = cx.services.registry.entries().iter().filter(|entry| entry.subcommands == 0);
    let entries = entries.filter(|entry| entry.all_categories().contains(category));
    cx.reply.array(entries.clone().count());
    entries.for_each(|entry| cx.reply.bulk(entry.name.as_bytes()));
    Ok(())
}

/// Refuses to show the user's rules if there is a password: they would contain its digest, which is
/// not stored.
fn check_is_shown(cx: &Context<'_>) -> Outcome {
    if cx.services.settings.requirepass.is_empty() {
        return Ok(());
    }
    Err(Refusal::text("ERR the rules of a user with a password cannot be shown"))
}

/// The one user, in the format of an ACL file.
fn list(cx: &mut Context<'_>) -> Outcome {
    check_is_shown(cx)?;
    cx.reply.array(1);
    cx.reply.bulk(b"user default on nopass sanitize-payload ~* &* +@all");
    Ok(())
}

/// ACL GETUSER username.
fn get_user(cx: &mut Context<'_>) -> Outcome {
    if cx.args.at(2) != DEFAULT_USER {
        cx.reply.null_array();
        return Ok(());
    }
    check_is_shown(cx)?;
    cx.reply.map(6);
    cx.reply.bulk(b"flags");
    cx.reply.set(2);
    ["on", "nopass"].iter().for_each(|flag| cx.reply.bulk(flag.as_bytes()));
    cx.reply.bulk(b"passwords");
    cx.reply.array(0);
    for (name, rules) in [("commands", "+@all"), ("keys", "~*"), ("channels", "&*")] {
        cx.reply.bulk(name.as_bytes());
        cx.reply.bulk(rules.as_bytes());
    }
    cx.reply.bulk(b"selectors");
    cx.reply.array(0);
    Ok(())
}

/// `ACL SETUSER username [rule ...]`.
fn set_user(_: &mut Context<'_>) -> Outcome {
    Err(Refusal::text(
        "ERR there is one user, default, who may do everything; CONFIG SET requirepass gives it a \
         password",
    ))
}

/// `ACL DELUSER username [username ...]`. Answers how many users were removed.
fn delete_users(cx: &mut Context<'_>) -> Outcome {
    if cx.args.from(2).any(|user| user == DEFAULT_USER) {
        return Err(Refusal::text("ERR The 'default' user cannot be removed"));
    }
    cx.reply.integer(0);
    Ok(())
}

/// `ACL DRYRUN username command [arg ...]`. The default user may run every command.
fn dry_run(cx: &mut Context<'_>) -> Outcome {
    let user = cx.args.at(2);
    if user != DEFAULT_USER {
        let text = format!("ERR User '{}' not found", shown(user));
        return Err(Refusal::Text(text.into()));
    }
    let request = cx.args.tail(3);
    let entry = cx.services.registry.named_by(request).map_err(|_| {
        Refusal::Text(format!("ERR Command '{}' not found", shown(request.at(0))).into())
    })?;
    if !entry.arity.admits(request.len()) {
        return Err(Refusal::wrong_arity(entry.name));
    }
    cx.reply.ok();
    Ok(())
}

/// `ACL LOG [count | RESET]`. It is always empty, since nothing is denied.
fn log(cx: &mut Context<'_>) -> Outcome {
    match cx.args.get(2) {
        Some(word) if word.eq_ignore_ascii_case(b"reset") => cx.reply.ok(),
        Some(_) => {
            cx.args.integer(2)?;
            cx.reply.array(0);
        }
        None => cx.reply.array(0),
    }
    Ok(())
}

/// ACL LOAD and ACL SAVE.
fn file(_: &mut Context<'_>) -> Outcome {
    Err(Refusal::text(
        "ERR This Redis instance is not configured to use an ACL file. You may want to specify users \
         via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis \
         configuration file set) in order to store users in the Redis configuration.",
    ))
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
    cx.reply.array(1);
    cx.reply.bulk(b"default");
    Ok(())
}

fn who_am_i(cx: &mut Context<'_>) -> Outcome {
    cx.reply.bulk(b"default");
    Ok(())
}
