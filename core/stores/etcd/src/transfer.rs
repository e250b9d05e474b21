//! Moves a lease to another attempt.
//!
//! A key cannot be renamed without losing its create revision, which is the fencing token. Only the
//! attempt id in its value changes.

use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp};
use leasehold_engine::Result;
use leasehold_engine::raw::{ClientRecord, Grant, TransferRequest, lease_deadline};

use super::attempts::Attempt;
use super::keys::{Contender, Record};
use super::store::EtcdStore;

impl EtcdStore {
    pub(super) async fn transfer_key(&self, request: &TransferRequest) -> Result<Option<Grant>> {
        let TransferRequest { from, to, resumer } = request;
        let sent = self.env.now();
        // On a shared session, a transfer whose response is lost would hold the lock indefinitely.
        let session = self.session_for(to, false).await?;
        let local = self.attempts.get(*from);
        let holder = loop {
            let contenders = self.read_lock(&to.name, None).await?.0;
            let is_ours = |it: &&Contender| it.belongs_to(*from) || it.belongs_to(to.attempt_id);
            let holder = contenders.split().0.iter().find(is_ours).cloned();
            let Some((holder, record)) = holder.and_then(|it| Some((it.clone(), it.record?)))
            else {
                self.revoke_in_background(session.id);
                break None;
            };
            let client = resumer.clone().unwrap_or_else(|| record.client.clone().into_parts().0);
            let record = Record {
                lock_delay_ms: u64::try_from(to.lock_delay.as_millis()).unwrap_or(u64::MAX),
                client: ClientRecord::new(&client, None),
                attempt: to.attempt_id.to_hex(),
                ..record
            };
            let on_session = PutOptions::new().with_lease(session.id);
            let mut writes =
                vec![TxnOp::put(holder.key.clone(), record.encode(), Some(on_session))];
            let wait_key = local.as_ref().and_then(|attempt| attempt.wait_key.clone());
            writes.extend(wait_key.map(|key| TxnOp::delete(key, None)));
            let unchanged =
                Compare::mod_revision(holder.key.clone(), CompareOp::Equal, holder.mod_revision);
            if self.requests.txn(&Txn::new().when([unchanged]).and_then(writes)).await?.succeeded()
            {
                break Some(holder);
            }
        };
        // A local attempt without a lease is left to its release, which prevents a late request.
        let Some(holder) = holder else { return Ok(None) };
        if let Some(attempt) = local {
            if attempt.puts_in_doubt > 0 {
                self.put_tombstone(*from, &attempt).await?;
            }
            self.forget(*from, &attempt);
        }
        let valid_until = session.deadline(to.lock_delay).min(lease_deadline(sent, to.ttl));
        if resumer.is_some() {
            let key = String::from_utf8_lossy(&holder.key).into_owned();
            self.attempts.insert(to.attempt_id, Attempt::new(key, None, session));
            self.attempts.update(to.attempt_id, |attempt| {
                (attempt.create_revision, attempt.granted) = (Some(holder.create_revision), true);
            });
        }
        Ok(Some(Grant::new(Some(holder.fencing_token()), self.env.now(), valid_until)))
    }
}
