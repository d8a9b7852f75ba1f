//! Patterns of `LIKE`: `%` is any number of characters, `_` is one character. See JMS 1.1, 3.8.1.2.

/// A part of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Piece {
    Character(char),
    One,
    Any,
}

/// A pattern, as a list of its parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pattern(Vec<Piece>);

impl Pattern {
    /// Parse a pattern. A character behind the escape character stands for itself. `None` if the escape
    /// character is the last one.
    pub(super) fn new(text: &str, escape: Option<char>) -> Option<Pattern> {
        let mut pieces = Vec::new();
        let mut characters = text.chars();
        while let Some(character) = characters.next() {
            let piece = match character {
                _ if Some(character) == escape => Piece::Character(characters.next()?),
                '%' => Piece::Any,
                '_' => Piece::One,
                other => Piece::Character(other),
            };
            // Two `%` in a row mean the same as one.
            if piece != Piece::Any || pieces.last() != Some(&Piece::Any) {
                pieces.push(piece);
            }
        }
        Some(Pattern(pieces))
    }

    /// Whether the pattern matches the whole text. Each comparison of a character reduces `budget`. When that
    /// is spent, the result is false: a pattern with many `%` can need very many comparisons for a long text.
    pub(super) fn matches(&self, text: &str, budget: &mut usize) -> bool {
        let (mut piece, mut rest) = (0, text.chars());
        // After a `%`: the part behind it, and where in the text this part was last tried.
        let mut again: Option<(usize, std::str::Chars<'_>)> = None;
        while *budget > 0 {
            *budget -= 1;
            let before = rest.clone();
            match (self.0.get(piece), rest.next()) {
                (Some(Piece::Any), _) => {
                    piece += 1;
                    rest = before;
                    again = Some((piece, rest.clone()));
                }
                (None, None) => return true,
                (Some(Piece::One), Some(_)) => piece += 1,
                (Some(Piece::Character(wanted)), Some(found)) if *wanted == found => piece += 1,
                (_, None) => return false,
                (_, Some(_)) => {
                    // Let the last `%` match one more character.
                    let Some((from, start)) = &mut again else { return false };
                    start.next();
                    (piece, rest) = (*from, start.clone());
                }
            }
        }
        false
    }
}
