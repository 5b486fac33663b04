//! Compares filters and sketches, each as far as two servers that got the same commands agree.

use ferrokit_engine::Result;

use super::module_values::number;
use super::pair::{Difference, Pair};
use super::peer::Value;

const ITEMS: &str = "Number of items inserted";
const BLOOM_FIELDS: [&str; 4] = ["Capacity", "Number of filters", ITEMS, "Expansion rate"];
const CUCKOO_FIELDS: [&str; 6] = [
    "Number of buckets",
    "Number of filters",
    ITEMS,
    "Bucket size",
    "Expansion rate",
    "Max iterations",
];
/// The iterator of SCANDUMP behind the header of a filter.
const FIRST_BYTE: i64 = 1;
/// No command lists the counters of a count-min sketch, so it is asked for this many made-up items.
const PROBES: usize = 4096;
const QUANTILES: [f64; 9] = [0.01, 0.05, 0.1, 0.25, 0.5, 0.75, 0.9, 0.95, 0.99];
/// Two t-digests may differ in the quantile of a value by this, divided by their compression.
const RANK_ERROR: f64 = 10.0;

impl Pair<'_> {
    pub(super) fn compare_bloom_filters(&mut self, key: &[u8]) -> Result<Option<Difference>> {
        self.compare_filters(key, [b"BF.INFO", b"BF.SCANDUMP"], &BLOOM_FIELDS)
    }

    pub(super) fn compare_cuckoo_filters(&mut self, key: &[u8]) -> Result<Option<Difference>> {
        self.compare_filters(key, [b"CF.INFO", b"CF.SCANDUMP"], &CUCKOO_FIELDS)
    }

    pub(super) fn compare_count_min_sketches(&mut self, key: &[u8]) -> Result<Option<Difference>> {
        let described = self.ask(&[b"CMS.INFO", key])?;
        let probes: Vec<_> = (0..PROBES).map(|probe| probe.to_string()).collect();
        let counts = self.ask(&request(b"CMS.QUERY", key, &probes))?;
        let fields = ["width", "depth", "count"];
        let in_fields = Difference::in_fields(&fields, described.each_ref(), "the sketch");
        Ok(in_fields.or_else(|| Difference::between("the counters differ", counts)))
    }

    /// Counts decay by chance, also on a replica of Redis. So only the length of the lists must agree.
    pub(super) fn compare_top_k_sketches(&mut self, key: &[u8]) -> Result<Option<Difference>> {
        let described = self.ask(&[b"TOPK.INFO", key])?;
        let lists = self.ask(&[b"TOPK.LIST", key])?;
        let decays = described.each_ref().map(|it| number(it.field("decay")).to_bits());
        let lengths = lists.each_ref().map(|it| it.items().len());
        Ok(Difference::in_fields(&["k", "width", "depth"], described.each_ref(), "the sketch")
            .or_else(|| Difference::between("decay of the sketch differs", decays))
            .or_else(|| Difference::between("the lists differ in length", lengths)))
    }

    pub(super) fn compare_digests(&mut self, key: &[u8]) -> Result<Option<Difference>> {
        let described = self.ask(&[b"TDIGEST.INFO", key])?;
        let fields = ["Compression", "Observations"];
        let mut difference = Difference::in_fields(&fields, described.each_ref(), "the digest");
        for command in [b"TDIGEST.MIN", b"TDIGEST.MAX"] {
            let [one, other] = self.ask(&[command, key])?.each_ref().map(number);
            if one != other && !(one.is_nan() && other.is_nan()) {
                difference.get_or_insert(Difference::new("the extremes differ", &one.to_bits()));
            }
        }
        // Each value of the first digest must lie between two neighbouring ones of the second.
        let compression = described[0].field("Compression").integer().unwrap_or(1);
        let error = RANK_ERROR / compression as f64;
        let mut ask = |side: usize, shift: f64| {
            let quantiles = QUANTILES.map(|it| (it + shift).clamp(0.0, 1.0).to_string());
            self.peers[side].ask(&request(b"TDIGEST.QUANTILE", key, &quantiles))
        };
        let values = ask(0, 0.0)?;
        let lows = ask(1, -error)?;
        let highs = ask(1, error)?;
        let is_outside = |index| {
            let value = number(values.at(index));
            value < number(lows.at(index)) || value > number(highs.at(index))
        };
        let differs = (0..QUANTILES.len()).any(is_outside);
        Ok(difference.or_else(|| differs.then(|| Difference::new("the quantiles differ", &values))))
    }

    fn compare_filters(
        &mut self,
        key: &[u8],
        [info, scan_dump]: [&[u8]; 2],
        fields: &[&str],
    ) -> Result<Option<Difference>> {
        let described = self.ask(&[info, key])?;
        let difference = Difference::in_fields(fields, described.each_ref(), "the filter");
        // Redis has no chunks of an empty cuckoo filter.
        if difference.is_some() || described[0].field(ITEMS) == &Value::Integer(0) {
            return Ok(difference);
        }
        // The chunks of the two have different lengths, so each is read at its own pace.
        let mut iterators = [FIRST_BYTE; 2];
        let mut unread = [Vec::new(), Vec::new()];
        loop {
            for side in [0, 1] {
                if unread[side].is_empty() {
                    let iterator = iterators[side].to_string();
                    let chunk = self.peers[side].ask(&[scan_dump, key, iterator.as_bytes()])?;
                    iterators[side] = chunk.at(0).integer().unwrap_or(0);
                    unread[side] = chunk.at(1).bytes().to_vec();
                }
            }
            let len = unread[0].len().min(unread[1].len());
            if len == 0 {
                return Ok(Difference::between("the filters differ in size", unread));
            }
            let pieces = unread.each_ref().map(|bytes| &bytes[..len]);
            if let Some(difference) = Difference::between("the filters differ", pieces) {
                return Ok(Some(difference));
            }
            unread.iter_mut().for_each(|bytes| drop(bytes.drain(..len)));
        }
    }
}

fn request<'a>(command: &'a [u8], key: &'a [u8], arguments: &'a [String]) -> Vec<&'a [u8]> {
    [command, key].into_iter().chain(arguments.iter().map(String::as_bytes)).collect()
}
