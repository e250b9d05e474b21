//! A fence in an HTTP request: one header, read by a server that keeps a guard. The fence alone is not
//! enough: it is compared with others of the same lock, so the lock's name goes with it.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::{Error, Lease, Name, Result};

/// The header's name.
pub const HEADER: &str = "Leasehold-Fence";

/// The status to answer a request with whose fence is out of date: Precondition Failed.
pub const STALE_STATUS: u16 = 412;

/// What stands as it is in a name; all else is percent-encoded UTF-8.
const ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b':').remove(b'/');

/// The header's value for what is done under `lease`: `1795487746175228; lock=invoice:42`.
#[must_use]
pub fn value(lease: &Lease) -> String {
    format_header(lease.name(), lease.fencing_token())
}

/// The same of a name and a fence. [`parse_header`] refuses a fence that no lock has.
#[must_use]
pub fn format_header(name: &Name, fencing_token: u64) -> String {
    format!("{fencing_token}; lock={}", utf8_percent_encode(name.as_str(), ENCODED))
}

/// The lock and the fence of a header's value, for a table of fences. That the lock is the one that this
/// resource is guarded by is the server's to check.
///
/// # Errors
/// [`InvalidInput`](crate::ErrorKind::InvalidInput) for what is no such value, also where the header was
/// sent twice, and for a fence that no lock has ([`validate_token`](super::validate_token)).
///
/// ```
/// use leasehold::fencing::http;
/// let (lock, fence) = http::parse_header("1795487746175228; lock=invoice:42").unwrap();
/// assert_eq!((lock.as_str(), fence), ("invoice:42", 1_795_487_746_175_228));
/// assert_eq!(http::format_header(&lock, fence), "1795487746175228; lock=invoice:42");
/// ```
pub fn parse_header(value: &str) -> Result<(Name, u64)> {
    let wrong = || {
        let shown: String = value.chars().take(80).collect();
        Error::invalid_input(format!("{HEADER} is {shown:?}: `fence; lock=name` is needed"))
    };
    let (fencing_token, lock) = value.split_once(';').ok_or_else(wrong)?;
    let (fencing_token, lock) =
        (fencing_token.trim(), lock.trim().strip_prefix("lock=").ok_or_else(wrong)?);
    if fencing_token.is_empty() || !fencing_token.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(wrong());
    }
    let fencing_token = super::validate_token(fencing_token.parse().map_err(|_| wrong())?)?;
    if !encoded(lock) {
        return Err(wrong());
    }
    let lock = percent_decode_str(lock).decode_utf8().map_err(|_| wrong())?;
    Ok((Name::new(lock)?, fencing_token))
}

/// Whether this can be a name as [`format_header`] or another encoder leaves it; some encode less (JavaScript's
/// `encodeURIComponent` leaves `!'()*`). None leaves what parts the values of a header: one that was sent
/// twice arrives as `6; lock=a, 8; lock=a`, and would name a lock that nobody has.
fn encoded(lock: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_graphic() && !b",;\"\\".contains(&byte);
    let digits = |after: &str| after.bytes().take(2).filter(u8::is_ascii_hexdigit).count();
    lock.bytes().all(plain) && lock.split('%').skip(1).all(|after| digits(after) == 2)
}
