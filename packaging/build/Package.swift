// swift-tools-version: 6.0
// The manifest of the released package, which contains the native library of each platform in lib/.

import PackageDescription

#if arch(arm64)
    let architecture = "aarch64"
#else
    let architecture = "x86_64"
#endif
#if os(macOS)
    let system = "apple-darwin"
#else
    let system = "unknown-linux-gnu"
#endif
let libraries = "\(Context.packageDirectory)/lib/\(architecture)-\(system)"

let package = Package(
    name: "Leasehold",
    platforms: [.macOS(.v13)],
    products: [
        .library(name: "Leasehold", targets: ["Leasehold"]),
        .library(name: "LeaseholdTesting", targets: ["LeaseholdTesting"]),
    ],
    targets: [
        .systemLibrary(name: "LeaseholdFFI"),
        .target(
            name: "LeaseholdNative",
            dependencies: ["LeaseholdFFI"],
            // SwiftPM allows these flags in a dependency that is given by its path.
            linkerSettings: [.unsafeFlags(["-L", libraries, "-Xlinker", "-rpath", "-Xlinker", libraries])]
        ),
        .target(name: "Leasehold", dependencies: ["LeaseholdNative"]),
        .target(name: "LeaseholdTesting", dependencies: ["Leasehold"]),
    ]
)
