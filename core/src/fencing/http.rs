//! An HTTP header that carries a fencing token to a server that validates it. The header includes
//! the lock's name, because tokens are comparable only within one lock.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::{Error, Lease, Name, Result};

/// The header's name.
pub const HEADER: &str = "Leasehold-Fence";

/// The response status for a request with a stale fencing token: 412 Precondition Failed.
pub const STALE_STATUS: u16 = 412;

/// The bytes of a name that are percent-encoded: all except alphanumerics and `-._~:/`.
const ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b':').remove(b'/');

/// Returns the header value for a request made under `lease`, such as `1795487746175228;
/// lock=invoice:42`.
///
/// # Errors
/// The errors of [`Lease::fencing_token`].
pub fn value(lease: &Lease) -> Result<String> {
    Ok(format_header(lease.name(), lease.fencing_token()?))
}

/// Formats a header value from a lock name and a fencing token. The token is not validated here,
/// but [`parse_header`] rejects an invalid one.
#[must_use]
pub fn format_header(name: &Name, fencing_token: u64) -> String {
    format!("{fencing_token}; lock={}", utf8_percent_encode(name.as_str(), ENCODED))
}

/// Parses a header value into the lock's name and the fencing token. The server must check that
/// this is the lock that protects the resource.
///
/// # Errors
/// [`InvalidInput`](crate::ErrorKind::InvalidInput) if the value is malformed, the header was sent
/// twice, or the token fails [`validate_token`](super::validate_token).
///
/// ```
/// use leasehold::fencing::http;
/// let (lock, fence) = http::parse_header("1795487746175228; lock=invoice:42").unwrap();
/// assert_eq!((lock.as_str(), fence), ("invoice:42", 1_795_487_746_175_228));
/// assert_eq!(http::format_header(&lock, fence), "1795487746175228; lock=invoice:42");
/// ```
pub fn parse_header(value: &str) -> Result<(Name, u64)> {
    let invalid = || {
        let truncated: String = value.chars().take(80).collect();
        Error::invalid_input(format!(
            "invalid {HEADER} header {truncated:?}: expected `<fencing token>; lock=<name>`"
        ))
    };
    let (fencing_token, lock) = value.split_once(';').ok_or_else(invalid)?;
    let fencing_token = fencing_token.trim();
    let lock = lock.trim().strip_prefix("lock=").ok_or_else(invalid)?;
    if fencing_token.is_empty() || !fencing_token.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(invalid());
    }
    let fencing_token = super::validate_token(fencing_token.parse().map_err(|_| invalid())?)?;
    if !is_percent_encoded(lock) {
        return Err(invalid());
    }
    let lock = percent_decode_str(lock).decode_utf8().map_err(|_| invalid())?;
    Ok((Name::new(lock)?, fencing_token))
}

/// Returns whether `lock` could be the output of [`format_header`] or of another percent-encoder.
///
/// Some encoders escape less: JavaScript's `encodeURIComponent` leaves `!'()*`. All of them escape
/// header delimiters. Rejecting those detects a header that was sent twice, which arrives as `6;
/// lock=a, 8; lock=a` and would otherwise be read as a different lock name.
fn is_percent_encoded(lock: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_graphic() && !b",;\"\\".contains(&byte);
    let digits = |after: &str| after.bytes().take(2).filter(u8::is_ascii_hexdigit).count();
    lock.bytes().all(plain) && lock.split('%').skip(1).all(|after| digits(after) == 2)
}
