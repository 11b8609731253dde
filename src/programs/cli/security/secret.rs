//! Makes passwords, tokens and keys.

use anyhow::Context;

/// Returns 192 random bits as hexadecimal digits, which need no quoting in any file or shell.
pub(crate) fn generate() -> anyhow::Result<String> {
    let mut bytes = [0; 24];
    aws_lc_rs::rand::fill(&mut bytes).ok().context("the system gives no random numbers")?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}
