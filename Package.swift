// swift-tools-version: 6.2
// SPDX-License-Identifier: Apache-2.0

import PackageDescription

/// Settings for every Swift target: strict memory safety, warnings as errors, and no transitive
/// imports.
let strict: [SwiftSetting] = [
  .strictMemorySafety(),
  .treatAllWarnings(as: .error),
  .enableExperimentalFeature("Lifetimes"),
  .enableUpcomingFeature("ExistentialAny"),
  .enableUpcomingFeature("MemberImportVisibility"),
  .enableUpcomingFeature("InternalImportsByDefault"),
]

/// With `WEFT_STAMPS=1` readers of snapshots check every page that they touch
/// (`Sources/Shared/Tables/PageGenerations+Unsafe.swift`).
let stamps: [SwiftSetting] =
  Context.environment["WEFT_STAMPS"] == "1" ? [.define("WEFT_STAMPS")] : []

/// A subset of the package with its own build directory, selected by `WEFT_PART`.
enum Part: String {
  /// The whole package (the default).
  case whole
  /// Below layer 4, the tests of modules with unsafe code, for the address sanitizer.
  case unsafe
  /// Below layer 4, the tests that start threads, for the thread sanitizer.
  case threads
  /// The fuzzer and its dependencies.
  case fuzzing
  /// The lint tests, which need neither the product nor its libraries.
  case tidy

  /// Returns a test target's source files: nil for all, empty to skip the target.
  func sources(of tests: String) -> [String]? {
    switch self {
    case .whole, .fuzzing, .tidy: nil
    case .unsafe: Self.unsafeTests.contains(tests) ? nil : []
    case .threads: Self.threadTests[tests] ?? []
    }
  }

  private static let unsafeTests: Set = [
    "TablesTests", "TelemetryTests", "SealingTests", "ForwardingTests", "XDPTests",
    "DataplaneTests",
  ]
  private static let threadTests = [
    "TablesTests": ["BareRing.swift", "RingTests.swift"],
    "SealingTests": [
      "BatchFixture.swift", "FrameKeysConcurrencyTests.swift", "Hexadecimal.swift",
      "PacketEnds.swift", "PacketKind.swift",
    ],
    "ForwardingTests": ["SnapshotGenerator.swift", "PublicationLoadTests.swift"],
    "DataplaneTests": ["EngineStartTests.swift", "HandOverTests.swift", "MemifEngineTests.swift"],
  ]
}

let part =
  Context.environment["WEFT_PART"].map { name in
    guard let part = Part(rawValue: name) else { fatalError("WEFT_PART: there is no part \(name)") }
    return part
  } ?? .whole

/// SwiftPM discovers tests through the index, which need not cover system modules.
let smallIndex: [String] = ["-index-ignore-system-modules"]

/// Sanitizer builds are clean builds, where whole-module compilation is a third faster. Other debug
/// builds stay incremental.
let wholeModules: [String] =
  part == .whole
  ? [] : ["-whole-module-optimization", "-num-threads", "1", "-no-emit-module-separately-wmo"]

/// Programs, tests and benchmarks share one release build, so it enables `@testable` imports.
let common: [SwiftSetting] =
  strict + stamps + [
    .unsafeFlags(["-enable-testing"], .when(configuration: .release)),
    .unsafeFlags(wholeModules + smallIndex, .when(configuration: .debug)),
  ]

/// For tests that take longer to compile than to run.
let unoptimised: [SwiftSetting] = [.unsafeFlags(["-Onone", "-no-emit-module-separately-wmo"])]

/// Modules on the per-frame or per-DNS-query path, and their benchmarks.
let optimisedForSpeed: Set<String> = [
  "DNS", "Dataplane", "Forwarding", "Inet", "NameServer", "Routing", "Sealing", "Tables",
  "Telemetry", "Watching", "Wire", "Workloads", "XDP",
]

/// Modules that run at start, once for a command, or wait for the kernel.
let notOptimised: Set<String> = [
  "Config", "DockerPlugin", "Flows", "Laboratory", "Node",
  "ReportText", "Reports", "TOML", "Tuning", "pktbench", "weft", "weft-cni", "weftd",
]

