//! Case folding: all spellings of a word that differ only in case become one.

use super::Language;

/// It follows `i` or `I` in the decomposed form of `İ`.
const DOT_ABOVE: char = '\u{307}';

/// Appends a character in its folded form.
pub(super) fn push_folded(word: &mut String, character: char, language: Language) {
    match character {
        'I' if language.has_dotless_i() => word.push('ı'),
        '\0'..='\x7f' => word.push(character.to_ascii_lowercase()),
        'İ' => word.push('i'),
        'ı' => word.push('ı'),
        DOT_ABOVE if word.ends_with(['i', 'ı']) => {
            word.pop();
            word.push('i');
        }
        _ => word.extend(capital_of(character).to_lowercase()),
    }
}

/// Small letters that share a capital, such as `σ` and `ς`, meet there. A letter whose capital
/// is two letters, such as `ß`, stays.
fn capital_of(character: char) -> char {
    let mut capital = character.to_uppercase();
    if capital.len() == 1 { capital.next().unwrap_or(character) } else { character }
}
