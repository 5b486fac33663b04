//! [`Supervisor`]: tells systemd about the server's state, and writes the file with the process ID.

use ferrokit_engine::{Error, Result};
use ferrokit_service::systemd::Systemd;
use ferrokit_storage::Host;
use ferrokit_storage::atomic_file::{read_file, replace_file, split};

use crate::configuration::settings::Settings;
use crate::configuration::settings::choices::Supervised;
use crate::configuration::settings::paths::absolute;

pub(crate) use ferrokit_service::systemd::SOCKET_VARIABLE;

/// Reports the server's state to systemd and the PID file, if they are configured.
pub struct Supervisor {
    systemd: Systemd,
    pid_file: Option<String>,
    has_written: bool,
    host: Host,
}

impl Supervisor {
    /// Reads the parameters `supervised` and `pidfile`.
    ///
    /// # Errors
    /// `InvalidArgument` for `supervised systemd` where systemd did not start the process.
    pub fn new(settings: &Settings, host: &Host) -> Result<Self> {
        let systemd = match settings.supervised.get() {
            Supervised::No => Ok(Systemd::default()),
            Supervised::Auto | Supervised::Systemd => Systemd::from_environment(),
        };
        let systemd = systemd.map_err(|error| {
            Error::invalid("--supervised", format!("{SOCKET_VARIABLE}: {error}"))
        })?;
        if !systemd.is_present() && settings.supervised.get() == Supervised::Systemd {
            return Err(Error::invalid(
                "--supervised",
                format!("{SOCKET_VARIABLE} is not set; use auto where systemd may be absent"),
            ));
        }
        let pid_file = Some(settings.pidfile.to_text()).filter(|path| !path.is_empty());
        // The file is removed at the end, when the working directory may be another.
        let pid_file = pid_file.map(|path| absolute(&path));
        Ok(Self { systemd, pid_file, has_written: false, host: host.clone() })
    }

    /// Reports that the server is opening its engine.
    pub fn loading(&self) {
        self.systemd.loading();
    }

    /// Reports that the server is ready. As in Redis, a PID file that cannot be written does not
    /// stop it.
    ///
    /// # Errors
    /// None.
    pub fn ready(&mut self) -> Result<()> {
        if let Some(path) = &self.pid_file {
            match self.write_number(path) {
                Ok(()) => self.has_written = true,
                Err(error) => {
                    tracing::warn!(path, %error, "pidfile: the number of the process is not written");
                }
            }
        }
        self.systemd.ready();
        Ok(())
    }

    /// Reports that the server is about to end.
    pub fn stopping(&self) {
        self.systemd.stopping();
    }

    fn write_number(&self, path: &str) -> Result<()> {
        let (directory, name) = split(path);
        self.host.wait(replace_file(self.host.fs.as_ref(), directory, name, own_number()))
    }

    /// Another server, such as Redis with the same configuration, may have written the file since.
    fn has_own_number(&self, path: &str) -> bool {
        let own = own_number();
        self.host.wait(read_file(self.host.fs.as_ref(), path, own.len())).is_ok_and(|it| it == own)
    }
}

fn own_number() -> Vec<u8> {
    format!("{}\n", std::process::id()).into_bytes()
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        if let Some(path) =
            self.pid_file.as_ref().filter(|it| self.has_written && self.has_own_number(it))
        {
            // The file may have been removed already.
            let _ = self.host.fs.remove_file(path);
        }
    }
}