/// The optimisation level in a release build. Relative to `-O`, `-Osize` compiles in three quarters
/// of the time and `-Onone` in one quarter.
func optimisation(of module: String) -> [SwiftSetting] {
  let level: [String] =
    if optimisedForSpeed.contains(module) {
      []
    } else if notOptimised.contains(module) {
      ["-Onone", "-assert-config", "Release", "-no-emit-module-separately-wmo"]
    } else {
      ["-Osize"]
    }
  return [.unsafeFlags(level, .when(configuration: .release))]
}

/// For modules that tests keep busy for minutes: optimised in debug builds too, with assertions,
/// unless `WEFT_HASTY` is set.
let quick: [SwiftSetting] =
  part == .threads || Context.environment["WEFT_HASTY"] != nil
  ? [] : [.unsafeFlags(["-O", "-assert-config", "Debug"], .when(configuration: .debug))]

/// Disables runtime exclusivity checks on the hot path.
///
/// With `-enable-testing` the compiler cannot prove exclusive access to class properties and checks
/// every access. Sanitizer builds keep the checks.
let noAccessChecks: [SwiftSetting] = [
  .unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release))
]

/// The subfolders of each folder of `Sources`, without the C shims.
let folders: [String: [String]] = [
  "Control/API": ["APIClient", "APICore", "APIServer", "ReportText", "Reports"],
  "Control/ContainerRuntimes": ["DockerPlugin", "DockerProxy"],
  "Control/DNS": ["DNS", "DNSComponents", "NameServer"],
  "Control/Forwarding": ["FastPath", "ForwardingComponents", "Routing"],
  "Control/Host": ["HostComponents", "HostNetwork", "Nftables", "Tuning"],
  "Control/IPAM": ["IPAM", "IPAMComponents"],
  "Control/Mesh": ["Gob", "Membership", "Mesh", "MeshComponents", "Transport"],
  "Control/Observe": ["Flows", "LivePage", "Observing", "Queries"],
  "Control/Policy": ["Policy", "PolicyComponents", "PolicyRules"],
  "Control/Replication": ["Replication"],
  "Control/Runtime": ["Components", "Config", "ControlPlane", "Store", "TOML"],
  "Control/Services": ["HealthChecks", "ServiceComponents"],
  "Data": ["Dataplane", "XDP"],
  "Programs": ["Node", "weft", "weft-cni", "weft-kube", "weftd"],
  "Shared": ["Forwarding", "Inet", "Sealing", "Tables", "Telemetry", "Watching", "Wire"],
]

/// The modules of `pktbench`, which are not part of the product.
let benchmarkModules: Set<String> = ["Laboratory", "Workloads", "pktbench"]

func path(of module: String) -> String {
  if benchmarkModules.contains(module) { return "Benchmarks/Sources/\(module)" }
  guard let folder = folders.first(where: { $0.value.contains(module) })?.key else {
    fatalError("add \(module) to `folders`")
  }
  return "Sources/\(folder)/\(module)"
}

/// A C target that links the given system libraries.
func shim(_ name: String, linking libraries: [String] = []) -> Target {
  .target(
    name: name, path: "Sources/C/\(name)", linkerSettings: libraries.map { .linkedLibrary($0) })
}

/// A Swift library target. See `docs/internals/architecture.md` for the layers it may import.
func module(
  _ name: String, _ dependencies: [Target.Dependency] = [], settings: [SwiftSetting] = []
) -> Target {
  .target(
    name: name, dependencies: dependencies, path: path(of: name),
    swiftSettings: common + optimisation(of: name) + settings)
}

func program(
  _ name: String, _ dependencies: [Target.Dependency], linking: [LinkerSetting] = []
) -> Target {
  .executableTarget(
    name: name, dependencies: dependencies, path: path(of: name),
    swiftSettings: common + optimisation(of: name),
    linkerSettings: linking)
}

/// Static linking, for a binary that is copied to hosts without its libraries.
let standalone: [LinkerSetting] =
  [.unsafeFlags(["-static-executable"])]
  + ["_FoundationCShims", "_FoundationCollections", "swiftSynchronization"].map {
    .linkedLibrary($0)
  }

