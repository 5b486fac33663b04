//! The users of tenants go where the tenants go.

use super::*;
use crate::federation::{pipeline, run};
use crate::site::Site;

fn login(site: &Site, words: &str) -> Option<Client> {
    let mut client = site.client();
    (!matches!(client.ask(&format!("AUTH {words}")), Value::Error(_))).then_some(client)
}

fn await_login(site: &Site, words: &str) -> Client {
    until("the user has come", || login(site, words).is_some());
    login(site, words).unwrap()
}

#[test]
fn users_reach_replicas_backups_and_the_next_start() {
    let primary = Site::new("");
    let mut replica = Site::new("");
    let mut operator = primary.client();
    operator.check("ACL SETUSER early on >e namespace:shop ~* +@all", OK);
    add_tenant(&mut operator, "shop", "").check("SET key 1", OK);
    replica.follow(&primary);
    let mut early = await_login(&replica, "early e");
    await_login(&replica, "shop secret").check("GET key", "$1\r\n1\r\n");

    operator.check("ACL SETUSER shop resetpass >new -set", OK);
    operator.check("ACL DELUSER early", ":1\r\n");
    early.expect_end();
    await_login(&replica, "shop new");
    let restored = Site::restored(&primary.save(), "");
    drop(primary);
    replica.promote();
    replica.restart();
    for site in [replica, restored] {
        assert!(login(&site, "shop secret").is_none() && login(&site, "early e").is_none());
        let mut client = login(&site, "shop new").unwrap();
        client.check("GET key", "$1\r\n1\r\n");
        assert_error(client.ask("SET key 2"), "NOPERM");
    }
}

#[test]
fn a_stored_user_does_not_replace_an_operator() {
    let primary = Site::new("");
    let replica = Site::new("");
    replica.client().check("ACL SETUSER shop on >own +@all", OK);
    replica.follow(&primary);
    add_tenant(&mut primary.client(), "shop", "");
    add_tenant(&mut primary.client(), "last", "");
    await_login(&replica, "last secret");
    assert!(login(&replica, "shop secret").is_none());
    assert_eq!(login(&replica, "shop own").unwrap().ask("TENANT LIST").array().len(), 2);
}

#[test]
fn a_file_decides_on_the_users_that_it_declares() {
    let files = Directory::new();
    std::fs::create_dir_all(files.path()).unwrap();
    let path = format!("{}/users.acl", files.path());
    std::fs::write(&path, "user declared on >d namespace:shop\n").unwrap();
    let mut site = Site::new(&format!("--aclfile {path}"));
    let replica = Site::new("");
    replica.follow(&site);
    add_tenant(&mut site.client(), "shop", "");
    await_login(&replica, "shop secret");
    assert!(login(&replica, "declared d").is_none());

    std::fs::write(&path, "user shop on >edited namespace:shop\n").unwrap();
    site.restart();
    assert!(login(&site, "declared d").is_none() && login(&site, "shop secret").is_none());
    replica.follow(&site);
    await_login(&replica, "shop edited");
    std::fs::write(&path, "").unwrap();
    site.client().check("ACL LOAD", OK);
    until("the user is gone", || login(&replica, "shop edited").is_none());
}

#[test]
fn files_neither_keep_nor_remove_a_stored_user() {
    let files = Directory::new();
    std::fs::create_dir_all(files.path()).unwrap();
    let path = format!("{}/users.acl", files.path());
    std::fs::write(&path, "").unwrap();
    let [mut primary, replica] = [(); 2].map(|()| Site::new(&format!("--aclfile {path}")));
    replica.follow(&primary);
    add_tenant(&mut primary.client(), "shop", "");
    await_login(&replica, "shop secret");
    for site in [&primary, &replica] {
        run(&mut site.client(), "ACL SAVE -> OK\nACL LOAD -> OK");
        assert!(!std::fs::read_to_string(&path).unwrap().contains("shop"));
        assert!(login(site, "shop secret").is_some());
    }
    run(&mut primary.client(), "CLIENT PAUSE 600000 WRITE -> OK\nACL DELUSER shop -> 1");
    primary.client().send(&request(&["SHUTDOWN", "NOSAVE", "NOW"]));
    primary.process.take().unwrap().expect_success();
    primary.restart();
    assert!(login(&primary, "shop secret").is_none());
}

#[test]
fn a_tenant_that_is_created_again_at_once_keeps_its_users() {
    let primary = Site::new("");
    let mut operator = primary.client();
    add_tenant(&mut operator, "shop", "");
    let is_stored = || primary.client().ask("INFO state").text().contains("of_tenants:count=1");
    until("the user is stored", is_stored);
    assert_eq!(pipeline(&mut operator, &["TENANT DROP shop", "TENANT CREATE shop"]), ["OK", "OK"]);
    until("the user is stored again", is_stored);
    assert!(login(&primary, "shop secret").is_some());
}

#[test]
fn a_password_alone_selects_a_tenant() {
    let site = Site::new("");
    let mut operator = site.client();
    add_tenant(&mut operator, "shop", "");
    let name_of = |words| Some(login(&site, words)?.ask("ACL WHOAMI").text().to_owned());
    assert_eq!(name_of("secret"), None);
    operator.check("ACL SETUSER shop noname", OK);
    for password in ["", "own"] {
        assert_eq!(ask(&mut operator, &["CONFIG", "SET", "requirepass", password]).text(), "OK");
        assert_eq!(name_of("secret").unwrap(), "shop");
        assert_eq!(name_of("default secret").unwrap(), "shop");
        assert_eq!(name_of("wrong"), None);
    }
    assert_eq!(name_of("own").unwrap(), "default");
    operator.check("ACL SETUSER twin on noname >secret", OK);
    assert_eq!(name_of("secret"), None);
    operator.check("ACL SETUSER twin resetname", OK);
    assert_eq!(name_of("secret").unwrap(), "shop");
    operator.check("ACL SETUSER shop off", OK);
    assert_eq!(name_of("secret"), None);
}
