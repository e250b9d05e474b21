//! Calls of one script that travel together.
//!
//! While a few calls are under way, those that come meanwhile wait for an answer and then go as one:
//! the server takes one call of many locks for a fraction of what as many calls cost it, and both
//! sides a system call for a fraction of what as many cost. A caller that is alone never waits; tasks
//! that an answer woke together, one after the other in one thread, go on together. The
//! traps: an error of one lock that would be taken for all, so the scripts answer each lock apart; and an ask
//! that still waits here when its tombstone is over, and would take the lock for nobody.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::resp::Value;
use super::script::{Call, Script};
use crate::Result;

/// With so many calls under way, those that come wait for an answer. Enough that the server has one
/// while the answers of the others are read and told.
const UNDER_WAY: usize = 4;
/// So many that wait go at once in the middle of an event loop's turn: the server need not idle until
/// the last callback has run.
const WORTH: usize = 4;
/// After a call with two keys for each lock found one that was not as simple, so many have all their keys: each that
/// did not would have some ask twice.
const WHOLE: u32 = 100;
/// Where one lock's answer goes.
pub(super) type Asker = oneshot::Sender<Result<Value>>;

/// Calls that wait to be sent.
#[derive(Default)]
pub(super) struct Gather {
    in_flight: usize,
    waiting: VecDeque<Bundle>,
    /// How many of the next have all their keys.
    whole: u32,
}

struct Bundle {
    script: Arc<Script>,
    call: Call,
    askers: Vec<Asker>,
    /// Where the part of each ends in the call.
    ends: Vec<[usize; 2]>,
}

impl Gather {
    /// Whether a call has to wait. One of a thread that is `alone` in making it goes at once while it
    /// can; beside another under way, a task's waits until all that can run have made theirs.
    pub(super) fn full(&self, alone: bool) -> bool {
        let most = if alone { UNDER_WAY } else { 1 };
        self.in_flight >= most || !self.waiting.is_empty()
    }

    /// Whether those that wait may go now.
    pub(super) fn may_go(&self) -> bool {
        self.in_flight < UNDER_WAY
    }

    /// Whether those that wait may go now and are many.
    pub(super) fn worth_going(&self) -> bool {
        self.may_go() && self.waiting.front().is_some_and(|bundle| bundle.askers.len() >= WORTH)
    }

    /// Notes a call that is sent by itself.
    pub(super) fn sent(&mut self) {
        self.in_flight += 1;
    }

    /// Notes that a call was answered.
    pub(super) fn answered(&mut self, value: &Value) {
        self.in_flight -= 1;
        if *value == Value::Nil || value.list().is_some_and(|each| each.contains(&Value::Nil)) {
            self.whole = WHOLE;
        }
    }

    /// Has a call of one lock wait; whether it is the first that does.
    pub(super) fn add(&mut self, script: &Arc<Script>, call: &Call, asker: Asker) -> bool {
        let first = self.waiting.is_empty();
        let fits = |bundle: &&mut Bundle| {
            bundle.askers.len() < script.together
                && Arc::ptr_eq(&bundle.script, script)
                && bundle.call.goes_with(call)
        };
        if let Some(bundle) = self.waiting.iter_mut().rev().find(fits) {
            bundle.call.add(call);
            bundle.ends.push(bundle.call.end());
            bundle.askers.push(asker);
        } else {
            let (script, call) = (Arc::clone(script), call.with_room(script.together - 1));
            let mut askers = Vec::with_capacity(script.together);
            askers.push(asker);
            let ends = vec![call.end()];
            self.waiting.push_back(Bundle { script, call, askers, ends });
        }
        first
    }

