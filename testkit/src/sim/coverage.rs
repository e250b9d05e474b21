//! Counts faults by protocol phase, and grants by type. A run says nothing about a combination that
//! never occurred.

use std::collections::BTreeMap;
use std::fmt;

use super::fault::Fault;
use super::net::Phase;

#[derive(Clone, Debug, Default)]
pub(crate) struct Coverage {
    faults: BTreeMap<(Fault, Phase), u64>,
    grants: BTreeMap<&'static str, u64>,
    /// The number of times that a grant was checked against a non-empty queue.
    pub(crate) fairness_checks: u64,
}

impl Coverage {
    pub(crate) fn record_fault(&mut self, fault: Fault, phase: Phase) {
        *self.faults.entry((fault, phase)).or_default() += 1;
    }

    pub(crate) fn record_grant(&mut self, label: &'static str) {
        *self.grants.entry(label).or_default() += 1;
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        for (key, count) in &other.faults {
            *self.faults.entry(*key).or_default() += count;
        }
        for (label, count) in &other.grants {
            *self.grants.entry(label).or_default() += count;
        }
        self.fairness_checks += other.fairness_checks;
    }

    /// Returns the number of fault classes that occurred. Drift and fragmentation are excluded,
    /// because they affect requests all the time.
    pub(crate) fn fault_classes(&self) -> usize {
        Fault::ALL
            .iter()
            .filter(|fault| !matches!(fault, Fault::Drift | Fault::Fragment))
            .filter(|fault| self.faults.keys().any(|(other, _)| other == *fault))
            .count()
    }

    /// Returns the number of grants, including upgrades and downgrades.
    pub(crate) fn grants(&self) -> u64 {
        self.grants.values().sum()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = |phase: Phase| phase.label().len().max(8) + 1;
        write!(f, "{:<24}", "fault \\ phase")?;
        for phase in Phase::ALL {
            write!(f, "{:>1$}", phase.label(), width(phase))?;
        }
        for fault in Fault::ALL {
            write!(f, "\n{:<24}", fault.label())?;
            for phase in Phase::ALL {
                let count = self.faults.get(&(fault, phase)).map_or("·".into(), u64::to_string);
                write!(f, "{count:>0$}", width(phase))?;
            }
        }
        let grants: Vec<_> =
            self.grants.iter().map(|(label, count)| format!("{count} {label}")).collect();
        let (grants, checks) = (grants.join(", "), self.fairness_checks);
        write!(f, "\ngrants: {grants}; {checks} checks against the queue order")
    }
}
