//! The file from which the nodes read their users. It also tells what each user had so far.

use std::collections::BTreeMap;

use serde_json::json;

use crate::api::node_cluster::NodeUser;
use crate::control::Setbacks;

const TOKENS: &str = "tokens";
const COMMON_NAMES: &str = "common-names";

pub struct Account {
    pub user: NodeUser,
    pub tokens: Vec<String>,
}

pub fn write(accounts: &[Account]) -> String {
    accounts.iter().map(table_of).collect()
}

fn table_of(Account { user, tokens }: &Account) -> String {
    // In single quotes, TOML leaves \xNN to the node.
    let quoted = |all: &[String]| Vec::from_iter(all.iter().map(|it| format!("'{it}'"))).join(",");
    let lines = [
        format!("[{}]\n", json!(user.name)),
        format!("{TOKENS} = {}\n", json!(tokens)),
        format!("{COMMON_NAMES} = {}\n", json!(user.common_names)),
        format!("read = [{}]\n", quoted(&user.read)),
        format!("write = [{}]\n", quoted(&user.write)),
        format!("admin = {}\n", user.admin),
    ];
    lines.concat()
}

pub fn tokens_in(file: &str, user: &str) -> Vec<String> {
    list_in(file, user, TOKENS)
}

fn list_in(file: &str, user: &str, key: &str) -> Vec<String> {
    let header = format!("[{}]", json!(user));
    let mut table = file.lines().skip_while(|line| *line != header);
    let list = table.find_map(|line| line.strip_prefix(key)?.strip_prefix(" = "));
    list.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default()
}

/// A node refuses a file in which a token or a common name has two holders. It then stays with the
/// user who has it in the former file, and no other user gets it.
pub fn withhold_shared(
    accounts: &mut [Account],
    operator_tokens: &[String],
    former_file: &str,
    setbacks: &mut Setbacks,
) {
    let tokens = accounts.iter_mut().map(|it| (&it.user.name, &mut it.tokens)).collect();
    for name in withhold(tokens, operator_tokens, |name| list_in(former_file, name, TOKENS)) {
        setbacks.add("WrongUser", format!("the user {name} shares a token with another"));
    }
    let names = accounts.iter_mut().map(|it| (&it.user.name, &mut it.user.common_names)).collect();
    for name in withhold(names, &[], |name| list_in(former_file, name, COMMON_NAMES)) {
        setbacks.add("WrongUser", format!("the user {name} shares a common name with another"));
    }
}

/// Returns the users who do not get all their credentials. Each of them keeps its former ones
/// instead, as far as nobody else claims those.
fn withhold(
    mut lists: Vec<(&String, &mut Vec<String>)>,
    reserved: &[String],
    former_of: impl Fn(&str) -> Vec<String>,
) -> Vec<String> {
    let mut claimants = BTreeMap::<String, Vec<&String>>::new();
    for (name, list) in &lists {
        for credential in list.iter() {
            claimants.entry(credential.clone()).or_default().push(name);
        }
    }
    let mut losers = Vec::new();
    for (name, list) in &mut lists {
        let former = former_of(name);
        let is_contested = |it: &String| claimants[it].iter().any(|other| other != name);
        let is_denied =
            |it: &String| reserved.contains(it) || is_contested(it) && !former.contains(it);
        if list.iter().any(is_denied) {
            list.retain(|it| !is_denied(it));
            let is_free = |it: &&String| !claimants.contains_key(*it) && !reserved.contains(it);
            list.extend(former.iter().filter(is_free).cloned());
            losers.push(name.to_string());
        }
    }
    losers
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::Progress;

    fn accounts(tokens: [&str; 3]) -> Vec<Account> {
        let account = |(name, tokens): (&str, &str)| Account {
            user: NodeUser { name: name.to_owned(), ..NodeUser::default() },
            tokens: tokens.split_whitespace().map(str::to_owned).collect(),
        };
        ["a", "b", "c"].into_iter().zip(tokens).map(account).collect()
    }

    /// The tokens that the users get, and what the status says.
    fn change(former: [&str; 3], wanted: [&str; 3]) -> (Vec<String>, String) {
        let mut wanted = accounts(wanted);
        let mut setbacks = Setbacks::default();
        withhold_shared(&mut wanted, &["own".to_owned()], &write(&accounts(former)), &mut setbacks);
        let tokens = wanted.iter().map(|it| it.tokens.join(" ")).collect();
        (tokens, setbacks.beside(Progress::done("Ready", "")).message)
    }

    #[test]
    fn a_shared_token_stays_with_its_holder_and_the_other_users_change() {
        let (tokens, message) = change(["w", "x", "y"], ["x", "x", "z z"]);
        assert_eq!(tokens, ["w", "x", "z z"]);
        assert_eq!(message, "the user a shares a token with another");
    }

    #[test]
    fn nobody_gets_a_new_token_that_two_claim_or_that_of_the_operator() {
        assert_eq!(change(["", "", "y"], ["x", "x v", "own"]).0, ["", "v", "y"]);
    }
}
