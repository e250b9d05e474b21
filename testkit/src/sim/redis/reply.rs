//! Encodes replies in RESP2 or RESP3, and parses requests.
//!
//! The two protocols encode nulls, maps, doubles and pushes differently. A script always receives
//! the RESP2 form, whichever protocol its caller uses.

/// A reply from the server.
#[derive(Clone, PartialEq, Debug)]
pub enum Reply {
    /// A simple string, such as `+OK`.
    Status(Vec<u8>),
    /// An error. It starts with the error code and omits the leading dash.
    Error(Vec<u8>),
    /// An integer.
    Int(i64),
    /// A bulk string.
    Bulk(Vec<u8>),
    /// A null bulk string.
    Null,
    /// A null array, which only RESP2 distinguishes from a null bulk string.
    NullArray,
    /// An array.
    Array(Vec<Reply>),
    /// A map. RESP2 encodes it as a flat array.
    Map(Vec<(Reply, Reply)>),
    /// A double. RESP2 encodes it as a bulk string.
    Double(f64),
    /// Sorted set members with their scores: an array of pairs in RESP3, a flat array in RESP2.
    Scored(Vec<(f64, Vec<u8>)>),
    /// An out-of-band message. RESP2 encodes it as an array.
    Push(Vec<Reply>),
}

impl Reply {
    /// Returns `+OK`.
    #[must_use]
    pub fn ok() -> Self {
        Self::Status(b"OK".to_vec())
    }

    /// Creates an error. `message` must start with the error code.
    #[must_use]
    pub fn error(message: impl Into<String>) -> Self {
        Self::Error(message.into().into_bytes())
    }

    /// Creates a bulk string.
    #[must_use]
    pub fn bulk(bytes: impl Into<Vec<u8>>) -> Self {
        Self::Bulk(bytes.into())
    }

    /// Appends the reply to `out`, encoded in RESP `version`.
    pub fn encode(&self, version: u8, out: &mut Vec<u8>) {
        match self {
            Self::Status(text) => write_line(out, b'+', text),
            Self::Error(text) => write_line(out, b'-', text),
            Self::Int(number) => write_line(out, b':', number.to_string().as_bytes()),
            Self::Bulk(bytes) => {
                write_line(out, b'$', bytes.len().to_string().as_bytes());
                out.extend_from_slice(bytes);
                out.extend_from_slice(b"\r\n");
            }
            Self::Null if version >= 3 => write_line(out, b'_', b""),
            Self::NullArray if version >= 3 => write_line(out, b'_', b""),
            Self::Null => write_line(out, b'$', b"-1"),
            Self::NullArray => write_line(out, b'*', b"-1"),
            Self::Array(items) => write_array(out, b'*', items, version),
            Self::Push(items) => {
                write_array(out, if version >= 3 { b'>' } else { b'*' }, items, version)
            }
            Self::Map(pairs) => {
                let (prefix, count) =
                    if version >= 3 { (b'%', pairs.len()) } else { (b'*', pairs.len() * 2) };
                write_line(out, prefix, count.to_string().as_bytes());
                for (key, value) in pairs {
                    key.encode(version, out);
                    value.encode(version, out);
                }
            }
            Self::Scored(items) if version >= 3 => {
                write_line(out, b'*', items.len().to_string().as_bytes());
                for (score, name) in items {
                    let pair = [Self::bulk(name.clone()), Self::Double(*score)];
                    write_array(out, b'*', &pair, version);
                }
            }
            Self::Scored(items) => write_array(out, b'*', &flatten_scored(items), version),
            Self::Double(number) if version >= 3 => {
                write_line(out, b',', super::number::format(*number).as_bytes());
            }
            Self::Double(number) => {
                Self::bulk(super::number::format(*number)).encode(version, out);
            }
        }
    }
}

/// Returns a flat array of alternating members and scores.
pub(super) fn flatten_scored(items: &[(f64, Vec<u8>)]) -> Vec<Reply> {
    items
        .iter()
        .flat_map(|(score, name)| [Reply::bulk(name.clone()), Reply::Double(*score)])
        .collect()
}

fn write_line(out: &mut Vec<u8>, prefix: u8, text: &[u8]) {
    out.push(prefix);
    out.extend(text.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }));
    out.extend_from_slice(b"\r\n");
}

fn write_array(out: &mut Vec<u8>, prefix: u8, items: &[Reply], version: u8) {
    write_line(out, prefix, items.len().to_string().as_bytes());
    for item in items {
        item.encode(version, out);
    }
}

/// Removes one request from the front of `bytes`. Returns `None` if the request is incomplete.
///
/// # Errors
/// Fails if the request is not an array of bulk strings.
pub fn take_request(bytes: &mut Vec<u8>) -> Result<Option<Vec<Vec<u8>>>, String> {
    let mut offset = 0;
    let Some(count) = parse_header(bytes, &mut offset, b'*')? else { return Ok(None) };
    let mut args = Vec::with_capacity(count);
    for _ in 0..count {
        let Some(length) = parse_header(bytes, &mut offset, b'$')? else { return Ok(None) };
        let end = offset + length;
        if bytes.len() < end + 2 {
            return Ok(None);
        }
        if &bytes[end..end + 2] != b"\r\n" {
            return Err("bulk string is not followed by CRLF".to_owned());
        }
        args.push(bytes[offset..end].to_vec());
        offset = end + 2;
    }
    bytes.drain(..offset);
    Ok(Some(args))
}

fn parse_header(bytes: &[u8], offset: &mut usize, prefix: u8) -> Result<Option<usize>, String> {
    let Some(length) = bytes[*offset..].windows(2).position(|pair| pair == b"\r\n") else {
        return Ok(None);
    };
    let text = &bytes[*offset..*offset + length];
    let number = text
        .strip_prefix(&[prefix])
        .and_then(|digits| std::str::from_utf8(digits).ok())
        .and_then(|digits| digits.parse().ok())
        .ok_or_else(|| format!("expected {:?}, got {:?}", prefix as char, text.escape_ascii()))?;
    *offset += length + 2;
    Ok(Some(number))
}