func tests(
  _ name: String, _ dependencies: [Target.Dependency], resources: [Resource] = [],
  settings: [SwiftSetting] = unoptimised
) -> Target {
  .testTarget(
    name: name, dependencies: dependencies + ["TestSupport"], sources: part.sources(of: name),
    resources: resources, swiftSettings: common + settings + [.unsafeFlags(smallIndex)])
}

let nioCore = Target.Dependency.product(name: "NIOCore", package: "swift-nio")
let nioPosix = Target.Dependency.product(name: "NIOPosix", package: "swift-nio")
let nioHTTP1 = Target.Dependency.product(name: "NIOHTTP1", package: "swift-nio")
let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
let arguments = Target.Dependency.product(
  name: "ArgumentParser", package: "swift-argument-parser")

let libraries: [Package.Dependency] = [
  .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.0"),
  .package(url: "https://github.com/apple/swift-log", from: "1.16.0"),
  .package(url: "https://github.com/apple/swift-nio", from: "2.101.0"),
]

let programs: [String] = ["weftd", "weft", "weft-cni", "weft-kube", "pktbench"]

/// libipsec-mb is amd64-only; arm64 uses libsodium.
///
/// A manifest sees only the host architecture, so cross builds set `WEFT_ARCH=arm64`.
#if arch(x86_64)
let isForAMD64: Bool = Context.environment["WEFT_ARCH"] != "arm64"
#else
let isForAMD64: Bool = false
#endif
let cipherLibraries: [String] = isForAMD64 ? ["IPSec_MB", "sodium"] : ["sodium"]

let lowerLayers: [Target] = [
  // Layer 0: C shims and the embedded BPF objects.
  shim("CXDP", linking: ["xdp", "bpf"]),
  shim("CLinux"),
  shim("CMnl", linking: ["mnl"]),
  shim("CPrograms"),
  shim("CCurl", linking: ["curl"]),
  shim("CIntrinsics"),
  shim("CDPDK"),
  shim("CCommit"),
  shim("CFanotify"),
  shim("CWatch"),
  shim("CPage"),
  shim("CSodium", linking: ["sodium"]),
  .systemLibrary(name: "CSQLite", path: "Sources/C/CSQLite"),
  .systemLibrary(name: "CYAML", path: "Sources/C/CYAML"),
  shim("CCiphers", linking: cipherLibraries),

  // Layer 1: types and tables shared by both planes.
  module("Inet", settings: quick),
  module("Wire", ["Inet"], settings: quick),
  module("Tables", ["CIntrinsics", "CLinux"], settings: quick),
  module("Telemetry", ["CIntrinsics"], settings: quick),
  module("Forwarding", ["CIntrinsics", "Inet", "Tables", "Wire"], settings: quick),
  module("Watching", ["CWatch", "Forwarding", "Inet", "Tables"], settings: quick),

  // Keys and encryption, for both planes.
  module("Sealing", ["CCiphers", "CIntrinsics", "CSodium", "Tables"], settings: quick),

  // Layer 2: pure protocol state machines, and AF_XDP sockets.
  module("Gob", settings: quick),
  module("IPAM", ["Gob", "Inet"], settings: quick),
  module("DNS", ["Gob", "Inet"], settings: quick),
  module("Nftables", ["Inet"], settings: quick),
  module("Membership", ["Inet", "Sealing"], settings: quick),
  module("Mesh", ["Gob", "Inet", "Sealing", "Wire"], settings: quick),
  module(
    "XDP", ["CIntrinsics", "CPrograms", "CXDP", "Forwarding", "Inet", "Tables"],
    settings: []),

  // Layer 3: routing and the data plane.
  module("Routing", ["Forwarding", "Inet", "Tables", "Wire"], settings: quick),
  module(
    "Dataplane",
    [
      "CDPDK", "CIntrinsics", "CLinux", "CWatch", "CXDP", "Forwarding", "Inet", "Sealing", "Tables",
      "Telemetry", "Watching", "Wire", "XDP",
    ], settings: quick + noAccessChecks),

  // Hosts in network namespaces, for pktbench and the tests.
  module("Laboratory", ["CLinux"]),
]

