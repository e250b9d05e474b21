//! Reports the bucket and the identity that a URL leads to, and checks the server's conditions.

use http::Method;
use leasehold_engine::{Error, ErrorKind, Finding, Result, Severity};
use leasehold_record::{RecordBackend, Traffic, Version};

use super::backend::{PROBE_KEY, S3Backend};
use crate::connection::{Call, Connection};
use crate::error::{Failure, element};
use crate::options::aws_endpoint;
use crate::probe::WRONG_VERSION;

const UNUSED_KEY: &str = "probe/unused.json";

pub(super) async fn run(backend: &S3Backend, findings: &mut Vec<Finding>) -> Result<()> {
    let bucket = &backend.bucket;
    bucket.get(UNUSED_KEY, Traffic::Requests).await?;
    let place = format!("bucket {} at {}", bucket.url.bucket, bucket.connection.endpoint());
    match &bucket.url.options.endpoint {
        Some(_) => findings.push(Finding::reached(&place)),
        None => findings.push(Finding::reached(&format!("{place} as {}", caller(backend).await?))),
    }
    backend.ensure_conditional_writes().await?;
    if let Some((_, version)) = bucket.get(PROBE_KEY, Traffic::Requests).await?.value
        && bucket
            .put(PROBE_KEY, Some(&version), "{}".to_owned(), Traffic::Requests)
            .await?
            .value
            .is_none()
    {
        let message = "the server rejects a write whose condition holds, so no lease can be renewed or \
            released: upgrade it, or use another store";
        return Err(Error::new(ErrorKind::Unsupported, message));
    }
    let wrong = Version(WRONG_VERSION.into());
    if bucket.url.options.endpoint.is_none() {
        // It needs the permission to write, but its condition fails.
        bucket.put(UNUSED_KEY, Some(&wrong), "{}".to_owned(), Traffic::Requests).await?;
    }
    let deletes = async {
        bucket.delete(UNUSED_KEY, &wrong).await?;
        backend.can_sweep().await
    };
    let (reason, fix) = match deletes.await {
        Ok(true) => return Ok(()),
        Err(error) if error.kind() == ErrorKind::StoreFailed => {
            (error.message().to_owned(), "allow s3:DeleteObject, if lock names are not reused")
        }
        Err(error) if error.kind() != ErrorKind::Unsupported => return Err(error),
        _ => (
            "the server ignores the conditions that a deletion needs".to_owned(),
            "use a bounded set of lock names, or upgrade the server",
        ),
    };
    let message = format!("the objects of locks that are no longer used stay: {reason}");
    findings.push(Finding::new(Severity::Info, "NO_SWEEP", message, fix));
    Ok(())
}

/// Returns the ARN of the credentials, which names their account. The request needs no permission.
async fn caller(backend: &S3Backend) -> Result<String> {
    let bucket = &backend.bucket;
    let region = &bucket.connection.region;
    let endpoint = aws_endpoint("sts", region)?;
    let sts = Connection::new(&backend.env, &bucket.url.options, "sts", region, endpoint);
    let call = Call {
        method: Method::POST,
        path: "/",
        headers: &[("content-type", "application/x-www-form-urlencoded")],
        body: "Action=GetCallerIdentity&Version=2011-06-15".into(),
        traffic: Traffic::Requests,
    };
    // A private network may have a route to S3, but none to STS.
    Ok(match sts.send(call).await {
        Ok(response) => match element(&response, "Arn") {
            Some(arn) => arn.to_owned(),
            None => format!("an unknown identity ({})", Failure::of(&response).code),
        },
        Err(error) => format!("an unknown identity ({error})"),
    })
}
