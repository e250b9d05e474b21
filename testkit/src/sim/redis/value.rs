//! The Redis data types. Lookups use linear search because simulated collections are small.

use std::collections::VecDeque;

/// The value of a key.
#[derive(Clone, PartialEq, Debug)]
pub enum Value {
    /// A string.
    String(Vec<u8>),
    /// A hash.
    Hash(Hash),
    /// A sorted set.
    Sorted(Sorted),
    /// A list.
    List(VecDeque<Vec<u8>>),
    /// A set.
    Set(std::collections::BTreeSet<Vec<u8>>),
}

impl Value {
    /// Returns the name that TYPE reports.
    #[must_use]
    pub const fn type_name(&self) -> &'static str {
        match self {
            Self::String(_) => "string",
            Self::Hash(_) => "hash",
            Self::Sorted(_) => "zset",
            Self::List(_) => "list",
            Self::Set(_) => "set",
        }
    }

    /// Returns whether the value is an empty collection. Redis deletes such keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        match self {
            Self::String(_) => false,
            Self::Hash(hash) => hash.0.is_empty(),
            Self::Sorted(sorted) => sorted.0.is_empty(),
            Self::List(list) => list.is_empty(),
            Self::Set(set) => set.is_empty(),
        }
    }
}

/// A hash. Its fields stay in insertion order, like those of a small hash in Redis.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Hash(pub Vec<(Vec<u8>, Vec<u8>)>);

impl Hash {
    /// Returns the value of `field`.
    #[must_use]
    pub fn get(&self, field: &[u8]) -> Option<&Vec<u8>> {
        self.0.iter().find(|(name, _)| name == field).map(|(_, value)| value)
    }

    /// Sets `field` and returns whether it is new.
    pub fn set(&mut self, field: &[u8], value: &[u8]) -> bool {
        match self.0.iter_mut().find(|(name, _)| name == field) {
            Some((_, old)) => {
                value.clone_into(old);
                false
            }
            None => {
                self.0.push((field.to_vec(), value.to_vec()));
                true
            }
        }
    }

    /// Removes `field` and returns whether it existed.
    pub fn remove(&mut self, field: &[u8]) -> bool {
        let before = self.0.len();
        self.0.retain(|(name, _)| name != field);
        self.0.len() < before
    }
}

/// A sorted set, ordered by score and then by the bytes of the member.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Sorted(pub Vec<(f64, Vec<u8>)>);

impl Sorted {
    /// Returns the score of `member`.
    #[must_use]
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        self.0.iter().find(|(_, name)| name == member).map(|(score, _)| *score)
    }

    /// Returns the zero-based rank of `member`.
    #[must_use]
    pub fn rank(&self, member: &[u8]) -> Option<usize> {
        self.0.iter().position(|(_, name)| name == member)
    }

    /// Inserts `member` or updates its score.
    pub fn set(&mut self, member: &[u8], score: f64) {
        self.remove(member);
        let index = self.0.partition_point(|(other, name)| {
            other.total_cmp(&score).then_with(|| name.as_slice().cmp(member)).is_lt()
        });
        self.0.insert(index, (score, member.to_vec()));
    }

    /// Removes `member` and returns whether it existed.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        match self.rank(member) {
            Some(index) => {
                self.0.remove(index);
                true
            }
            None => false,
        }
    }
}