let upperLayers: [Target] = [
  // Layer 4: the control plane and the host's network.
  module(
    "HostNetwork",
    ["APICore", "CFanotify", "CLinux", "CMnl", "Forwarding", "Inet", "Nftables", "Wire"]),
  module("Transport", ["CLinux", "Inet", "Mesh", "Wire", nioCore, nioPosix, logging]),
  module("HealthChecks", ["Inet", nioCore, nioPosix]),
  module("NameServer", ["CLinux", "DNS", "Inet", nioCore, nioPosix], settings: quick),
  module("APICore", ["Inet"]),
  module("Reports", ["APICore", "Inet"]),
  module("ReportText", ["Inet", "Policy", "Reports"]),
  module("Policy", ["APICore", "CYAML", "Inet", "TOML"]),
  module("Flows", ["APICore", "Inet", "Policy", "Reports"]),
  module("Queries", ["Inet", "Reports"]),
  module("PolicyRules", ["APICore", "Inet", "Policy", "Routing"]),
  module("TOML"),
  module("Config", ["DNS", "Forwarding", "Inet", "Reports", "Sealing", "TOML", logging]),
  module("Tuning", ["HostNetwork", "Reports"]),
  module("Store", ["CSQLite", "Inet"], settings: quick),
  module(
    "Components",
    [
      "Config", "DNS", "Forwarding", "HealthChecks", "HostNetwork", "IPAM", "Inet", "Membership",
      "Mesh", "Policy", "Reports", "Routing", "Sealing", "Store", "Transport", "Watching", logging,
    ]),
  module(
    "Replication",
    [
      "Components", "Config", "DNS", "Forwarding", "Inet", "Mesh", "Policy", "PolicyRules",
      "Reports", "Routing", "Store", logging,
    ]),
  module(
    "PolicyComponents",
    [
      "Components", "Config", "DNS", "Forwarding", "HostComponents", "HostNetwork", "IPAM", "Inet",
      "Mesh", "Policy", "PolicyRules", "Replication", "Reports", "Routing", "Store", logging,
    ]),
  module(
    "ServiceComponents",
    [
      "Components", "Forwarding", "HealthChecks", "HostNetwork", "Inet", "Mesh", "Policy",
      "Replication", "Reports", "Routing", "Transport", logging,
    ]),
  module(
    "DNSComponents",
    [
      "Components", "Config", "DNS", "HostNetwork", "Inet", "Mesh", "NameServer", "Reports",
      "Store", logging,
    ]),
  module(
    "IPAMComponents",
    [
      "Components", "Forwarding", "HostNetwork", "IPAM", "Inet", "Mesh", "Reports", "Routing",
      "Store", logging,
    ]),
  module(
    "MeshComponents",
    [
      "Components", "Config", "Forwarding", "HostNetwork", "Inet", "Membership", "Mesh", "Reports",
      "Routing", "Sealing", "Store", "Transport", "Wire", logging,
    ]),
  module(
    "ForwardingComponents",
    [
      "Components", "Config", "Forwarding", "HostNetwork", "Inet", "Mesh", "Reports", "Routing",
      "Wire", logging,
    ]),
  module(
    "HostComponents",
    [
      "Components", "Config", "Forwarding", "HostNetwork", "Inet", "Mesh", "Reports", "Routing",
      "Store", "Wire", logging,
    ]),
  module(
    "ControlPlane",
    [
      "Components", "Config", "DNS", "DNSComponents", "Forwarding", "ForwardingComponents",
      "HealthChecks", "HostComponents", "HostNetwork", "IPAM", "IPAMComponents", "Inet",
      "Membership", "Mesh", "MeshComponents", "NameServer", "Policy", "PolicyComponents",
      "Replication", "Reports", "Routing", "ServiceComponents", "Store", "Transport", "Watching",
      "Wire", logging,
    ]),

  // Layer 5: both ends of the API, and composition.
  module(
    "FastPath",
    [
      "CPrograms", "CXDP", "Components", "Forwarding", "HostNetwork", "Inet", "Reports", "Routing",
      "Sealing", "Tables", "Watching", "Wire",
    ]),
  module(
    "Observing",
    [
      "APICore", "CPage", "Components", "Config", "ControlPlane", "Flows", "Forwarding", "Inet",
      "Mesh", "Policy", "Reports", "Tables", "Watching", logging,
    ]),
  module("APIClient", ["APICore"]),
  module(
    "APIServer",
    [
      "APIClient", "Components", "ControlPlane", "Flows", "HostNetwork", "IPAM", "Inet", "Mesh",
      "Policy", "Queries", "ReportText", "Reports", nioCore, nioPosix, nioHTTP1, logging,
    ]),
  module("DockerProxy", ["CLinux", "APIClient", "Inet", "Policy", "Reports"], settings: quick),
  module(
    "DockerPlugin",
    [
      "APIClient", "APIServer", "Components", "ControlPlane", "DockerProxy", "HostNetwork", "Inet",
      "Policy", "Reports", logging,
    ]),
  module(
    "Node",
    [
      "APIServer", "Components", "Config", "ControlPlane", "Dataplane", "DockerPlugin", "FastPath",
      "Flows", "Forwarding", "HostNetwork", "IPAM", "Inet", "Membership", "Mesh", "MeshComponents",
      "Observing", "Policy", "Queries", "Reports", "Routing", "Sealing", "Store", "TOML",
      "Transport", "Tuning", "XDP", logging,
    ]),
  module(
    "Workloads",
    [
      "CLaboratory", "CLinux", "CXDP", "Dataplane", "Forwarding", "Inet", "Routing", "Sealing",
      "Tables", "Telemetry", "Wire", "XDP",
    ]),

  // Layer 6: programs.
  .target(
    name: "CLaboratory", dependencies: ["CDPDK", "CPrograms", "CXDP"],
    path: "Benchmarks/Sources/CLaboratory", linkerSettings: [.linkedLibrary("sodium")]),
  program(
    "weftd", ["CCommit", "Config", "HostNetwork", "Node", "Reports", "TOML", arguments, logging]),
  program(
    "weft",
    [
      "CLinux", "APIClient", "DockerProxy", "Flows", "Inet", "Policy", "Queries", "ReportText",
      "Reports", "TOML", arguments,
    ]),
  program("weft-cni", ["APIClient", "Inet", "Reports"], linking: standalone),
  program("weft-kube", ["CCurl", "APIClient", "Inet", "Policy", "Reports"]),
  program(
    "pktbench",
    [
      "APIClient", "CLaboratory", "CLinux", "CSQLite", "CXDP", "Dataplane", "Forwarding",
      "HostNetwork", "Inet", "Laboratory", "Reports", "Routing", "Sealing", "TOML", "Tables",
      "Tuning", "Wire", "Workloads", "XDP", arguments,
    ]),
]

