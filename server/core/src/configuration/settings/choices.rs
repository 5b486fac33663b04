//! The enumerations of parameters that take one of a few names, in Redis' order.

use ferrokit_redis::EvictionPolicy;

use super::value::Alternatives;
use crate::configuration::config::AppendFsync;

/// Declares an enumeration with the names of its values.
#[macro_export]
macro_rules! alternatives {
    ($($(#[$attribute:meta])* $name:ident { $($(#[$note:meta])* $value:ident = $text:literal,)+ })+) => {
        $(
            $(#[$attribute])*
            #[derive(Debug, Clone, Copy, PartialEq, Eq)]
            pub enum $name { $($(#[$note])* $value,)+ }

            impl $crate::configuration::settings::value::Alternatives for $name {
                const ALL: &'static [Self] = &[$(Self::$value,)+];
                const NAMES: &'static [&'static str] = &[$($text,)+];
            }
        )+
    };
}

impl Alternatives for AppendFsync {
    const ALL: &'static [Self] = &[Self::EverySecond, Self::Always, Self::No];
    const NAMES: &'static [&'static str] = &["everysec", "always", "no"];
}

impl Alternatives for EvictionPolicy {
    const ALL: &'static [Self] = &[
        Self::VolatileLru,
        Self::VolatileLfu,
        Self::VolatileRandom,
        Self::VolatileTtl,
        Self::AllKeysLru,
        Self::AllKeysLfu,
        Self::AllKeysRandom,
        Self::NoEviction,
    ];
    const NAMES: &'static [&'static str] = &[
        "volatile-lru",
        "volatile-lfu",
        "volatile-random",
        "volatile-ttl",
        "allkeys-lru",
        "allkeys-lfu",
        "allkeys-random",
        "noeviction",
    ];
}

alternatives! {
    /// `loglevel`.
    LogLevel {
        Debug = "debug",
        Verbose = "verbose",
        Notice = "notice",
        Warning = "warning",
        Nothing = "nothing",
    }
    /// `acl-pubsub-default`: the channels of a new user.
    ChannelDefault {
        All = "allchannels",
        None = "resetchannels",
    }
    /// `tls-auth-clients`: whether a client must show a certificate.
    ClientAuth {
        No = "no",
        Yes = "yes",
        Optional = "optional",
    }
    /// `log-format`.
    LogFormat {
        Text = "text",
        Json = "json",
    }
    /// `io`: how files are reached.
    Io {
        Auto = "auto",
        Uring = "uring",
        Threads = "threads",
    }
    /// `supervised`: whether systemd is told of readiness.
    Supervised {
        /// If systemd started the process.
        Auto = "auto",
        Systemd = "systemd",
        No = "no",
    }
    /// Which connections may use features that can do harm: `enable-debug-command`,
    /// `enable-protected-configs`.
    Access {
        No = "no",
        Yes = "yes",
        /// Connections from this machine.
        Local = "local",
    }
}
