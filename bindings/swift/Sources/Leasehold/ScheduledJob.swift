import Foundation
internal import LeaseholdNative

/// What a job does about ticks that passed while no process was up, or during an earlier run.
public enum MissedTicks: String, Sendable, CaseIterable {
    /// Runs the most recent one if it is within the grace period, and skips the others.
    case skip
    /// Runs the most recent one, however late it is.
    case latest
    /// Runs all of them, in order.
    case all
}

/// A tick of a job that this process has claimed.
public struct Tick: Sendable {
    /// The time of the tick, which identifies the run.
    public let scheduledAt: Date
    /// The lease on the job's lock. The run's writes should carry its fencing token.
    public let lease: Lease

    fileprivate init(_ state: LeaseState) throws {
        scheduledAt = try state.handle.callLocal(Messages.jobDescribeTick())
        lease = Lease(state)
    }

    fileprivate func run(isolation: isolated (any Actor)?, _ body: (Tick) async throws -> Void) async throws {
        try await lease.state.runAndReport(isolation: isolation, encode: { nil }) { try await body(self) }
    }
}

/// A schedule of which each tick starts on at most one process. Runs do not overlap.
///
/// ```swift
/// try await client.scheduled("report", cron: "0 2 * * *").run { tick in try await build(tick.scheduledAt) }
/// ```
public struct ScheduledJob: Sendable {
    fileprivate let handle: Handle

    /// The name of the job and of its lock.
    public let name: String

    /// Runs `body` for each tick that this process claims, until the job is stopped or the client is closed.
    ///
    /// The body is cancelled with the calling task, and if its lease is lost, as at `maxRunTime`. A run that
    /// fails is logged and recorded, and the schedule continues, as it does after a store outage.
    ///
    /// - Throws: `CancellationError`, ``LockError/Code/unsupported`` if the store has no key-value API, or
    ///   a permanent store error.
    public func run(isolation: isolated (any Actor)? = #isolation, _ body: (Tick) async throws -> Void) async throws {
        while let tick = try await handle.tryAcquire(Messages.jobNextTick(), lock: name, wrap: Tick.init) {
            do {
                try await tick.run(isolation: isolation, body)
            } catch LockError.Code.lockLost where tick.lease.state.lostReason != nil {
                // The core has logged why the lease was lost.
            } catch let error where !error.isCancellationOfCurrentTask {
                LeaseholdLog.warn("a run of job \(name.debugDescription) failed: \(error)")
            }
        }
    }

    /// Ends the schedule for good, without waiting. A run in progress finishes, and ``run(isolation:_:)`` returns after it.
    public func stop() {
        _ = handle.callInfallible(Messages.jobStop())
    }

    /// Like ``stop()``, but cancels a run in progress. The lock stays held until the run has ended.
    public func cancel() {
        _ = handle.callInfallible(Messages.jobCancel())
    }
}

extension Client {
    /// Creates a schedule, to which ``ScheduledJob/run(isolation:_:)`` adds the work. Give either `cron` or `every`.
    ///
    /// - Parameters:
    ///   - name: The name of the job and of its lock.
    ///   - cron: Five fields, six with leading seconds, or an alias such as `@daily`.
    ///   - timezone: The time zone of `cron`: a name, an offset such as `+05:30`, or a POSIX rule. The default is UTC.
    ///   - every: The period between ticks, counted from the Unix epoch.
    ///   - missed: The policy for missed ticks. The default is ``MissedTicks/skip``.
    ///   - grace: How late a tick may start under ``MissedTicks/skip``. The default is 1 minute.
    ///   - maxRunTime: The time after which a run loses its lease. The default is unlimited.
    ///   - ttl: The ttl of a run's lease. The default is 30 s.
    /// - Throws: ``LockError/Code/invalidInput`` if the name, the schedule or an option is invalid.
    public func scheduled(
        _ name: String, cron: String? = nil, timezone: String? = nil, every: Duration? = nil,
        missed: MissedTicks? = nil, grace: Duration? = nil, maxRunTime: Duration? = nil, ttl: Duration? = nil
    ) throws -> ScheduledJob {
        let spec = Messages.openJob(
            name: name, cron: cron, every: every?.text, grace: grace?.text, maxRunTime: maxRunTime?.text,
            missed: missed?.rawValue, timezone: timezone, ttl: ttl?.text)
        return ScheduledJob(handle: try handle.open(spec, lock: name), name: name)
    }

    /// Runs `body`, unless the job is running or has started in the current `period`. Returns whether it ran.
    ///
    /// Use it inside a scheduler that fires on every host. Periods are counted from the Unix epoch, and a run
    /// that fails still uses up its period. Errors and a loss are handled as in ``Lock/withLock(isolation:_:)``.
    public func runOnce(
        _ name: String, period: Duration, isolation: isolated (any Actor)? = #isolation,
        _ body: (Tick) async throws -> Void
    ) async throws -> Bool {
        let job = try scheduled(name, every: period)
        guard let tick = try await job.handle.tryAcquire(Messages.jobTryTick(), lock: name, wrap: Tick.init) else {
            return false
        }
        try await tick.run(isolation: isolation, body)
        return true
    }

    /// Returns the most recent run of a job, or nil if it has never run.
    public func lastRun(_ name: String) async throws -> JobRun? {
        try await handle.call(Messages.jobLastRun(name: name), lock: name)
    }
}
