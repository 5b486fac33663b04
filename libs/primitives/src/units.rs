//! [`Units`]: whole numbers with a unit, such as `64MiB`.

/// Sizes in bytes, as engine URLs and command lines have them.
pub const BYTES: Units = Units(&[
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("B", 1),
    ("", 1),
]);

/// A notation: the names of its units with their factors, the largest first.
#[derive(Debug, Clone, Copy)]
pub struct Units(pub &'static [(&'static str, u64)]);

impl Units {
    /// Parses digits and the name of a unit. Returns `None` for any other text, and for a quantity
    /// that `T` cannot hold.
    pub fn parse<T: TryFrom<u64>>(self, text: &str) -> Option<T> {
        let (digits, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
        let (_, factor) = self.0.iter().find(|(name, _)| *name == unit)?;
        digits.parse::<u64>().ok()?.checked_mul(*factor)?.try_into().ok()
    }

    /// Formats a quantity in the largest unit that divides it.
    pub fn format(self, quantity: u64) -> String {
        let unit = self.0.iter().find(|(_, factor)| quantity.is_multiple_of(*factor));
        let (name, factor) = unit.copied().unwrap_or(("", 1));
        format!("{}{name}", quantity / factor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_digits_and_a_known_unit() {
        for (text, bytes) in [("1025B", 1025), ("1536KiB", 3 << 19), ("2TiB", 2 << 40)] {
            assert_eq!(BYTES.parse(text), Some(bytes));
            assert_eq!(BYTES.format(bytes), text);
        }
        assert_eq!(BYTES.parse("007"), Some(7));
        for text in ["", "KiB", "+1", "-1", "1 KiB", "1kib", "1.5MiB", "1é", "16777216TiB"] {
            assert_eq!(BYTES.parse::<u64>(text), None, "{text}");
        }
        assert_eq!(BYTES.parse::<u32>("4GiB"), None);
    }
}
