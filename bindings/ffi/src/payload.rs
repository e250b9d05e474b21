//! The encoding of messages and their results: JSON, with byte strings beside it.
//!
//! As a JSON array of numbers, a byte string would cost each language one object per byte. The JSON
//! instead has its start and end in [`Payload::bytes`].

use std::cell::RefCell;

use leasehold::{Error, ErrorKind, Result};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

thread_local! {
    /// The bytes of the payload that this thread is encoding or decoding. serde has no way to pass
    /// them to a field.
    static BYTES: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// A message, a response or an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payload {
    /// The value, with `[start, end]` in place of each byte string.
    pub json: String,
    /// The byte strings, concatenated.
    pub bytes: Vec<u8>,
}

impl From<&str> for Payload {
    fn from(json: &str) -> Self {
        Self { json: json.to_owned(), bytes: Vec::new() }
    }
}

impl Payload {
    pub(crate) fn encode(value: &impl Serialize) -> Result<Self> {
        let json = serde_json::to_string(value);
        let bytes = BYTES.take();
        let json = json.map_err(|cause| {
            Error::new(ErrorKind::Internal, "internal error: cannot encode a response")
                .with_source(cause)
        })?;
        Ok(Self { json, bytes })
    }

    pub(crate) fn decode<T: DeserializeOwned>(self) -> Result<T> {
        BYTES.set(self.bytes);
        let mut deserializer = serde_json::Deserializer::from_str(&self.json);
        let value = serde_path_to_error::deserialize(&mut deserializer);
        BYTES.take();
        value.map_err(|error| {
            let path = error.path().to_string();
            let field = path.rsplit('.').next().unwrap_or_default();
            let problem = error.inner().to_string();
            // The position refers to JSON that the user has never seen.
            let problem = problem.rsplit_once(" at line ").map_or(&*problem, |(start, _)| start);
            Error::invalid_input(format!("{field}: {problem}"))
        })
    }
}

/// A byte string. The stubs know it by name.
#[derive(Clone, JsonSchema)]
pub(crate) struct Bytes(pub(crate) Vec<u8>);

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        let range = BYTES.with_borrow_mut(|bytes| {
            let start = bytes.len();
            bytes.extend_from_slice(&self.0);
            [start, bytes.len()]
        });
        range.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        let [start, end] = <[usize; 2]>::deserialize(deserializer)?;
        let bytes = BYTES.with_borrow(|bytes| bytes.get(start..end).map(<[u8]>::to_vec));
        bytes.map(Self).ok_or_else(|| serde::de::Error::custom("the message lacks these bytes"))
    }
}

#[cfg(test)]
#[test]
fn byte_strings_cross_beside_the_json() {
    let values = [Some(b"ab".to_vec()), None, Some(Vec::new()), Some(vec![0, 255])];
    let payload = Payload::encode(&values.clone().map(|value| value.map(Bytes))).unwrap();
    assert_eq!(payload.json, "[[0,2],null,[2,2],[2,4]]");
    assert_eq!(payload.bytes, b"ab\0\xff");
    let decoded: [Option<Bytes>; 4] = payload.decode().unwrap();
    assert_eq!(decoded.map(|value| value.map(|bytes| bytes.0)), values);
    assert!(Payload::from("[0,1]").decode::<Bytes>().is_err());
}
