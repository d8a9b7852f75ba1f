//! Branch identifiers (xids), in the form that transaction managers send and in a human-readable form.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The name of a branch, as its transaction manager gives it (X/Open XA, `XID`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Xid {
    /// A number that says how the manager makes its names.
    pub format: u32,
    /// The name of the global transaction, at most 255 bytes.
    pub global: Box<[u8]>,
    /// The name of the branch within it, at most 255 bytes.
    pub branch: Box<[u8]>,
}

/// `FORMAT:GLOBAL:BRANCH`, format in decimal and the others in hexadecimal digits; [`Xid::from_str`] reads it.
impl fmt::Display for Xid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.format)?;
        for part in [&self.global, &self.branch] {
            f.write_str(":")?;
            part.iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        }
        Ok(())
    }
}

/// The text is not the name of a branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected FORMAT:GLOBAL:BRANCH, a number and two hexadecimal strings")]
pub struct NoXid;

impl FromStr for Xid {
    type Err = NoXid;

    fn from_str(text: &str) -> Result<Self, NoXid> {
        let mut parts = text.split(':');
        let mut next = || parts.next().ok_or(NoXid);
        let xid = Xid {
            format: next()?.parse().map_err(|_| NoXid)?,
            global: from_digits(next()?)?,
            branch: from_digits(next()?)?,
        };
        if parts.next().is_some() { Err(NoXid) } else { Ok(xid) }
    }
}

fn from_digits(text: &str) -> Result<Box<[u8]>, NoXid> {
    let digits: Option<Vec<u32>> = text.chars().map(|digit| digit.to_digit(16)).collect();
    let digits = digits.ok_or(NoXid)?;
    if !digits.len().is_multiple_of(2) {
        return Err(NoXid);
    }
    Ok(digits.as_chunks().0.iter().map(|[high, low]| (high << 4 | low) as u8).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_branch_name_can_be_read_from_its_text() {
        let xid = Xid { format: 131_077, global: Box::from(*b"\x00\xffz"), branch: Box::default() };
        assert_eq!(xid.to_string(), "131077:00ff7a:");
        assert_eq!("131077:00ff7a:".parse(), Ok(xid));
        for text in ["", "1", "1:aa", "x:aa:bb", "1:a:bb", "1:zz:bb", "1:aa:bb:cc"] {
            assert_eq!(text.parse::<Xid>(), Err(NoXid), "{text}");
        }
    }
}
