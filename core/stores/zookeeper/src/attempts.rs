//! What a client knows about one of its nodes.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::session::Session;

/// A holder or waiter of this client.
#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) session: Arc<Session>,
    pub(super) auto_renew: bool,
    /// Known once the node has been seen.
    pub(super) node: Option<Node>,
    /// Whether a request to create the node was sent, so that the node may exist.
    pub(super) create_sent: bool,
    /// Whether a request to delete the node was sent. It is shared, because an ended attempt cannot
    /// be updated.
    pub(super) delete_sent: Arc<AtomicBool>,
    /// The path in the owner's index of waits, if it may have been created.
    pub(super) wait_path: Option<String>,
    pub(super) granted: bool,
}

/// An attempt's node.
#[derive(Clone)]
pub(super) struct Node {
    pub(super) path: String,
    /// The zxid of its creation. The sequence number restarts whenever the lock's node is deleted.
    pub(super) fencing_token: u64,
}

impl Attempt {
    pub(super) fn new(session: Arc<Session>, auto_renew: bool) -> Self {
        let (node, create_sent, delete_sent, wait_path, granted) = Default::default();
        Self { session, auto_renew, node, create_sent, delete_sent, wait_path, granted }
    }
}
