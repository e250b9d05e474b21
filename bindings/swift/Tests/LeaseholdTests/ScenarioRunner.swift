import Foundation
import Leasehold
import XCTest

/// Runs jobs in order on one queue, so that the runner can wait until a task has reached its first suspension.
@available(macOS 15, iOS 18, *)
private final class OrderedExecutor: TaskExecutor {
    private let queue = DispatchQueue(label: "scenario")

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        queue.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    /// Returns the task after the native call in `body` has started. `body` must not switch to an actor before it.
    func start(_ body: @escaping @Sendable () async throws -> String) async -> Task<String, any Error> {
        let task = Task.detached(executorPreference: self, operation: body)
        // The task may be enqueued again before it reaches the call.
        for _ in 0..<16 {
            await withCheckedContinuation { continuation in queue.async { continuation.resume() } }
        }
        return task
    }
}

/// Runs the steps of one scenario through the public API. testkit/scenarios/README.md describes them.
@available(macOS 15, iOS 18, *)
actor Runner {
    private static let executor = OrderedExecutor()

    private let url: String
    private let proxy: Redis?
    private let clients: [Client]
    private var leases: [String: Lease] = [:]
    private var multiLeases: [String: MultiLease] = [:]
    private var attempts: [String: Task<String, any Error>] = [:]
    private var requests: [String: Task<String, any Error>] = [:]
    private var observers: [String: Task<String, any Error>] = [:]
    private var observed: [String: [Leader?]] = [:]
    private var watched: [String: [[String]]] = [:]
    private var tickets: [String: String] = [:]
    private var processes: [String: Helper] = [:]

    /// The first client connects through `proxy`, if there is one.
    init(url: String, proxy: Redis?) throws {
        self.url = url
        self.proxy = proxy
        let first = proxy.map { url.replacingOccurrences(of: $0.directURL, with: $0.proxyURL) } ?? url
        clients = try [first, url].map { try Client(url: $0) }
    }

    func run(_ steps: [Step]) async throws {
        var failure: TestFailure?
        for (index, step) in steps.enumerated() where failure == nil {
            do {
                try await withHangTimeout { try await self.check(step) }
            } catch {
                failure = TestFailure("step \(index + 1) (\(step.do)): \(error)")
            }
        }
        try await proxy?.send("heal")
        for task in [attempts, requests, observers].flatMap(\.values) {
            task.cancel()
            _ = await task.result
        }
        for process in processes.values { try await process.kill() }
        for client in clients { try await client.close(timeout: .milliseconds(200)) }
        if let failure { throw failure }
    }

    private func check(_ step: Step) async throws {
        let result: String?
        do {
            result = try await perform(step)
        } catch let error as LockError where step.expect != nil {
            return try expect(error.code.rawValue == step.expect?.text ? nil : "\(error.code.rawValue): \(error)", nil)
        }
        if let result { try expect(result, step.expect?.text) }
    }

    /// Returns the step's result, or nil if it has none.
    private func perform(_ step: Step) async throws -> String? {
        let (who, name, client, observer) = (step.who ?? "", step.lock ?? "", client(step), clients[1])
        switch step.do {
        case "acquire", "try": return try await acquire(step)
        case "start": attempts[who] = await Self.executor.start { try await self.acquire(step) }
        case "cancel": try XCTUnwrap(attempts[who]).cancel()
        case "outcome":
            do { return try await value(of: attempts[who]) } catch is CancellationError { return "cancelled" }
        case "each":
            let names = step.locks ?? []
            let results = try await client.tryAcquireEach(names.map { lock(step, $0) })
            return zip(names, results).map { name, result in
                switch result {
                case .success(let lease): keep(lease, as: "\(who).\(name)")
                case .failure(let error): error.code.rawValue
                }
            }.joined(separator: ",")
        case "release":
            if let leases = multiLeases[who] { return await leases.release().rawValue }
            return try await lease(who).release().rawValue
        case "held": return try String(multiLeases[who]?.isHeld ?? lease(who).isHeld)
        case "degraded": return try String(lease(who).isDegraded)
        case "fencing_token":
            _ = try lease(who).fencingToken
            return "ok"
        case "mode": return try lease(who).mode.rawValue
        case "lost":
            let event = try await (multiLeases[who]?.events ?? lease(who).events).firstElement()
            let reason = try multiLeases[who]?.lostReason ?? lease(who).lostReason
            try expect(event, reason.map(LeaseEvent.lost))
            return reason?.rawValue ?? "not lost"
        case "epoch":
            let epoch = try lease(who).epoch
            let writer = try step.holder.map(token)
            try expect(epoch == nil, writer == nil)
            try expect((epoch ?? 0) >= (writer ?? 0), true)
        case "fencing_tokens":
            let tokens = try (step.order ?? []).map(token)
            try expect(tokens, Set(tokens).sorted())
        case "resume":
            let holder = step.holder ?? ""
            leases[who] = try await client.resume(XCTUnwrap(tickets[holder]) + (step.value ?? ""))
            try expect(token(who), token(holder))
            return "held"
        case "inspect":
            let info = try await observer.inspect(name)
            try expect(info.holders.first?.fencingToken, step.holder.map(token))
            try expect(info.waiterCount, step.waiting)
            if let note = step.note { try expect(info.holders.first?.client.note, note) }
        case "holders":
            let (info, tokens) = (try await observer.inspect(name), try (step.order ?? []).map(token))
            try expect(info.holders.compactMap(\.fencingToken).sorted(), tokens.sorted())
            try expect(info.holderCount, tokens.count)
        case "queued": try await observer.waitUntilQueued(name, count: step.count ?? 1)
        case "free": try await observer.waitUntilUnused(name)
        case "force_release":
            return String(try await observer.forceRelease(name, reason: "a test", fencingToken: step.who.map(token)))
        case "request_release":
            requests[who] = await Self.executor.start {
                try await client.requestRelease(name, reason: step.note ?? "", gracePeriod: millis(step.wait) ?? .zero)
                    .status.rawValue
            }
        case "request_result": return try await value(of: requests[who])
        case "release_requested": try expect(await lease(who).releaseRequests.firstElement()?.reason, step.note)
        case "observe":
            observers[who] = await Self.executor.start {
                for try await leader in client.election(name).observe() { await self.record(leader, for: who) }
                return "ended"
            }
        case "change": try await eventually("the change") { @Sendable in try await self.consumeChanges(until: step) }
        case "leader": try expect(matches(await client.election(name).leader(), step), true)
        case "count_down": return String(try await latch(step).countDown(by: step.count ?? 1))
        case "count": return String(try await latch(step).count())
        case "rate", "peek", "reset", "run_once", "last_run", "schedule", "cached", "write_through", "invalidate", "saga",
            "recover", "instances":
            return try await client.performRecipe(step)
        case "register": return try await keep(client.service(name).register(id: who, metadata: step.metadata), as: who)
        case "watch":
            observers[who] = await Self.executor.start {
                for try await instances in client.service(name).watch() { await self.record(instances, for: who) }
                return "ended"
            }
        case "watched": try await eventually("the list") { @Sendable in await self.consumeLists(until: step) }
        case "shutdown": try await client.close(timeout: .milliseconds(200))
        case "partition": try await XCTUnwrap(proxy).send("black-hole")
        case "heal": try await XCTUnwrap(proxy).send("heal")
        case "process":
            let process = try Helper("holder", url, name, String(step.ttl ?? 30_000))
            processes[who] = process
            while step.expect?.text == "held", try await !process.readLine().hasPrefix("granted") {}
        case "kill": try await XCTUnwrap(processes[who]).kill()
        default:
            try await performCommand(step)
            return "ok"
        }
        return nil
    }

    /// Performs a step whose result is `ok`.
    private func performCommand(_ step: Step) async throws {
        let who = step.who ?? ""
        switch step.do {
        case "extend": try await lease(who).extend(ttl: millis(step.ttl) ?? .zero)
        case "check": try lease(who).check(minRemaining: millis(step.min) ?? .zero)
        case "downgrade": try await lease(who).downgrade()
        case "upgrade": try await lease(who).upgrade()
        case "proclaim": try await XCTUnwrap(leases[who] as? Leadership).proclaim(step.value ?? "")
        case "set_metadata": try await XCTUnwrap(leases[who] as? Registration).setMetadata(step.metadata)
        case "leave": try await XCTUnwrap(leases[who] as? BarrierGuard).leave(wait: millis(step.wait))
        case "detach": tickets[who] = try await lease(who).detach()
        case "resize":
            try await client(step).semaphore(step.lock ?? "", capacity: step.capacity ?? 0).resize(to: step.permits ?? 0)
        case "connect": _ = try Client(url: XCTUnwrap(step.url))
        default: throw TestFailure("unknown step")
        }
    }

    private nonisolated func acquire(_ step: Step) async throws -> String {
        let (who, name, client) = (step.who ?? "", step.lock ?? "", client(step))
        let (ttl, wait, isTry) = (millis(step.ttl), millis(step.wait), step.do == "try")
        if step.latch != nil {
            try await latch(step).wait(timeout: wait)
            return "ok"
        } else if let locks = step.locks?.map({ lock(step, $0) }) {
            return try await keep(isTry ? client.tryAcquireAll(locks) : client.acquireAll(locks, wait: wait), as: who)
        } else if let value = step.value {
            let election = client.election(name, ttl: ttl, wait: wait)
            return try await keep(isTry ? election.tryCampaign(value) : election.campaign(value), as: who)
        } else if let parties = step.parties {
            return try await keep(client.doubleBarrier(name, parties: parties, ttl: ttl).enter(wait: wait), as: who)
        } else if step.batched == true {
            let lock = try client.batcher().lock(name, ttl: ttl, wait: wait)
            return try await keep(isTry ? lock.tryAcquire() : lock.acquire(), as: who)
        }
        return try await keep(isTry ? lock(step, name).tryAcquire() : lock(step, name).acquire(), as: who)
    }

    private func keep(_ lease: Lease?, as who: String) -> String {
        guard let lease else { return "busy" }
        leases[who] = lease
        return "held"
    }

    private func keep(_ leases: MultiLease?, as who: String) -> String {
        guard let leases else { return "busy" }
        multiLeases[who] = leases
        return "held"
    }

    private func value(of task: Task<String, any Error>?) async throws -> String {
        let task = try XCTUnwrap(task)
        return try await withTaskCancellationHandler { try await task.value } onCancel: { task.cancel() }
    }

    private func record(_ leader: Leader?, for observer: String) {
        observed[observer, default: []].append(leader)
    }

    /// An observer may see more changes than the scenario names, such as a moment without a leader.
    private func consumeChanges(until step: Step) throws -> Bool {
        let who = step.who ?? ""
        while !observed[who, default: []].isEmpty {
            if try matches(observed[who, default: []].removeFirst(), step) { return true }
        }
        return false
    }

    private func record(_ instances: [ServiceInstance], for watcher: String) {
        watched[watcher, default: []].append(instances.map(\.summary))
    }

    private func consumeLists(until step: Step) -> Bool {
        let who = step.who ?? ""
        guard let index = watched[who]?.firstIndex(of: step.order ?? []) else { return false }
        watched[who]?.removeFirst(index + 1)
        return true
    }

    private func matches(_ leader: Leader?, _ step: Step) throws -> Bool {
        try leader?.fencingToken == step.holder.map(token) && leader?.text == step.value
    }

    private func lease(_ who: String) throws -> Lease { try XCTUnwrap(leases[who], "no lease named \(who)") }

    private func token(_ who: String) throws -> Int { try lease(who).fencingToken }

    private nonisolated func client(_ step: Step) -> Client { clients[(step.client ?? 1) - 1] }

    private nonisolated func latch(_ step: Step) throws -> CountDownLatch {
        try client(step).countDownLatch(step.lock ?? "", count: step.latch ?? 0)
    }

    private nonisolated func lock(_ step: Step, _ name: String) -> Lock {
        let (client, ttl, wait) = (client(step), millis(step.ttl), millis(step.wait))
        let options = LockOptions(
            renew: step.renew, maxHold: millis(step.maxHold), minHold: millis(step.minHold), maxQueue: step.maxQueue,
            owner: step.owner.flatMap { Owner(String($0, radix: 16)) }, priority: step.priority,
            deadlockPriority: step.deadlockPriority, note: step.note,
            onUnavailable: step.onUnavailable.flatMap { OnUnavailable(rawValue: $0) })
        if let permits = step.permits {
            return client.semaphore(name, capacity: step.capacity ?? 0, ttl: ttl, wait: wait, options: options).permits(permits)
        } else if step.read == true {
            return client.rwlock(name, ttl: ttl, wait: wait, options: options).read
        }
        return client.lock(name, ttl: ttl, wait: wait, options: options)
    }
}

func millis(_ count: Int?) -> Duration? {
    count.map { .milliseconds($0) }
}
