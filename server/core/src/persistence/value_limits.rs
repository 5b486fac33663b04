//! Hands the parameters that bound values to the store.

use ferrokit_redis::EncodingLimit;

use super::Persistence;

impl Persistence {
    /// Allows strings to be as long as arguments.
    pub(crate) fn apply_string_limit(&self) {
        self.store().set_string_bytes_max(self.settings.parse_limits().bulk_bytes as usize);
    }

    /// Applies the sizes up to which values have their compact encodings.
    pub(crate) fn apply_encoding_limits(&self) {
        let bytes = usize::try_from(self.settings.hll_sparse_max_bytes.get()).unwrap_or(usize::MAX);
        self.store().set_sparse_sketch_bytes_max(bytes);
        let settings = &self.settings;
        for (limit, value) in [
            (EncodingLimit::HashEntries, settings.hash_max_listpack_entries.get()),
            (EncodingLimit::HashValue, settings.hash_max_listpack_value.get().cast_signed()),
            (EncodingLimit::ListSize, settings.list_max_listpack_size.get()),
            (EncodingLimit::IntsetEntries, settings.set_max_intset_entries.get()),
            (EncodingLimit::SetEntries, settings.set_max_listpack_entries.get()),
            (EncodingLimit::SetValue, settings.set_max_listpack_value.get()),
            (EncodingLimit::SortedSetEntries, settings.zset_max_listpack_entries.get()),
            (EncodingLimit::SortedSetValue, settings.zset_max_listpack_value.get().cast_signed()),
            (EncodingLimit::StreamNodeBytes, settings.stream_node_max_bytes.get().cast_signed()),
            (EncodingLimit::StreamNodeEntries, settings.stream_node_max_entries.get()),
            (EncodingLimit::StreamMessageSecs, settings.stream_idmp_duration.get()),
            (EncodingLimit::StreamMessages, settings.stream_idmp_maxsize.get()),
        ] {
            self.store().set_encoding_limit(limit, value);
        }
    }
}
