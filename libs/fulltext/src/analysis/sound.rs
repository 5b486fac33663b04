//! How a word sounds: its primary code by Double Metaphone (Lawrence Philips, 2000).
//!
//! Each rule gives the sounds of the letters at the cursor, and how many letters it takes. `X` is
//! the sound of "sh", and `0` that of "th".

/// Shorter words sound like too many others.
const MIN_LETTERS: usize = 3;
const C_CEDILLA: u8 = 0xc7;
const N_TILDE: u8 = 0xd1;

type Rule = (&'static str, usize);

/// `None` for a word that is short, or has no Latin letters.
pub(super) fn sound_of(word: &str) -> Option<String> {
    let latin = |letter| u8::try_from(letter).unwrap_or(b'?');
    let mut letters: Vec<u8> = word.to_uppercase().chars().map(latin).collect();
    let len = letters.len();
    if len < MIN_LETTERS {
        return None;
    }
    let is_slavic = word.contains(['w', 'k']) || word.contains("cz");
    letters.push(b' ');
    let mut cursor = Cursor { letters, at: 0, is_slavic };
    cursor.at = usize::from(cursor.has(0, "GN|KN|PN|WR|PS"));
    let mut code = String::new();
    while cursor.at < len {
        let (sounds, taken) = cursor.rule();
        code.push_str(sounds);
        cursor.at += taken;
    }
    (!code.is_empty()).then_some(code)
}

struct Cursor {
    /// Capitals in Latin-1, and then a space.
    letters: Vec<u8>,
    at: usize,
    /// Whether the word looks Slavic or Germanic.
    is_slavic: bool,
}

impl Cursor {
    /// Whether one of the alternatives, which `|` separates, begins at an offset from the cursor.
    fn has(&self, offset: isize, alternatives: &str) -> bool {
        let rest = self.at.checked_add_signed(offset).and_then(|at| self.letters.get(at..));
        rest.is_some_and(|rest| alternatives.split('|').any(|it| rest.starts_with(it.as_bytes())))
    }

    fn begins(&self, alternatives: &str) -> bool {
        self.has(-self.at.cast_signed(), alternatives)
    }

    fn has_vowel(&self, offset: isize) -> bool {
        self.has(offset, "A|E|I|O|U|Y")
    }

    fn is_last(&self) -> bool {
        self.has(1, " ")
    }

    /// Also takes the next letter if it is one of the silent ones.
    fn merging(&self, sounds: &'static str, silent: &str) -> Rule {
        (sounds, 1 + usize::from(self.has(1, silent)))
    }

    fn rule(&self) -> Rule {
        let is_first = self.at == 0;
        match self.letters[self.at] {
            _ if is_first && self.has_vowel(0) => ("A", 1),
            b'B' => self.merging("P", "B"),
            b'C' => self.c(),
            C_CEDILLA => ("S", 1),
            b'D' if self.has(0, "DGI|DGE|DGY") => ("J", 3),
            b'D' if self.has(1, "G") => ("TK", 2),
            b'D' => self.merging("T", "T|D"),
            b'F' => self.merging("F", "F"),
            b'G' => self.g(),
            b'H' if (is_first || self.has_vowel(-1)) && self.has_vowel(1) => ("H", 2),
            b'J' => self.j(),
            b'K' => self.merging("K", "K"),
            b'L' => self.merging("L", "L"),
            b'M' if self.has(-1, "UMB |UMBER") => ("M", 2),
            b'M' => self.merging("M", "M"),
            b'N' => self.merging("N", "N"),
            N_TILDE => ("N", 1),
            b'P' if self.has(1, "H") => ("F", 2),
            b'P' => self.merging("P", "P|B"),
            b'Q' => self.merging("K", "Q"),
            b'R' if self.has(-2, "IER ") && !self.is_slavic && !self.has(-4, "ME|MA") => ("", 1),
            b'R' => self.merging("R", "R"),
            b'S' => self.s(),
            b'T' if self.has(0, "TION|TIA|TCH") => ("X", 3),
            b'T' if self.has(0, "TH|TTH") => {
                (if self.has(2, "OM|AM") || self.begins("SCH") { "T" } else { "0" }, 2)
            }
            b'T' => self.merging("T", "T|D"),
            b'V' => self.merging("F", "V"),
            b'W' if self.has(1, "R") => ("R", 2),
            b'W' if self.has(0, "WICZ|WITZ") && !self.begins("SCH") => {
                (if is_first { "ATS" } else { "TS" }, 4)
            }
            b'W' if is_first && (self.has_vowel(1) || self.has(1, "H")) => ("A", 1),
            b'X' if is_first => ("S", 1),
            b'X' if self.has(-2, "AUX |OUX ") => ("", 1),
            b'X' => self.merging("KS", "C|X"),
            b'Z' if self.has(1, "H") => ("J", 2),
            b'Z' => self.merging("S", "Z"),
            _ => ("", 1),
        }
    }

    fn c(&self) -> Rule {
        let is_germanic = self.at > 1
            && !self.has_vowel(-2)
            && self.has(-1, "ACH")
            && (!self.has(2, "I|E") || self.has(-2, "BACHER|MACHER"));
        if is_germanic || self.has(0, "CHIA") {
            ("K", 2)
        } else if self.at == 0 && self.has(0, "CAESAR") {
            ("S", 2)
        } else if self.has(1, "H") {
            (if self.is_hard_ch() { "K" } else { "X" }, 2)
        } else if self.has(1, "Z") && !self.has(-2, "WICZ") {
            ("S", 2)
        } else if self.has(1, "CIA") {
            ("X", 3)
        } else if self.has(1, "C") && !(self.at == 1 && self.begins("M")) {
            self.double_c()
        } else if self.has(1, "K|G|Q") {
            ("K", 2)
        } else if self.has(1, "I|E|Y") {
            ("S", 2)
        } else {
            ("K", 1 + usize::from(self.has(1, "C") && !self.has(1, "CE|CI")))
        }
    }

    fn is_hard_ch(&self) -> bool {
        let is_first = self.at == 0;
        let is_greek = is_first && self.has(2, "ARAC|ARIS|OR|YM|IA|EM") && !self.has(0, "CHORE");
        let ends_syllable =
            (is_first || self.has(-1, "A|O|U|E")) && self.has(2, "L|R|N|M|B|H|F|V|W| ");
        is_greek
            || ends_syllable
            || !is_first && self.has(0, "CHAE")
            || self.begins("SCH|MC")
            || self.has(-2, "ORCHES|ARCHIT|ORCHID")
            || self.has(2, "T|S")
    }

    fn double_c(&self) -> Rule {
        if !self.has(2, "I|E|H") || self.has(2, "HU") {
            return ("K", 2);
        }
        let is_english = self.at == 1 && self.begins("A") || self.has(-1, "UCCEE|UCCES");
        (if is_english { "KS" } else { "X" }, 3)
    }

    fn g(&self) -> Rule {
        if self.has(1, "H") {
            return (self.gh(), 2);
        }
        if self.has(1, "N") {
            let is_spoken =
                self.is_slavic || self.at == 1 && self.has_vowel(-1) || self.has(2, "EY");
            return (if is_spoken { "KN" } else { "N" }, 2);
        }
        if self.has(1, "LI") && !self.is_slavic {
            return ("KL", 2);
        }
        let is_hard_start = self.at == 0 && self.has(1, "Y|ES|EP|EB|EL|EY|IB|IL|IN|IE|EI|ER");
        let is_hard_inside = self.has(1, "ER|Y")
            && !self.begins("DANGER|RANGER|MANGER")
            && !self.has(-1, "E|I|RGY|OGY");
        if is_hard_start || is_hard_inside {
            ("K", 2)
        } else if self.has(1, "E|I|Y") || self.has(-1, "AGGI|OGGI") {
            (if self.begins("SCH") || self.has(1, "ET") { "K" } else { "J" }, 2)
        } else {
            self.merging("K", "G")
        }
    }

    fn gh(&self) -> &'static str {
        if self.at == 0 && self.has(2, "I") {
            "J"
        } else if !self.has_vowel(-1) {
            "K"
        } else if self.has(-2, "B|H|D") || self.has(-3, "B|H|D") || self.has(-4, "B|H") {
            ""
        } else if self.has(-1, "U") && self.has(-3, "C|G|L|R|T") {
            "F"
        } else if self.has(-1, "I") {
            ""
        } else {
            "K"
        }
    }

    fn j(&self) -> Rule {
        if self.has(0, "JOSE") {
            return (if self.at == 0 && self.has(4, " ") { "H" } else { "J" }, 1);
        }
        let is_silent = self.has(1, "L|T|K|S|N|M|B|Z") || self.has(-1, "S|K|L");
        self.merging(if is_silent && self.at > 0 && !self.is_last() { "" } else { "J" }, "J")
    }

    fn s(&self) -> Rule {
        if self.has(-1, "ISL|YSL") || self.has(-2, "AIS |OIS ") {
            ("", 1)
        } else if self.at == 0 && self.has(0, "SUGAR") {
            ("X", 1)
        } else if self.has(1, "H") {
            (if self.has(2, "EIM|OEK|OLM|OLZ") { "S" } else { "X" }, 2)
        } else if self.has(1, "IO|IA|CI|CE|CY") {
            ("S", 3)
        } else if self.has(1, "CH") && !self.has(3, "OO|UY|ED|EM") {
            ("X", 3)
        } else if self.has(1, "C") {
            ("SK", 3)
        } else {
            self.merging("S", "S|Z")
        }
    }
}
