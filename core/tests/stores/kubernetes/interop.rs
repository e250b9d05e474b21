//! Shares a Lease with client-go's leader election.

use std::time::Duration;

use leasehold::{ErrorKind, ForceReleaseOptions, LostReason, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::server::KubernetesServer;

use super::{Case, edit_lease, lease};
use crate::support::{TIMEOUT, acquire, connect, is_busy};

pub(super) const CASES: &[Case] = cases![
    leasehold_and_client_go_exclude_each_other,
    holder_that_is_replaced_has_lost,
    holder_that_is_cleared_has_lost_and_still_blocks,
];

const LONG: Duration = Duration::from_secs(300);

fn leasehold_and_client_go_exclude_each_other(server: &KubernetesServer) {
    let client = connect(&server.url());
    let duration = Duration::from_secs(4);
    let first = acquire(&client, "shared", Duration::from_secs(3));
    let elector = server.start_elector("shared", duration);
    // Longer than either would wait for a holder that had stopped renewing.
    let (sender, lost) = std::sync::mpsc::channel();
    first.on_lost(move |reason| _ = sender.send(reason));
    assert_eq!(lost.recv_timeout(2 * duration).ok(), None);
    assert!(!elector.was_elected());
    block_on(first.release());
    elector.wait_until_elected();

    let error = block_on(client.lock("shared").ttl(duration).wait(2 * duration).into_future());
    assert_eq!(error.err().map(|error| error.kind()), Some(ErrorKind::Timeout));
    let holder = block_on(client.inspect("shared")).expect("a snapshot").holder.expect("a holder");
    assert!(holder.client_info.note.starts_with("held by ") && holder.fencing_token.is_none());

    drop(elector);
    let second = block_on(client.lock("shared").wait(TIMEOUT).into_future()).expect("a takeover");
    assert!(second.fencing_token().ok() > first.fencing_token().ok());
}

fn holder_that_is_replaced_has_lost(server: &KubernetesServer) {
    let client = connect(&server.url());
    let held = acquire(&client, "replaced", LONG);
    edit_lease(server, "replaced", |lease| lease["spec"]["holderIdentity"] = "other".into());
    assert_eq!(
        block_on(held.extend(LONG)).err().and_then(|it| it.lost_reason()),
        Some(LostReason::Superseded)
    );
    block_on(held.release());
    assert_eq!(lease(server, "replaced")["spec"]["holderIdentity"], "other");

    let force = |options| block_on(client.force_release("replaced", &options));
    assert!(
        force(ForceReleaseOptions::default()).is_err_and(|it| it.message().contains("foreign"))
    );
    force(ForceReleaseOptions::default().foreign(true)).expect("a release");
    assert!(!is_busy(&client, "replaced"));
}

/// A deposed client-go leader with `ReleaseOnCancel` does this to its successor.
fn holder_that_is_cleared_has_lost_and_still_blocks(server: &KubernetesServer) {
    let held = acquire(&connect(&server.url()), "cleared", LONG);
    edit_lease(server, "cleared", |lease| lease["spec"]["holderIdentity"] = "".into());
    assert!(is_busy(&connect(&server.url()), "cleared"));
    assert_eq!(
        block_on(held.extend(LONG)).err().and_then(|it| it.lost_reason()),
        Some(LostReason::Revoked)
    );
}