    /// The next request that may go, and whose answers it brings. It asks for nothing for those who have gone.
    pub(super) fn next(&mut self) -> Option<(Vec<u8>, Vec<Asker>)> {
        while self.may_go() {
            let Bundle { script, mut call, mut askers, ends } = self.waiting.pop_front()?;
            if call.wanted && askers.iter().any(Asker::is_closed) {
                // Looked at once: they go when they like.
                let here: Vec<bool> = askers.iter().map(|asker| !asker.is_closed()).collect();
                call = call.only(&ends, |index| here[index]);
                let mut here = here.into_iter();
                askers.retain(|_| here.next() == Some(true));
            }
            if !askers.is_empty() {
                self.in_flight += 1;
                let lean = match self.whole {
                    0 => script.by_sha_with_two(&call, askers.len()),
                    _ => None,
                };
                self.whole = self.whole.saturating_sub(1);
                return Some((lean.unwrap_or_else(|| script.by_sha(&call)), askers));
            }
        }
        None
    }

    /// All who wait.
    pub(super) fn give_up(&mut self) -> Vec<Asker> {
        self.waiting.drain(..).flat_map(|bundle| bundle.askers).collect()
    }
}

/// Hands each lock's part of an answer to who asked.
pub(super) fn hand_out(askers: Vec<Asker>, value: Value) {
    match value {
        Value::List(items) if askers.len() > 1 && items.len() == askers.len() => {
            for (asker, item) in askers.into_iter().zip(items) {
                let part = if item == Value::Nil { item } else { Value::List(vec![item]) };
                let _ = asker.send(Ok(part));
            }
        }
        // It may be of one lock only, whose keys are odd or forbidden: each is to ask by itself. So is who is answered
        // nothing, since more keys were needed.
        Value::Error(_) if askers.len() > 1 => {
            for asker in askers {
                let _ = asker.send(Ok(Value::Nil));
            }
        }
        // The one asker's, or what all are answered.
        value => {
            for asker in askers {
                let _ = asker.send(Ok(value.clone()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::redis::resp;
    use crate::store::redis::script::Once;

    /// Calls for these locks, of which those with a mark have been given up; the words that are sent for them.
    fn sent(locks: &[&str], wanted: bool) -> Vec<String> {
        let script = Arc::new(Script::new("s", 8));
        let (mut gather, mut waiting) = (Gather::default(), Vec::new());
        for (index, lock) in locks.iter().enumerate() {
            let key = lock.trim_end_matches('!');
            let mut call = Call::new(1, |keys| resp::argument(keys, key.as_bytes()));
            (call.once, call.wanted) = (Once::May, wanted);
            call.term(b"terms").number(index as u64);
            let (asker, answer) = oneshot::channel();
            gather.add(&script, &call, asker);
            waiting.extend((key == *lock).then_some(answer));
        }
        let mut sent = Vec::new();
        while let Some((request, askers)) = gather.next() {
            let words: Vec<_> = request.split(|byte| *byte == b'\n').skip(6).step_by(2).collect();
            let words = words.iter().map(|word| String::from_utf8_lossy(word).trim().to_owned());
            sent.push(format!("{}: {}", askers.len(), words.collect::<Vec<_>>().join(" ").trim()));
        }
        assert_eq!(gather.in_flight, sent.len());
        sent
    }

    #[test]
    fn nothing_is_asked_for_those_who_have_gone() {
        let sent = |locks: &[&str]| sent(locks, true);
        assert_eq!(sent(&["a", "b", "c"]), ["3: 3 a b c terms 0 1 2"]);
        assert_eq!(sent(&["a!", "b", "c"]), ["2: 2 b c terms 1 2"]);
        assert_eq!(sent(&["a", "b!", "c"]), ["2: 2 a c terms 0 2"]);
        assert_eq!(sent(&["a", "b", "c!"]), ["2: 2 a b terms 0 1"]);
        assert_eq!(sent(&["a!", "b!"]), Vec::<String>::new());
        // The keys of one lock come once, whoever of them asked first.
        assert_eq!(sent(&["a!", "a", "a"]), ["2: 1 a terms 1 2"]);
        assert_eq!(sent(&["a", "a!", "b"]), ["1: 1 a terms 0", "1: 1 b terms 2"]);
    }

    /// It comes after the ask that it undoes, which may be on its way still.
    #[test]
    fn what_gives_back_is_sent_whoever_has_gone() {
        assert_eq!(sent(&["a!", "b"], false), ["2: 2 a b terms 0 1"]);
        assert_eq!(sent(&["a!"], false), ["1: 1 a terms 0"]);
    }
}
