//! Confirmation of bulk actions.

use std::io::{self, BufRead, IsTerminal as _, Write};

use anyhow::bail;

use crate::config::options::usage::BadUsage;

/// Succeeds if the operator types the count. `verb` is the action's past participle.
pub(crate) fn confirm(question: &str, count: usize, verb: &str) -> anyhow::Result<()> {
    if !io::stdin().is_terminal() {
        return Err(BadUsage::new(format!("{question}: confirm with --yes, or preview with --dry-run")).into());
    }
    if is_confirmed(question, count, &mut io::stdin().lock(), &mut io::stderr())? {
        return Ok(());
    }
    bail!("nothing was {verb}: {count} was not entered");
}

/// Asks for the count: a `y` is typed too fast.
fn is_confirmed(question: &str, count: usize, input: &mut impl BufRead, to: &mut impl Write) -> io::Result<bool> {
    write!(to, "{question}. To continue, type the count ({count}): ")?;
    to.flush()?;
    let mut line = String::new();
    input.read_line(&mut line)?;
    Ok(line.trim() == count.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_very_count_confirms() {
        let confirmed = |typed: &str| {
            let mut asked = Vec::new();
            let is_confirmed = is_confirmed("this skips 12", 12, &mut typed.as_bytes(), &mut asked).unwrap();
            assert_eq!(String::from_utf8(asked).unwrap(), "this skips 12. To continue, type the count (12): ");
            is_confirmed
        };
        assert!(confirmed("12\n"));
        assert!(confirmed(" 12 \r\n"));
        for typed in ["", "\n", "y\n", "yes\n", "1\n", "13\n", "112\n"] {
            assert!(!confirmed(typed), "{typed}");
        }
    }
}