let testSupport: [Target] = [
  .target(
    name: "TestSupport", dependencies: ["Inet", "Wire"], path: "Tests/TestSupport",
    swiftSettings: common + quick),
  .target(
    name: "CaptureSupport", dependencies: ["Inet"], path: "Tests/CaptureSupport",
    swiftSettings: common + unoptimised),
  .target(
    name: "MeshTestSupport", dependencies: ["Inet", "Mesh"], path: "Tests/MeshTestSupport",
    swiftSettings: common + quick),
  .target(name: "CAllocationCounter", path: "Tests/CAllocationCounter"),
  .target(
    name: "DataplaneTestSupport",
    dependencies: [
      "CLinux", "Dataplane", "Forwarding", "Inet", "Routing", "Sealing", "Tables", "Telemetry",
      "TestSupport", "Watching",
    ],
    path: "Tests/DataplaneTestSupport", swiftSettings: common + quick),
]

let lowerTests: [Target] = [
  tests("InetTests", ["Inet"]),
  tests("WireTests", ["Inet", "Wire"], settings: quick),
  tests("TablesTests", ["Tables"]),
  tests("TelemetryTests", ["Telemetry"]),
  tests("SealingTests", ["CCiphers", "CSodium", "CaptureSupport", "Inet", "Sealing"]),
  tests("GobTests", ["CaptureSupport", "Gob", "Inet"]),
  tests("IPAMTests", ["CaptureSupport", "Gob", "IPAM", "Inet"], settings: quick),
  tests("DNSTests", ["CaptureSupport", "DNS", "Gob", "Inet"], settings: quick),
  tests(
    "MeshTests",
    ["CaptureSupport", "Gob", "Inet", "Mesh", "MeshTestSupport", "Sealing", "Wire"]),
  tests("MembershipTests", ["Inet", "Membership", "Sealing"]),
  tests("ForwardingTests", ["Forwarding", "Inet", "Tables"]),
  tests(
    "XDPTests",
    [
      "CPrograms", "CXDP", "Dataplane", "DataplaneTestSupport", "Forwarding", "Inet", "Laboratory",
      "Tables", "Telemetry", "XDP",
    ]),
  tests("RoutingTests", ["Forwarding", "Inet", "Routing", "Tables", "Wire"]),
  tests(
    "DataplaneTests",
    [
      "CAllocationCounter", "CIntrinsics", "CWatch", "Dataplane", "DataplaneTestSupport",
      "Forwarding", "Inet", "Routing", "Sealing", "Tables", "Telemetry", "Watching", "Wire", "XDP",
    ]),
]

