//! Reads the error responses of AWS, which are JSON for DynamoDB and XML for S3.

use leasehold_engine::{Error, ErrorKind};
use leasehold_http::{Response, parse_json};

/// The server has not looked at the request, because its signature or its credentials are invalid.
const SIGNATURE_CODES: [&str; 9] = [
    "ExpiredToken",
    "ExpiredTokenException",
    "InvalidAccessKeyId",
    "InvalidSignatureException",
    "InvalidToken",
    "RequestTimeTooSkewed",
    "SignatureDoesNotMatch",
    "TokenRefreshRequired",
    "UnrecognizedClientException",
];
/// These have the status 400, but a later request may succeed.
const TRANSIENT_CODES: [&str; 6] = [
    "ProvisionedThroughputExceededException",
    "ReplicatedWriteConflictException",
    "RequestLimitExceeded",
    "RequestTimeout",
    "ThrottlingException",
    "TransactionConflictException",
];

pub(crate) struct Failure<'a> {
    response: &'a Response,
    pub(crate) code: String,
    pub(crate) message: String,
}

impl<'a> Failure<'a> {
    pub(crate) fn of(response: &'a Response) -> Self {
        let json = parse_json(&response.body);
        let code = json["__type"].as_str().and_then(|name| name.rsplit('#').next());
        let message = json["message"].as_str().or(json["Message"].as_str());
        Self {
            response,
            code: code.or_else(|| element(response, "Code")).unwrap_or_default().to_owned(),
            message: message
                .or_else(|| element(response, "Message"))
                .unwrap_or_default()
                .to_owned(),
        }
    }

    pub(crate) fn concerns_signature(&self) -> bool {
        SIGNATURE_CODES.contains(&self.code.as_str())
    }

    pub(crate) fn is_access_denied(&self) -> bool {
        self.code.starts_with("AccessDenied")
    }

    /// Returns the error for a request that needs the IAM `action`, with a `fix` if one is known.
    pub(crate) fn into_error(self, action: &str, fix: Option<String>) -> Error {
        let Self { response, code, message } = &self;
        let fix = fix.or_else(|| {
            let check = "check the access key and its secret, or log in again".to_owned();
            let allow = format!("allow {action} in the IAM policy");
            self.concerns_signature().then_some(check).or(self.is_access_denied().then_some(allow))
        });
        let status = response.status;
        // The further lines of a signature error quote the request, with its session token.
        let message = message.lines().next().unwrap_or_default();
        let mut text = match code.as_str() {
            "" => format!("{action} failed ({status}), with a response that is not from that API"),
            code => {
                format!("{action} failed ({status}): {code}: {}", message.trim_end_matches('.'))
            }
        };
        text.extend(fix.map(|fix| format!("; {fix}")));
        let may_succeed_later = response.is_transient_failure()
            || status.is_success()
            || TRANSIENT_CODES.contains(&code.as_str());
        let kind =
            if may_succeed_later { ErrorKind::StoreUnavailable } else { ErrorKind::StoreFailed };
        Error::new(kind, text)
    }
}

/// Returns the text of the first XML element `name` in a response.
pub(crate) fn element<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    let (_, rest) = str::from_utf8(&response.body).ok()?.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0).filter(|text| !text.is_empty())
}
