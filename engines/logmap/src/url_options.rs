//! [`URL_OPTIONS`]: the source of this engine's part of the reference of URLs.

use ferrokit_engine::UrlOption;

/// The options that [`LogMapConfig::from_url`](crate::LogMapConfig::from_url) takes.
pub const URL_OPTIONS: &[UrlOption] = &[UrlOption {
    name: "log_segment",
    values: "size, 4KiB to 1TiB",
    default: "`64MiB`",
    meaning: "The size of a file of the log. The log is rewritten when it is longer than \
                  twice the live data plus two files.",
}];