let houseRules = Target.testTarget(
  name: "TidyTests", swiftSettings: common + quick + [.unsafeFlags(smallIndex)])

let upperTests: [Target] = [
  .target(
    name: "ControlPlaneTestSupport",
    dependencies: [
      "Components", "Config", "Forwarding", "HostNetwork", "Inet", "Reports", "Sealing", "Watching",
    ],
    path: "Tests/ControlPlaneTestSupport", swiftSettings: common + unoptimised),
  tests(
    "SimulationTests",
    [
      "CLinux", "Components", "Config", "ControlPlane", "ControlPlaneTestSupport", "DNS",
      "DNSComponents", "Dataplane", "DataplaneTestSupport", "Forwarding", "HostNetwork", "IPAM",
      "Inet", "Mesh", "MeshTestSupport", "Policy", "Replication", "Reports", "Routing", "Sealing",
      "Store", "Tables", "Telemetry", "Transport", logging,
    ], settings: quick),
  tests(
    "TransportTests",
    [
      "HealthChecks", "HostNetwork", "Inet", "Laboratory", "Mesh", "Transport", "Wire", nioCore,
      nioPosix, logging,
    ]),
  tests("NameServerTests", ["DNS", "Inet", "Laboratory", "NameServer"]),
  tests(
    "HostNetworkTests",
    ["APICore", "CLinux", "Forwarding", "HostNetwork", "Inet", "Laboratory", "Nftables"]),
  tests(
    "ControlPlaneTests",
    [
      "Components", "Config", "ControlPlane", "ControlPlaneTestSupport", "DNS", "DNSComponents",
      "Forwarding", "HostComponents", "HostNetwork", "IPAM", "IPAMComponents", "Inet", "Laboratory",
      "Membership", "Mesh", "MeshComponents", "Policy", "PolicyComponents", "PolicyRules",
      "Replication", "ReportText", "Reports", "Routing", "Sealing", "ServiceComponents", "Store",
      "Transport", logging,
    ]),
  tests("StoreTests", ["Inet", "Store"], resources: [.copy("Fixtures")]),
  tests(
    "PolicyTests",
    [
      "APICore", "DataplaneTestSupport", "Forwarding", "Inet", "Policy", "PolicyRules", "Reports",
      "Routing",
    ]),
  tests(
    "FastPathTests",
    [
      "CLinux", "CPrograms", "CXDP", "Components", "Config", "ControlPlane",
      "ControlPlaneTestSupport", "DataplaneTestSupport", "FastPath", "Forwarding",
      "ForwardingComponents", "HostNetwork", "Inet", "Laboratory", "Mesh", "MeshComponents",
      "Reports", "Routing", "Watching", "Wire", logging,
    ]),
  tests(
    "ObservingTests",
    ["Flows", "Inet", "Observing", "Policy", "PolicyRules", "Reports", "Routing"]),
  tests("QueriesTests", ["Flows", "Inet", "Queries", "Reports"]),
  tests("KubeTests", ["APIClient", "Inet", "Policy", "Reports", "weft-kube"]),
  tests("DockerProxyTests", ["DockerProxy", "Inet", "Reports"]),
  tests("APIClientTests", ["APIClient", "Reports"]),
  tests(
    "APITests",
    [
      "APIClient", "APIServer", "Components", "Config", "ControlPlane", "Flows", "Forwarding",
      "Inet", "Mesh", "Node", "ReportText", "Reports", "Sealing", "weft", nioCore, logging,
    ]),
  tests(
    "NodeTests",
    [
      "Components", "Config", "ControlPlane", "Forwarding", "HostNetwork", "Inet", "Nftables",
      "Node", "Reports", "Sealing", "TOML", "Tuning", logging,
    ]),
  tests(
    "PktbenchTests",
    [
      "CLaboratory", "Dataplane", "Forwarding", "HostNetwork", "Inet", "Sealing", "TOML",
      "Workloads", "pktbench", arguments,
    ]),
  .testTarget(
    name: "FuzzTests", dependencies: ["FuzzTargets", "TestSupport"], path: "Tests/Fuzz/FuzzTests",
    swiftSettings: common + unoptimised + [.unsafeFlags(smallIndex)]),
  houseRules,
  tests(
    "IntegrationTests", ["Inet", "Laboratory", "Mesh", "Sealing"],
    resources: [.copy("esp_peer.py"), .copy("vlan_host.py"), .copy("vhost_guest.py")]),
]

