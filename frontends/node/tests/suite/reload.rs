//! The program's files of secrets: as people write them, and as they change while it runs.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Stdio;

use rustix::process::Signal;

use crate::permissions::{ALICE, BOB};
use crate::process::{Directory, Node, ends, eventually};

const WATCHED: &str = "--engine memory: --metrics-addr 127.0.0.1:0";

fn await_metric(node: &Node<'_>, name: &str, value: usize) {
    let line = format!("\nferrokit_node_{name} {value}\n");
    eventually(|| node.http("/metrics").contains(&line).then_some(()));
}

/// Replaces all files at once, as the kubelet does.
fn publish(directory: &Directory, version: &str, files: &[(&str, &[u8])]) {
    let path = |name: &str| directory.0.join(name);
    fs::create_dir(path(version)).unwrap();
    for (name, content) in files {
        directory.write(&format!("{version}/{name}"), content);
        if !path(name).is_symlink() {
            symlink(format!("..data/{name}"), path(name)).unwrap();
        }
    }
    symlink(version, path("..next")).unwrap();
    fs::rename(path("..next"), path("..data")).unwrap();
}

#[test]
fn a_bad_token_file_keeps_the_old_tokens_and_a_hang_up_takes_a_good_one() {
    let directory = Directory::new();
    directory.write("old", "the-old-token\n");
    directory.write("new", "the-new-token\n");
    directory.write("tokens", "the-old-token\n");
    let node = directory.serve(&format!("{WATCHED} --token-file tokens --reload-period 0s"));
    node.ask("--token-file old set key value");
    let mistakes = [
        (Some(""), "it must hold"),
        (Some("the-n"), "its last token seems cut"),
        (None, "No such"),
    ];
    for (index, (content, complaint)) in mistakes.into_iter().enumerate() {
        match content {
            Some(content) => directory.write("tokens", content),
            None => fs::remove_file(directory.0.join("tokens")).unwrap(),
        }
        node.process.signal(Signal::HUP);
        node.logged(&format!("the old one stays error=--token-file tokens: {complaint}"));
        await_metric(&node, "secret_refusals_total", index + 1);
        await_metric(&node, "secrets_stale", 1);
        node.ask("--token-file old get key");
        ends(&mut node.cli("get key"), 3, "the token is missing or wrong");
    }
    directory.write("tokens", "\u{feff}# rotated\r\n the-new-token");
    node.process.signal(Signal::HUP);
    await_metric(&node, "secrets_stale", 0);
    node.ask("--token-file new get key");
    ends(&mut node.cli("--token-file old get key"), 3, "the token is missing or wrong");
}

#[test]
fn swapped_links_are_followed_and_a_bad_certificate_delays_no_revocation() {
    let directory = Directory::new();
    directory.write("alice", ALICE);
    directory.write("bob", BOB);
    directory.write("token", "secret");
    let writer = &b"[shop]\ntokens = ['secret']\nwrite = ['/user/']"[..];
    let reader = &b"[shop]\ntokens = ['secret']\nread = ['/user/']"[..];
    publish(&directory, "..1", &[("users", writer), ("cert", ALICE), ("key", ALICE)]);
    let files = "--users-file users --tls-cert-file cert --tls-key-file key";
    let node = directory.serve(&format!("{WATCHED} {files} --reload-period 10ms"));
    let set = "--token-file token --tls-ca-file alice set key value";
    node.ask(set);

    publish(&directory, "..2", &[("users", reader), ("cert", BOB), ("key", ALICE)]);
    await_metric(&node, "secrets_stale", 1);
    ends(&mut node.cli(set), 3, "the user shop lacks the right write");

    publish(&directory, "..3", &[("users", b""), ("cert", BOB), ("key", BOB)]);
    node.logged("--users-file users: it has no user");
    await_metric(&node, "secret_reloads_total", 2);
    assert_eq!(node.ask("--token-file token --tls-ca-file bob get key"), "value\n");
    ends(&mut node.cli("--tls-ca-file bob get key"), 3, "the token is missing or wrong");
}

#[test]
fn admin_calls_are_logged_with_their_user_and_a_pipe_is_read_once() {
    let directory = Directory::new();
    directory.write("token", "s3cret");
    let users = "\u{feff}# Staff\r\n['j.doe']\r\ntokens = \"s3cret\"\r\nwrite = ['/system/\\xff\u{e9}']\r\n";
    directory.write("users", users);
    let mut command =
        directory.command(&format!("{WATCHED} --users-file users --token-file /dev/stdin"));
    let mut node = directory.spawn(command.stdin(Stdio::piped()));
    std::io::Write::write_all(&mut node.process.0.stdin.take().unwrap(), b"root").unwrap();
    node.ask(r"--token-file token set --system \xff\xc3\xa9 value");
    let recover = "--token-file token recover --lost 7";
    ends(&mut node.cli(recover), 3, "the user j.doe lacks the right admin");
    assert!(node.logged("an admin call is denied user=j.doe method=Recover").contains("[7]"));

    directory.write("users", format!("{users}admin = true"));
    node.process.signal(Signal::HUP);
    await_metric(&node, "secret_reloads_total", 1);
    ends(&mut node.cli(recover), 3, "belongs to no cluster");
    node.logged("an admin call begins user=j.doe method=Recover");
    node.logged("an admin call has failed user=j.doe method=Recover");
    await_metric(&node, "secret_refusals_total", 0);
    assert!(!String::from_utf8(directory.read("log")).unwrap().contains("s3cret"));
}

#[test]
fn a_wrong_file_of_users_is_refused_with_its_cause_and_without_its_tokens() {
    let directory = Directory::new();
    directory.write("tokens", "s3cret-root");
    for (users, complaint) in [
        ("# none", "it has no user"),
        ("s3cret", "line 1"),
        ("[a]\ntokens = ['s3cret", "line 2"),
        ("[a]\n[a]", "line 2"),
        ("tokens = ['s3cret']", "begin each user with [NAME]"),
        ("[j.doe]", "in quotes if the name has a dot"),
        ("['j doe']", "needs a name of"),
        ("[a]\nreed = []", "line 2: the user a: the keys are"),
        ("[a]\nadmin = 'false'", "true or false"),
        ("[a]\ntokens = ['']", "printable ASCII"),
        ("[a]\nread = ['']", "begins with /user/ or /system/"),
        ("[a]\nread = ['/user/a/*']", "no pattern"),
        ("[a]\nread = [\"/user/\\xff\"]", "single quotes"),
        ("[a]\ncommon-names = ['a']", "need mutual TLS"),
        ("[a]\ntokens = ['s3cret']\n[b]\ntokens = ['s3cret']", "shares a token with \"a\""),
        ("[a]\ntokens = ['s3cret-root']", "also listed with all rights"),
    ] {
        directory.write("users", users);
        let mut node = directory.serve("--engine memory: --users-file users --token-file tokens");
        assert_eq!(node.process.exit_code(), Some(1));
        let said = String::from_utf8(directory.read("log")).unwrap();
        assert!(said.contains(complaint) && !said.contains("s3cret"), "{users}: {said}");
    }
}
