//! [`Options`]: every option of a serving node. The comments are its help.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{ArgAction, Args, ValueEnum};
use ferrokit_node::Config;
use ferrokit_service::log::{Format, LevelFilter, Log};

use crate::Outcome;
use crate::budget::Budget;
use crate::cluster_options::ClusterOptions;
use crate::secrets::{Kind, Secret};
use crate::units::{Size, Time};

#[derive(Args)]
pub(crate) struct Options {
    /// A file of options in TOML
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// The engine, its directory and its options
    #[arg(long, value_name = "URL", default_value_t = Config::default().engine)]
    engine: String,
    /// The memory that the default sizes follow [default: that of the control group or the machine]
    #[arg(long, value_name = "SIZE")]
    memory_budget: Option<Size>,
    /// Where clients connect, separated by commas. Only loopback works without tokens or TLS
    #[arg(long, value_name = "IP:PORT", action = ArgAction::Set, value_delimiter = ',')]
    #[arg(default_values_t = Config::default().listen)]
    listen: Vec<SocketAddr>,
    /// Threads that serve connections, and in a cluster as many for the replicas (with 1, the same one); 0 follows the cores
    #[arg(long, value_name = "NUMBER", default_value_t = Config::default().threads)]
    threads: usize,
    /// Tokens, one on each line. A client that presents one has all rights
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Named users in TOML, with their tokens or certificates and their rights
    #[arg(long, value_name = "FILE")]
    users_file: Option<PathBuf>,
    /// The node's certificate chain in PEM. With it, only TLS is served
    #[arg(long, value_name = "FILE")]
    tls_cert_file: Option<PathBuf>,
    /// The private key of that certificate in PEM
    #[arg(long, value_name = "FILE")]
    tls_key_file: Option<PathBuf>,
    /// Authorities in PEM. A client must present a certificate from one of them
    #[arg(long, value_name = "FILE")]
    tls_client_ca_file: Option<PathBuf>,
    /// How often the files of tokens, users and certificates are read again; 0s is only at SIGHUP
    #[arg(long, value_name = "TIME", default_value = "1s")]
    pub(crate) reload_period: Time,
    /// The most connections at a time
    #[arg(long, value_name = "NUMBER", default_value_t = Config::default().max_connections)]
    max_connections: usize,
    /// The most watches at a time
    #[arg(long, value_name = "NUMBER", default_value_t = Config::default().max_watches)]
    max_watches: usize,
    /// The most backups at a time
    #[arg(long, value_name = "NUMBER", default_value_t = Config::default().max_backups)]
    max_backups: usize,
    /// The most streams of commits at a time
    #[arg(long, value_name = "NUMBER", default_value_t = Config::default().max_commit_streams)]
    max_commit_streams: usize,
    /// How long commits are kept for streams; 0s keeps none, and refuses streams
    #[arg(long, value_name = "TIME", default_value = "0s")]
    commit_retention: Time,
    /// The most bytes of kept commits, on one machine or in each range of a cluster
    #[arg(long, value_name = "SIZE")]
    #[arg(default_value_t = Size(Config::default().commit_retention_bytes as usize))]
    commit_retention_bytes: Size,
    /// Memory for requests and answers in flight [default: 1/8 of the budget, 64MiB to 256MiB]
    #[arg(long, value_name = "SIZE")]
    buffer_bytes: Option<Size>,
    /// How long a transaction may take from its first read
    #[arg(long, value_name = "TIME", default_value_t = Time(Config::default().transaction_age))]
    transaction_age: Time,
    /// How long a handshake, half a request or an unread answer is waited for
    #[arg(long, value_name = "TIME", default_value_t = Time(Config::default().stall_timeout))]
    stall_timeout: Time,
    /// How long calls may go on after SIGTERM
    #[arg(long, value_name = "TIME", default_value = "10s")]
    pub(crate) shutdown_timeout: Time,
    /// Where /metrics and /health are served over HTTP, without authentication
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) metrics_addr: Option<String>,
    /// A file for the log instead of standard error. SIGHUP opens it again
    #[arg(long, value_name = "FILE")]
    logfile: Option<String>,
    /// The least important events that are logged
    #[arg(long, value_name = "LEVEL", value_enum, default_value = "info")]
    loglevel: LogLevel,
    /// The format of the log
    #[arg(long, value_name = "FORMAT", value_enum, default_value = "text")]
    log_format: LogFormat,
    #[command(flatten)]
    cluster: ClusterOptions,
}

#[derive(Clone, Copy, ValueEnum)]
enum LogLevel {
    Trace,
    Debug,
    Info,
    Warn,
    Error,
    Off,
}

#[derive(Clone, Copy, ValueEnum)]
enum LogFormat {
    Text,
    Json,
}

impl Options {
    pub(crate) fn start_log(&self) -> Outcome<Log> {
        let level = match self.loglevel {
            LogLevel::Trace => LevelFilter::TRACE,
            LogLevel::Debug => LevelFilter::DEBUG,
            LogLevel::Info => LevelFilter::INFO,
            LogLevel::Warn => LevelFilter::WARN,
            LogLevel::Error => LevelFilter::ERROR,
            LogLevel::Off => LevelFilter::OFF,
        };
        let format = match self.log_format {
            LogFormat::Text => Format::Text,
            LogFormat::Json => Format::Json,
        };
        Ok(Log::start(self.logfile.as_deref().unwrap_or_default(), level, format)?)
    }

    pub(crate) fn budget(&self) -> Budget {
        Budget::new(self.memory_budget)
    }

    /// The library's configuration.
    pub(crate) fn node_config(&self, secrets: &[Secret]) -> Outcome<Config> {
        let budget = self.budget();
        let mut config = budget.config();
        config.engine.clone_from(&self.engine);
        config.listen.clone_from(&self.listen);
        config.threads = self.threads;
        config.max_connections = self.max_connections;
        config.max_watches = self.max_watches;
        config.max_backups = self.max_backups;
        config.max_commit_streams = self.max_commit_streams;
        config.commit_retention = self.commit_retention.0;
        config.commit_retention_bytes = self.commit_retention_bytes.0 as u64;
        config.buffer_bytes = self.buffer_bytes.map_or(config.buffer_bytes, |it| it.0);
        config.transaction_age = self.transaction_age.0;
        config.stall_timeout = self.stall_timeout.0;
        config.cluster = self.cluster.config(budget.log_bytes())?;
        for secret in secrets {
            let applied = secret.apply(&secret.texts, &mut config);
            applied.map_err(|why| format!("{}: {why}", secret.name()))?;
        }
        Ok(config)
    }

    /// Reads the files of all secrets.
    pub(crate) fn secrets(&self) -> Outcome<Vec<Secret>> {
        let tls = [
            ("tls-cert-file", &self.tls_cert_file),
            ("tls-key-file", &self.tls_key_file),
            ("tls-client-ca-file", &self.tls_client_ca_file),
        ];
        // The parser cannot check this: the files may be named by different sources.
        if !matches!(tls.map(|(_, path)| path), [None, None, None] | [Some(_), Some(_), _]) {
            return Err("TLS needs both --tls-cert-file and --tls-key-file".into());
        }
        let mut secrets = Vec::new();
        secrets.extend(Secret::open(Kind::Tls, &tls)?);
        secrets.extend(Secret::open(Kind::Tokens, &[("token-file", &self.token_file)])?);
        secrets.extend(Secret::open(Kind::Users, &[("users-file", &self.users_file)])?);
        secrets.extend(self.cluster.secrets()?);
        Ok(secrets)
    }
}
