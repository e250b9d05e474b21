// swift-tools-version: 6.0
// Run `scripts/swift build` or `scripts/xcframework` first: they generate Sources/LeaseholdNative.

import Foundation
import PackageDescription

// The native library's C interface. It is linked dynamically, unless an XCFramework has been built.
let framework = "LeaseholdFFI.xcframework"
let ffi: Target =
    FileManager.default.fileExists(atPath: "\(Context.packageDirectory)/\(framework)")
    ? .binaryTarget(name: "LeaseholdFFI", path: framework) : .systemLibrary(name: "LeaseholdFFI")

// Their sources are links to examples/, testkit/ and bench/.
let programs: [Target] = ["example", "demo-contender", "test-contender", "test-relay", "bench-worker"].map {
    .executableTarget(name: $0, dependencies: ["Leasehold"], path: "Programs/\($0)")
}

let package = Package(
    name: "Leasehold",
    platforms: [.macOS(.v13), .iOS(.v16)],
    products: [
        .library(name: "Leasehold", targets: ["Leasehold"]),
        .library(name: "LeaseholdTesting", targets: ["LeaseholdTesting"]),
    ],
    targets: [
        ffi,
        .target(name: "LeaseholdNative", dependencies: ["LeaseholdFFI"]),
        .target(name: "Leasehold", dependencies: ["LeaseholdNative"]),
        .target(name: "LeaseholdTesting", dependencies: ["Leasehold"]),
        .testTarget(name: "LeaseholdTests", dependencies: ["Leasehold", "LeaseholdTesting"]),
    ] + programs
)
