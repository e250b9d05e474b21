// The first Swift program: acquire a lock, use it, and release it.

import Leasehold

let client = try Client()  // or Client(url: "redis://localhost?prefix=myapp:locks:")
try await client.withLock("invoice:42", ttl: .seconds(30), wait: .seconds(5)) { lease in
    print("holding \(lease.name) with fencing token \(try lease.fencingToken)")
}
