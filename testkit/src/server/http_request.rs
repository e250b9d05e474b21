//! Sends one HTTP request, to set up or examine a server.

use bytes::Bytes;
use http::Request;
use leasehold::raw::default_env;
use leasehold::{Result, block_on};
use leasehold_http::{Endpoint, HttpClient, Response, Tls};
use leasehold_record::Traffic;

pub(super) fn send(
    origin: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: String,
) -> Result<Response> {
    let mut request = Request::builder().method(method).uri(format!("{origin}{path}"));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Bytes::from(body)).expect("the request is valid");
    let endpoint = Endpoint::parse(origin).expect("a valid origin");
    let client = HttpClient::new(&default_env()?, endpoint, usize::MAX);
    block_on(client.send(request, &Tls::Files(Default::default()), Traffic::Requests))
}
