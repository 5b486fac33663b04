//! [`Options`]: the flags of redis-cli for address, login and TLS, which all tools take.

use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::time::Duration;

use ferrokit_redis_client::Url;

use super::tls::TlsOptions;
use super::{Address, Login, Target, password};
use crate::arguments::Arguments;
use crate::error::{Error, Result};

pub(crate) const HELP: &str = "\
Connection:
  -h HOST              default: 127.0.0.1
  -p PORT              default: 6379
  -s PATH              a Unix socket, in place of host and port
  -u URL               redis://[[USER:]PASSWORD@]HOST[:PORT][/DB]; rediss:// for TLS
  -n DB                the number of the database
  -t SECONDS           how long the server may take to let us in (default: 10)

Login:
  --user NAME          the ACL user
  -a, --pass PASSWORD  others can see it; prefer --askpass or REDISCLI_AUTH
  --askpass            asks for the password
  --no-auth-warning    does not warn of a password in the arguments

TLS:
  --tls                connects with TLS
  --cacert FILE        the authorities to trust (default: those of the system)
  --cacertdir FOLDER   the same, from the files of a folder
  --cert FILE          the client's certificate
  --key FILE           its key
  --sni NAME           the name to ask for, which the server's certificate must have
";

const DEFAULT_HOST: &str = "127.0.0.1";
const DEFAULT_PORT: u16 = 6379;
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Options {
    host: Option<String>,
    port: Option<u16>,
    socket: Option<PathBuf>,
    database: Option<u32>,
    timeout: Option<Duration>,
    user: Option<Vec<u8>>,
    password: Option<Vec<u8>>,
    asks_password: bool,
    omits_warning: bool,
    has_tls: bool,
    tls: TlsOptions,
}

impl Options {
    /// Takes an option that the tool itself does not know, with its value.
    pub(crate) fn take(&mut self, option: &str, arguments: &mut Arguments) -> Result<()> {
        match option {
            "-h" => self.host = Some(arguments.parsed("a host")?),
            "-p" => self.port = Some(arguments.parsed("a port up to 65535")?),
            "-s" => self.socket = Some(arguments.value()?.into()),
            "-u" => self.take_url(&arguments.parsed::<String>("a URL")?).map_err(Error::usage)?,
            "-n" => self.database = Some(arguments.parsed("the number of a database")?),
            "-t" => self.timeout = Some(arguments.seconds()?),
            "--user" => self.user = Some(arguments.value()?.into_vec()),
            "-a" | "--pass" => self.password = Some(arguments.value()?.into_vec()),
            "--askpass" => self.asks_password = true,
            "--no-auth-warning" => self.omits_warning = true,
            "--tls" => self.has_tls = true,
            "--cacert" => self.tls.authorities = Some(arguments.value()?.into()),
            "--cacertdir" => self.tls.authorities_folder = Some(arguments.value()?.into()),
            "--cert" => self.tls.certificate = Some(arguments.value()?.into()),
            "--key" => self.tls.key = Some(arguments.value()?.into()),
            "--sni" => self.tls.name = Some(arguments.parsed("a name")?),
            _ => return Err(arguments.unknown()),
        }
        Ok(())
    }

    /// Reads the certificates, and asks for the password if the options say so.
    pub(crate) fn into_target(self) -> Result<Target> {
        if let Some(conflict) = self.conflict() {
            return Err(Error::usage(conflict));
        }
        let tls = self.has_tls.then(|| self.tls.load()).transpose().map_err(Error::Usage)?;
        let password = self.password()?;
        // A user with `nopass` logs in with any password.
        let login = (self.user.is_some() || password.is_some())
            .then(|| Login { user: self.user, password: password.unwrap_or_default() });
        let address = match self.socket {
            Some(path) => Address::Unix(path),
            None => Address::Tcp {
                host: self.host.unwrap_or_else(|| DEFAULT_HOST.to_owned()),
                port: self.port.unwrap_or(DEFAULT_PORT),
            },
        };
        let timeout = self.timeout.unwrap_or(DEFAULT_TIMEOUT);
        Ok(Target { address, tls, login, database: self.database, is_resp3: false, timeout })
    }

