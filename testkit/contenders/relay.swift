// `test-relay URL STEPS LAST WHO` behaves like relay.py.

import Leasehold

let arguments = CommandLine.arguments
let last = Int(arguments[3])!
let who = arguments[4]
let (stops, stop) = AsyncStream<Void>.makeStream()

let steps = (0..<Int(arguments[2])!).map { index in
    SagaStep<String>("\(index)") { [last, who, stop] task -> String? in
        if index > last {
            stop.finish()
            try await Task.sleep(for: .seconds(3600))
        }
        let results = try (0..<index).map { try task.result(of: "\($0)", as: String.self) ?? "-" }
        print(([task.step, task.input] + results).joined(separator: " "))
        return index % 2 == 1 ? who : nil
    }
}
let saga = try Client(url: arguments[1]).saga("relay", steps: steps)
let run = Task { [saga, stop] in
    defer { stop.finish() }
    _ = try await saga.run("1", input: "baton")
}
for await _ in stops {}
run.cancel()
do { try await run.value } catch is CancellationError {}