/// The fuzz targets; `FuzzTests` replays their corpora.
let fuzzTargets = Target.target(
  name: "FuzzTargets",
  dependencies: [
    "CLinux", "Config", "DNS", "Dataplane", "DataplaneTestSupport", "Forwarding", "Gob",
    "HostNetwork", "Inet", "Membership", "Mesh", "Policy", "PolicyComponents", "Queries",
    "Replication", "Reports", "Routing", "Sealing", "ServiceComponents", "TOML", "TestSupport",
    "Transport", "Wire", nioCore,
  ],
  path: "Tests/Fuzz/FuzzTargets", swiftSettings: common)

/// It has no `main`, so it links only with `--sanitize fuzzer`.
let fuzzer = Target.executableTarget(
  name: "Fuzzer", dependencies: ["FuzzTargets"], path: "Tests/Fuzz/Fuzzer", swiftSettings: strict)

/// Microbenchmarks whose instructions `Benchmarks/check` counts.
let benchmarks: [Target] = [
  .target(name: "CCounting", path: "Benchmarks/Sources/CCounting"),
  .executableTarget(
    name: "microbenchmarks",
    dependencies: [
      "CCounting", "Dataplane", "Forwarding", "Inet", "Routing", "Sealing", "Tables", "Telemetry",
      "Wire", "XDP",
    ],
    path: "Benchmarks/Sources/microbenchmarks", swiftSettings: strict),
]

/// Returns `wanted` and its transitive dependencies. A test build compiles every declared target,
/// so the rest are omitted.
func needed(by wanted: [Target], of all: [Target]) -> [Target] {
  var found = wanted
  var index = 0
  while index < found.count {
    for case .byNameItem(let name, _) in found[index].dependencies
    where !found.contains(where: { $0.name == name }) {
      found += all.filter { $0.name == name }
    }
    index += 1
  }
  return found
}

let modules = lowerLayers + upperLayers + testSupport + [fuzzTargets]

let whole = modules + lowerTests + upperTests + benchmarks

/// With `WEFT_ONLY=weftd,DNSTests` the package has only these targets and what they import.
let chosen = whole.filter {
  Context.environment["WEFT_ONLY"]?.split(separator: ",").contains($0.name[...]) ?? true
}

let targets =
  switch part {
  case .whole: needed(by: chosen, of: whole)
  case .fuzzing: needed(by: [fuzzer], of: modules)
  case .tidy: [houseRules]
  case .unsafe, .threads: needed(by: lowerTests.filter { $0.sources != [] }, of: modules)
  }

let package = Package(
  name: "weft",
  platforms: [.macOS(.v15)],
  products: programs.filter(targets.map(\.name).contains).map {
    .executable(name: $0, targets: [$0])
  },
  dependencies: part == .whole || part == .fuzzing ? libraries : [],
  targets: targets
)
