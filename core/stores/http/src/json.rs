//! Parses JSON in bounded memory. A tree of small objects takes a hundred times the size of its text.

use serde_json::Value;

/// A full page of DynamoDB's smallest records has about half as many, and a page of Leases fewer.
const MAX_VALUES: usize = 100_000;

/// Returns the value of `text`, or null if it is invalid or has more values than any store sends.
#[must_use]
pub fn parse_json(text: &[u8]) -> Value {
    if text.len() > MAX_VALUES && count_values(text) > MAX_VALUES {
        return Value::Null;
    }
    serde_json::from_slice(text).unwrap_or_default()
}

/// Counts the delimiters that start an element or a member.
fn count_values(text: &[u8]) -> usize {
    let mut count = 0;
    let mut is_in_string = false;
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b'[' | b'{' | b',' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

#[cfg(test)]
#[test]
fn json_inside_a_string_is_not_counted() {
    assert_eq!(count_values(br#"{"record": "{\"a\":[1,2]}\\", "b": [1, 2]}"#), 4);
}
