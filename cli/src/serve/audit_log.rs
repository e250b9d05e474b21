//! `/api/audit`: the end of the audit file, including the events of other processes that share it.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use leasehold::raw::sys::Directory;
use serde_json::{Value, json};

use super::error::ApiResult;
use super::{ApiError, App};

const MAX_BYTES: u64 = 256 << 10;
const MAX_EVENTS: usize = 200;

pub(super) async fn get(State(app): State<Arc<App>>) -> ApiResult {
    let path = app.audit.as_deref().ok_or_else(|| {
        ApiError::not_configured("there is no audit log: start the server with --audit FILE")
    })?;
    let tail = match tokio::task::block_in_place(|| read_tail(path)) {
        // The file was rotated, and the next event will create it again.
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => Vec::new(),
        tail => {
            tail.map_err(|it| ApiError::internal(format!("cannot read the audit log: {it}")))?
        }
    };
    // The first and last lines may be incomplete.
    let lines = tail.rsplit(|byte| *byte == b'\n');
    let events = lines.filter_map(|line| serde_json::from_slice::<Value>(line).ok());
    let events = events.filter(|event| event["lock"].is_string()).take(MAX_EVENTS);
    Ok(Json(json!({ "events": events.collect::<Value>() })))
}

fn read_tail(path: &Path) -> io::Result<Vec<u8>> {
    // Reading a pipe, such as /dev/stdout, would block or take events from its real reader.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut file = Directory::open_file(path, File::options().read(true))?;
    let mut tail = Vec::new();
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(MAX_BYTES)))?;
    file.take(MAX_BYTES).read_to_end(&mut tail)?;
    Ok(tail)
}
