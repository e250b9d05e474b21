//! What the server pushes, on its way to the client.

use std::sync::{Arc, OnceLock, Weak};

use super::conn::Ear;
use super::keys::Places;
use super::resp::Value;
use super::session::Listener;
use crate::Name;
use crate::store::{BackendListener, HandOffNotice};
use crate::sys::{AttemptId, Env};

/// So many digits of an entry of the queue come before its token.
const PLACE: usize = 26;

/// Takes the server's pushes to the client.
pub(super) struct Pushes {
    /// Whom to tell.
    pub(super) to: OnceLock<Weak<dyn BackendListener>>,
    /// The channel of grants that are of the first of two locks only, and a clock for their end.
    pub(super) half: Option<(String, Env)>,
    /// What the keys of cells are called.
    pub(super) places: Arc<Places>,
}

/// What the two sessions tell of.
pub(super) struct Heard(pub(super) Option<Arc<Pushes>>);

impl Listener for Heard {
    fn ear(&self) -> Option<Arc<dyn Ear>> {
        self.0.as_ref().map(|ear| Arc::clone(ear) as _)
    }

    fn lost(&self) {
        if let Some(to) = self.0.as_ref().and_then(|ear| ear.client()) {
            to.on_disconnect();
        }
    }
}

impl Pushes {
    fn client(&self) -> Option<Arc<dyn BackendListener>> {
        self.to.get().and_then(Weak::upgrade)
    }
}

impl Ear for Pushes {
    fn pushed(&self, items: &[Value]) {
        let [kind, channel, word] = items else { return };
        let (Some(b"message"), Some(word)) = (kind.text(), word.text()) else { return };
        if let Some(cell) = word.strip_prefix(b"cell ") {
            let name = self.places.name_of_cell(cell).and_then(|name| Name::new(name).ok());
            if let (Some(name), Some(client)) = (name, self.client()) {
                client.on_kv_change(&name);
            }
            return;
        }
        match (grant(word), self.client()) {
            (Some(mut grant), Some(client)) => {
                if let Some((half, env)) = &self.half
                    && channel.text() == Some(half.as_bytes())
                {
                    // By a client that knows nothing of the second lock: good for asking again,
                    // which takes that, and for nothing else.
                    grant.provisional_until = Some(env.now());
                }
                client.on_grant(grant);
            }
            (None, _) => tracing::warn!("a push that is none of ours"),
            (_, None) => {}
        }
    }
}

/// "token fence claim", the queue's entries of those behind, and "+" where others follow, as release.lua tells it.
fn grant(word: &[u8]) -> Option<HandOffNotice> {
    let word = std::str::from_utf8(word).ok()?;
    let named = word.strip_suffix(" +");
    let followed = named.is_some();
    let mut parts = named.unwrap_or(word).split(' ');
    let attempt_id = |text: &str| {
        let number = u128::from_str_radix(Some(text).filter(|text| text.len() == 32)?, 16).ok()?;
        Some(AttemptId::from_bytes(number.to_be_bytes()))
    };
    let (first, fencing_token, _claim) =
        (attempt_id(parts.next()?)?, parts.next()?.parse().ok()?, parts.next()?);
    let behind = parts.map(|entry| attempt_id(entry.get(PLACE..)?)).collect::<Option<_>>()?;
    Some(HandOffNotice {
        attempt_id: first,
        fencing_token,
        provisional_until: None,
        behind,
        followed,
    })
}
