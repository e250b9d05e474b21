//! The fuzz target for the messages of the C ABI and the other bindings.

use leasehold::ErrorKind;

use crate::message::{Acquisition, Input, Request, Spec, Topic, Visitor};
use crate::{Handle, Payload, visit_messages};

/// These would open the files and servers that the input names.
const NOT_OPENED: [&str; 3] = ["Connect", "ConnectTestStore", "OpenManager"];

/// Decodes the JSON as every type of message, and opens it if it is a spec. A malformed message is an
/// `INVALID_INPUT` error.
pub fn message(input: &str) -> bool {
    let connect = r#"{"url": "memory://", "client": {"language": "c"}}"#;
    let client = Handle::default().open("Connect", connect).expect("a client");
    let payload = Payload { json: input.to_owned(), bytes: vec![0; 16] };
    let mut decoder = Decoder { client, payload, is_accepted: false };
    visit_messages(&mut decoder);
    decoder.is_accepted
}

struct Decoder {
    client: Handle,
    payload: Payload,
    is_accepted: bool,
}

impl Decoder {
    fn decode<T: Input>(&mut self) -> Option<T> {
        let message = self.payload.clone().decode();
        self.is_accepted |= message.is_ok();
        message.inspect_err(|error| assert_eq!(error.kind(), ErrorKind::InvalidInput)).ok()
    }
}

impl Visitor for Decoder {
    fn spec<T: Spec>(&mut self) {
        if let Some(spec) = self.decode::<T>()
            && !NOT_OPENED.contains(&&*T::schema_name())
        {
            drop(spec.open(&self.client));
        }
    }

    fn request<T: Request>(&mut self) {
        self.decode::<T>();
    }

    fn acquisition<T: Acquisition>(&mut self) {
        self.decode::<T>();
    }

    fn topic<T: Topic>(&mut self) {
        self.decode::<T>();
    }
}