    /// Any part may be missing. The error quotes nothing, because the text may hold a password.
    fn take_url(&mut self, text: &str) -> std::result::Result<(), &'static str> {
        let url = Url::split(text);
        self.has_tls |= url.uses_tls().ok_or("a URL begins with redis:// or rediss://")?;
        if url.place.contains('#') || url.tail.contains(['?', '#']) {
            return Err("a URL ends with its database, and has no parameters");
        }
        let (host, port) = url.host_and_port().ok_or("write an IPv6 address as [ADDRESS]")?;
        let login = url.login().ok_or("in the user and the password of a URL, write %25 for %")?;
        self.user = login.user.or(self.user.take());
        if !login.password.is_empty() {
            self.password = Some(login.password);
        }
        if !host.is_empty() {
            self.host = Some(host.to_owned());
        }
        if !port.is_empty() {
            self.port = Some(port.parse().or(Err("the port of a URL is a number up to 65535"))?);
        }
        if let Some(database) = url.tail.strip_prefix('/').filter(|it| !it.is_empty()) {
            self.database = Some(database.parse().or(Err("the database of a URL is a number"))?);
        }
        Ok(())
    }

    fn conflict(&self) -> Option<&'static str> {
        if self.socket.is_some() && (self.host.is_some() || self.port.is_some() || self.has_tls) {
            Some("a Unix socket has no host, no port and no TLS")
        } else if self.asks_password && self.password.is_some() {
            Some("give either a password or --askpass")
        } else if !self.has_tls && self.tls != TlsOptions::default() {
            Some("--cacert, --cacertdir, --cert, --key and --sni need --tls")
        } else if self.tls.certificate.is_some() != self.tls.key.is_some() {
            Some("--cert and --key need each other")
        } else {
            None
        }
    }

    fn password(&self) -> Result<Option<Vec<u8>>> {
        if self.asks_password {
            return password::ask().map(Some);
        }
        if self.password.is_some() && !self.omits_warning {
            crate::tell("Warning: others can see a password in the arguments. Prefer --askpass.");
        }
        let inherited = std::env::var_os("REDISCLI_AUTH").filter(|it| !it.is_empty());
        Ok(self.password.clone().or(inherited.map(OsStringExt::into_vec)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(line: &str) -> Result<Target> {
        let mut arguments = Arguments::new(line.split(' ').map(Into::into).collect());
        let mut options = Options::default();
        while let Some(option) = arguments.next_option() {
            options.take(&option, &mut arguments)?;
        }
        options.into_target()
    }

    #[test]
    fn the_later_option_wins() {
        let target = target("-p 1 -n 2 --user ann -u redis://[::1]:3 -n 4").unwrap();
        assert_eq!(target.address.to_string(), "[::1]:3");
        assert_eq!(target.database, Some(4));
        assert_eq!(target.login.unwrap().user.unwrap(), b"ann");
    }

    #[test]
    fn what_cannot_be_honoured_is_refused() {
        for (line, message) in [
            ("-p", "-p needs a value"),
            ("-p 65536", "-p needs a port up to 65535"),
            ("-t nan", "-t needs seconds from 0.1 to 3600"),
            ("--insecure", "there is no option --insecure"),
            ("--pass=secret", "write --pass and what follows it as separate words"),
            ("-asecret", "write -a and what follows it as separate words"),
            ("-s socket -p 1", "a Unix socket has no host, no port and no TLS"),
            ("-a secret --askpass", "give either a password or --askpass"),
            ("--sni one", "--cacert, --cacertdir, --cert, --key and --sni need --tls"),
            ("--tls --cert file", "--cert and --key need each other"),
        ] {
            assert_eq!(target(line).err().unwrap().to_string(), message);
        }
    }

    fn of_url(text: &str) -> std::result::Result<Options, &'static str> {
        let mut options = Options::default();
        options.take_url(text).map(|()| options)
    }

    #[test]
    fn all_parts_of_a_url_are_read() {
        let url = of_url("rediss://ann:p@ss%3A%25@[::1]:7000/3").unwrap();
        assert_eq!((url.has_tls, url.port, url.database), (true, Some(7000), Some(3)));
        assert_eq!(url.host.unwrap(), "::1");
        assert_eq!(url.user.unwrap(), b"ann");
        assert_eq!(url.password.unwrap(), b"p@ss:%");
    }

    #[test]
    fn a_lone_word_before_the_host_is_the_password() {
        for text in ["redis://secret@one", "redis://:secret@one/"] {
            let url = of_url(text).unwrap();
            assert_eq!((url.user, url.port, url.database), (None, None, None));
            assert_eq!(url.password.unwrap(), b"secret");
        }
    }

    #[test]
    fn malformed_urls_are_refused() {
        assert!(of_url("http://one").is_err());
        for rest in ["one:65536", "one/x", "one?db=1", "[::1", "[::1]7", "::1", "1%@a", "%+1@a"] {
            assert!(of_url(&format!("redis://{rest}")).is_err(), "{rest}");
        }
    }
}
