//! The refusals. Most texts are those of Redis, which clients compare.

ferrokit_module::refusals! {
    NoSuchKey {
        NO_FILTER = "ERR not found";
        NO_CUCKOO_FILTER = "Not found";
        NO_SKETCH = "CMS: key does not exist";
        NO_TOP_K = "TopK: key does not exist";
        NO_DIGEST = "ERR T-Digest: key does not exist";
    }
    KeyExists {
        FILTER_EXISTS = "ERR item exists";
        SKETCH_EXISTS = "CMS: key already exists";
        TOP_K_EXISTS = "TopK: key already exists";
        DIGEST_EXISTS = "ERR T-Digest: key already exists";
    }
    InvalidArgument {
        ERROR_RATE_RANGE = "ERR error rate must be between 0 and 1, exclusive";
        NO_CAPACITY = "ERR (capacity should be larger than 0)";
        BAD_CHUNK = "ERR received bad data";
        CHUNK_OUTSIDE = "ERR invalid offset - the chunk lies outside the filter";
        CUCKOO_CAPACITY = "Capacity must be at least (BucketSize * 2)";
        out_of_range(option, least, most) =
            "{option}: value must be an integer between {least} and {most}, inclusive.";
        SKETCH_WIDTH = "CMS: invalid width";
        SKETCH_DEPTH = "CMS: invalid depth";
        SKETCH_ERROR = "CMS: invalid overestimation value";
        SKETCH_PROBABILITY = "CMS: invalid prob value";
        SKETCHES_DIFFER = "CMS: width/depth is not equal";
        NO_SKETCHES = "CMS: Number of keys must be positive";
        TOP_K_COUNT = "TopK: invalid k";
        TOP_K_WIDTH = "TopK: invalid width";
        TOP_K_DEPTH = "TopK: invalid depth";
        TOP_K_DECAY = "TopK: invalid decay value. must be '<= 1' & '> 0'";
        TOP_K_INCREMENT =
            "TopK: increment must be an integer greater or equal to 0 and smaller or equal to 100,000";
        NO_COMPRESSION = "ERR T-Digest: compression parameter needs to be a positive integer";
        NO_DIGESTS = "ERR T-Digest: numkeys needs to be a positive integer";
        QUANTILE_RANGE = "ERR T-Digest: quantile should be in [0,1]";
        CUT_RANGE = "ERR T-Digest: low_cut_percentile and high_cut_percentile should be in [0,1]";
        CUT_ORDER = "ERR T-Digest: low_cut_percentile should be lower than high_cut_percentile";
    }
    NotFinite {
        NOT_FINITE = "ERR T-Digest: val parameter needs to be a finite number";
    }
    Overflow {
        MERGE_OVERFLOW = "CMS: MERGE overflow";
        WEIGHT_OVERFLOW = "ERR T-Digest: overflow detected";
    }
    LimitExceeded {
        TOO_LARGE = "ERR the filter or sketch would be larger than 1 TiB";
        compression_above(most) = "ERR T-Digest: compression parameter must be at most {most}";
    }
    Unsupported {
        FOREIGN_PAYLOAD = "ERR this version of Redis' filter or sketch cannot be read";
    }
    Damaged {
        DAMAGED = "ERR the filter or sketch is damaged, or a later version has written it";
    }
}
