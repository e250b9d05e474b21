// swift-tools-version: 6.0
// The manifest of the package's Git repository, which contains no binary. SwiftPM rejects unsafe flags in
// a dependency that is given by its URL, so it downloads an XCFramework or asks pkg-config.

import PackageDescription

// packaging/build/swift-repository fills these in.
let frameworkURL = ""
let frameworkChecksum = ""

#if os(macOS)
    let usesFramework = !frameworkURL.isEmpty
#else
    let usesFramework = false
#endif
let ffi: Target =
    usesFramework
    ? .binaryTarget(name: "LeaseholdFFI", url: frameworkURL, checksum: frameworkChecksum)
    : .systemLibrary(name: "LeaseholdFFI", pkgConfig: "leasehold")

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
    ]
)
