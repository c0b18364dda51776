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
  /// Below layer 4, the tests that `WEFT_ONLY` names, for the address sanitizer.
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
    case .whole, .unsafe, .fuzzing, .tidy: nil
    case .threads: Self.threadTests[tests] ?? []
    }
  }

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
  "SimulatedPorts", "Telemetry", "Watching", "Wire", "Workloads", "XDP",
]

/// Modules that run at start, once for a command, or wait for the kernel.
let notOptimised: Set<String> = [
  "APIClient", "APIServer", "Config", "ContainerRuntimeAPI", "DNSAPI", "DockerClient",
  "DockerPlugin", "Flows", "ForwardingAPI", "HealthChecks", "HostAPI", "IPAMAPI", "Laboratory",
  "MeshAPI", "Node", "Podman", "Queries", "ServiceAPI", "StatusAPI", "Tuning", "pktbench",
  "weft", "weft-cni", "weftd",
]

/// The modules that keep their level in the quick build: the data plane, and the modules that
/// tests run for longer than the optimiser takes.
let optimisedInQuickBuild: Set<String> =
  optimisedForSpeed.subtracting(["NameServer"]).union(["Gob", "IPAM", "Mesh", "TOML"])

/// Keeps a target at `level` in the quick build, for which `.ci/swift` passes `-Onone` to all
/// targets. Only the frontend's own options override that.
func keeping(_ level: String) -> [SwiftSetting] {
  guard part == .whole, Context.environment["WEFT_BUILD"] == "quick" else { return [] }
  let flags: [String] = ["-Xfrontend", level, "-Xfrontend", "-enable-default-cmo"]
  return [.unsafeFlags(flags, .when(configuration: .release))]
}

/// The module's optimisation level (docs/internals/decisions/040-optimisation-levels.md).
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
    + (optimisedInQuickBuild.contains(module) ? keeping(level.first ?? "-O") : [])
}

/// For modules that tests keep busy for minutes: optimised in debug builds too, with assertions,
/// unless `WEFT_HASTY` is set.
let busyInTests: [SwiftSetting] =
  part == .threads || Context.environment["WEFT_HASTY"] != nil
  ? [] : [.unsafeFlags(["-O", "-assert-config", "Debug"], .when(configuration: .debug))]

/// For test code that takes longer to run than to compile.
let optimised: [SwiftSetting] = busyInTests + keeping("-O")

/// Disables runtime exclusivity checks on the hot path.
///
/// With `-enable-testing` the compiler cannot prove exclusive access to class properties and checks
/// every access. Sanitizer builds keep the checks.
let noAccessChecks: [SwiftSetting] = [
  .unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release))
]

/// The subfolders of each folder of `Sources`, without the C shims.
let folders: [String: [String]] = [
  "Control/API": ["APIClient", "APICore", "APIServer", "HTTP", "HTTPServer"],
  "Control/ContainerRuntimes": [
    "ContainerComponents", "ContainerRuntimeAPI", "Discovery", "DockerClient", "DockerPlugin",
    "DockerProxy", "Handlers", "Podman", "Settings",
  ],
  "Control/Declarations": ["Handlers", "Settings"],
  "Control/DNS": [
    "DNS", "DNSAPI", "DNSComponents", "Handlers", "Messages", "NameServer", "Settings",
  ],
  "Control/Forwarding": [
    "FastPath", "ForwardingAPI", "ForwardingComponents", "Handlers", "Messages", "Settings",
  ],
  "Control/Host": ["Handlers", "HostAPI", "HostComponents", "Messages", "Settings", "Tuning"],
  "Control/IPAM": ["Handlers", "IPAM", "IPAMAPI", "IPAMComponents", "Messages", "Settings"],
  "Control/Kernel": ["HostNetwork", "Nftables"],
  "Control/Mesh": [
    "Gob", "Handlers", "Membership", "Mesh", "MeshAPI", "MeshComponents", "Messages", "Presence",
    "Settings", "Transport",
  ],
  "Control/Model": ["Claims", "KubernetesAPI", "Policy", "PolicyRules", "ServiceAPI"],
  "Control/Observe": ["Flows", "Handlers", "LivePage", "Observing", "Settings", "StatusAPI"],
  "Control/Policy": ["Handlers", "Messages", "PolicyComponents", "Settings"],
  "Control/Queries": ["Queries"],
  "Control/Replication": ["Handlers", "Messages", "Replication"],
  "Control/Routing": ["Routing"],
  "Control/Runtime": ["Components", "Config", "ControlPlane", "Store", "TOML", "Waiting"],
  "Control/Services": ["Handlers", "HealthChecks", "ServiceComponents"],
  "Data": ["Dataplane", "XDP"],
  "Programs": ["Node", "weft", "weft-cni", "weft-kube", "weftd"],
  "Shared": ["Forwarding", "Inet", "Posix", "Sealing", "Tables", "Telemetry", "Watching", "Wire"],
]

/// Three modules declare closed types to which every feature adds: the actor, the messages and the
/// configuration. A feature keeps its part of each in a subfolder with this name
/// (docs/internals/decisions/051-features.md).
let featureParts: [String: String] = [
  "ControlPlane": "Handlers", "Components": "Messages", "Config": "Settings",
]

/// The modules of `pktbench`, which are not part of the product.
let benchmarkModules: Set<String> = ["Laboratory", "SimulatedPorts", "Workloads", "pktbench"]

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
  let target: Target = .target(
    name: name, dependencies: dependencies, path: path(of: name),
    swiftSettings: common + optimisation(of: name) + settings)
  guard let part = featureParts[name] else { return target }
  target.path = "Sources/Control"
  for (folder, subfolders) in folders where folder.hasPrefix("Control/") {
    let feature: Substring = folder.dropFirst("Control/".count)
    target.exclude += subfolders.filter { $0 != name && $0 != part }.map { "\(feature)/\($0)" }
  }
  target.exclude.sort()
  return target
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

/// Every library, the indirect ones too, at an exact version: `Package.resolved` is not committed,
/// and a commit must always build the same programs. `make release` checks that none is missing.
let libraries: [Package.Dependency] = [
  .package(url: "https://github.com/apple/swift-argument-parser", exact: "1.8.2"),
  .package(url: "https://github.com/apple/swift-log", exact: "1.16.2"),
  .package(url: "https://github.com/apple/swift-nio", exact: "2.101.2"),
  // SwiftNIO's dependencies.
  .package(url: "https://github.com/apple/swift-atomics.git", exact: "1.3.0"),
  .package(url: "https://github.com/apple/swift-collections.git", exact: "1.6.0"),
  .package(url: "https://github.com/apple/swift-system.git", exact: "1.8.1"),
]

/// SwiftPM warns of a library that no target names. These are named for a platform that Weft is
/// never built for.
let indirect: [Target.Dependency] = [
  ("Atomics", "swift-atomics"), ("DequeModule", "swift-collections"),
  ("SystemPackage", "swift-system"),
].map { .product(name: $0, package: $1, condition: .when(platforms: [.windows])) }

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
  module("Inet", settings: busyInTests),
  module("Posix"),
  module("Wire", ["Inet"], settings: busyInTests),
  module("Tables", ["CIntrinsics", "CLinux"], settings: busyInTests),
  module("Telemetry", ["CIntrinsics"], settings: busyInTests),
  module("Forwarding", ["CIntrinsics", "Inet", "Tables", "Wire"], settings: busyInTests),
  module("Watching", ["CWatch", "Forwarding", "Inet", "Tables"], settings: busyInTests),

  // Keys and encryption, for both planes.
  module("Sealing", ["CCiphers", "CIntrinsics", "CSodium", "Tables"], settings: busyInTests),

  // Layer 2: pure protocol state machines, and AF_XDP sockets.
  module("Gob", settings: busyInTests),
  module("Presence", ["Inet"]),
  module("IPAM", ["Gob", "Inet", "Presence"], settings: busyInTests),
  module("DNS", ["Gob", "Inet"], settings: busyInTests),
  module("Nftables", ["Inet"], settings: busyInTests),
  module("Membership", ["Inet", "Sealing"], settings: busyInTests),
  module("Mesh", ["Gob", "Inet", "Sealing", "Telemetry", "Wire"], settings: busyInTests),
  module(
    "XDP", ["CIntrinsics", "CPrograms", "CXDP", "Forwarding", "Inet", "Tables"],
    settings: []),

  // Layer 3: routing and the data plane.
  module("Routing", ["Forwarding", "Inet", "Tables", "Wire"], settings: busyInTests),
  module(
    "Dataplane",
    [
      "CDPDK", "CIntrinsics", "CLinux", "CWatch", "CXDP", "Forwarding", "Inet", "Posix", "Sealing",
      "Tables", "Telemetry", "Watching", "Wire", "XDP",
    ], settings: busyInTests + noAccessChecks),

  // Hosts in network namespaces, for pktbench and the tests.
  module("Laboratory", ["CLinux"]),
  module(
    "SimulatedPorts", ["CLinux", "Dataplane", "Forwarding", "Tables", "XDP"],
    settings: busyInTests),
]

let upperLayers: [Target] = [
  // Layer 4: the control plane and the host's network.
  module(
    "HostNetwork",
    [
      "APICore", "CFanotify", "CLinux", "CMnl", "Forwarding", "Inet", "Nftables", "Posix",
      "Waiting", "Wire",
    ]),
  module(
    "Transport",
    ["CLinux", "Inet", "Mesh", "Posix", "Telemetry", "Wire", nioCore, nioPosix, logging]),
  module("HealthChecks", ["APICore", "HTTPServer", "Inet", nioCore, nioPosix, nioHTTP1, logging]),
  module(
    "NameServer", ["CLinux", "DNS", "DNSAPI", "Inet", "Posix", "Waiting", nioCore, nioPosix],
    settings: busyInTests),
  module("HTTP", ["Posix"]),
  module("HTTPServer", ["APICore", nioCore, nioPosix, nioHTTP1, logging] + indirect),
  module("APICore", ["Inet"]),
  module("MeshAPI", ["APICore", "Inet"]),
  module("IPAMAPI", ["APICore", "Inet"]),
  module("DNSAPI", ["APICore", "Inet"]),
  module("HostAPI", ["APICore", "ForwardingAPI", "Inet", "MeshAPI"]),
  module("ServiceAPI", ["APICore", "Inet"]),
  module("ContainerRuntimeAPI", ["APICore", "HostAPI", "Inet", "Posix"]),
  module("ForwardingAPI", ["APICore", "Inet"]),
  module(
    "StatusAPI",
    [
      "APICore", "DNSAPI", "ForwardingAPI", "HostAPI", "IPAMAPI", "Inet", "MeshAPI", "ServiceAPI",
    ]),
  module("KubernetesAPI", ["APICore", "Inet", "Policy"]),
  module("Claims", ["APICore", "Inet"]),
  module("Policy", ["APICore", "CYAML", "Inet", "TOML"]),
  module("Flows", ["APICore", "DNSAPI", "HostAPI", "Inet", "MeshAPI", "Policy", "ServiceAPI"]),
  module("Queries", ["APICore", "HostAPI", "Inet"]),
  module("PolicyRules", ["APICore", "Inet", "Policy", "Routing"]),
  module("TOML"),
  module("Waiting"),
  module(
    "Config",
    [
      "APICore", "DNS", "Forwarding", "ForwardingAPI", "HostAPI", "IPAMAPI", "Inet", "MeshAPI",
      "Policy", "Sealing", "ServiceAPI", "TOML", logging,
    ]),
  module("Tuning", ["HostAPI", "HostNetwork"]),
  module("Store", ["CSQLite", "Inet", "Posix"], settings: busyInTests),
  module(
    "Components",
    [
      "APICore", "Claims", "Config", "DNS", "Forwarding", "ForwardingAPI", "HealthChecks",
      "HostAPI", "HostNetwork", "IPAM", "IPAMAPI", "Inet", "KubernetesAPI", "Membership", "Mesh",
      "MeshAPI", "Policy", "Presence", "Routing", "Sealing", "Store", "Watching", logging,
    ]),
  module(
    "Replication",
    [
      "APICore", "Claims", "Components", "Config", "DNS", "Forwarding", "HostAPI", "IPAM", "Inet",
      "KubernetesAPI", "Membership", "Mesh", "MeshAPI", "Policy", "PolicyRules", "Presence",
      "Routing", "ServiceAPI", "Store", logging,
    ]),
  module(
    "PolicyComponents",
    [
      "APICore", "Components", "Config", "DNS", "DNSAPI", "Forwarding", "HostAPI", "HostComponents",
      "HostNetwork", "IPAM", "Inet", "KubernetesAPI", "Mesh", "Policy", "PolicyRules",
      "Replication", "Routing", "ServiceAPI", "Store", logging,
    ]),
  module(
    "ServiceComponents",
    [
      "APICore", "Claims", "Components", "Config", "Forwarding", "HealthChecks", "HostNetwork",
      "Inet", "KubernetesAPI", "Mesh", "Policy", "Replication", "Routing", "ServiceAPI", "Store",
      logging,
    ]),
  module(
    "DNSComponents",
    [
      "APICore", "Claims", "Components", "Config", "DNS", "DNSAPI", "HostAPI", "HostNetwork",
      "IPAMAPI", "Inet", "Mesh", "NameServer", "Presence", "Store", logging,
    ]),
  module(
    "IPAMComponents",
    [
      "APICore", "Components", "Forwarding", "HostAPI", "IPAM", "IPAMAPI", "Inet", "Membership",
      "Mesh", "Presence", "Routing", "Store", logging,
    ]),
  module(
    "MeshComponents",
    [
      "APICore", "Components", "Config", "Forwarding", "HostNetwork", "Inet", "Membership", "Mesh",
      "MeshAPI", "Presence", "Routing", "Sealing", "Store", "Telemetry", "Transport", "Wire",
      logging,
    ]),
  module(
    "ForwardingComponents",
    [
      "APICore", "Components", "Config", "Forwarding", "ForwardingAPI", "HostNetwork", "Inet",
      "Mesh", "Routing", "Wire", logging,
    ]),
  module(
    "HostComponents",
    [
      "APICore", "Claims", "Components", "Config", "Forwarding", "ForwardingAPI", "HostAPI",
      "HostNetwork", "Inet", "Mesh", "MeshAPI", "Presence", "Routing", "Store", "Wire", logging,
    ]),
  module(
    "ContainerComponents",
    [
      "APICore", "Components", "ContainerRuntimeAPI", "DNSAPI", "HostAPI", "HostNetwork", "IPAMAPI",
      "Inet", "Mesh", "Policy", "Store", logging,
    ]),
  module(
    "ControlPlane",
    [
      "APICore", "Claims", "Components", "Config", "ContainerComponents", "DNS", "DNSAPI",
      "DNSComponents", "Flows", "Forwarding", "ForwardingAPI", "ForwardingComponents",
      "HealthChecks", "HostAPI", "HostComponents", "HostNetwork", "IPAM", "IPAMAPI",
      "IPAMComponents", "Inet", "KubernetesAPI", "Membership", "Mesh", "MeshAPI", "MeshComponents",
      "NameServer", "Policy", "PolicyComponents", "Presence", "Replication", "Routing",
      "ServiceAPI", "ServiceComponents", "StatusAPI", "Store", "Transport", "Waiting", "Watching",
      "Wire", logging,
    ]),

  // Layer 5: both ends of the API, and composition.
  module(
    "FastPath",
    [
      "CPrograms", "CXDP", "Components", "Forwarding", "ForwardingAPI", "HostNetwork", "Inet",
      "Routing", "Sealing", "Tables", "Watching", "Wire",
    ]),
  module(
    "Observing",
    [
      "APICore", "APIServer", "CPage", "Claims", "Components", "Config", "ContainerRuntimeAPI",
      "ControlPlane", "DNSAPI", "Flows", "Forwarding", "ForwardingAPI", "HTTPServer", "HostAPI",
      "IPAMAPI", "Inet", "KubernetesAPI", "Membership", "Mesh", "MeshAPI", "MeshComponents",
      "Policy", "Posix", "Queries", "ServiceAPI", "StatusAPI", "Waiting", "Watching", nioCore,
      nioHTTP1, logging,
    ]),
  module("APIClient", ["APICore", "HTTP", "Posix"]),
  module(
    "APIServer",
    [
      "APIClient", "APICore", "Components", "DNSAPI", "ForwardingAPI", "HTTPServer", "HostAPI",
      "IPAMAPI", "Inet", "Mesh", "MeshAPI", "Posix", "Queries", "ServiceAPI", "StatusAPI", nioCore,
      nioHTTP1, logging,
    ]),
  module(
    "Discovery",
    ["APICore", "ContainerRuntimeAPI", "HTTPServer", "Inet", "Queries", "Waiting", nioHTTP1]),
  module("DockerClient", ["APICore", "HTTP", "Posix"]),
  module(
    "DockerProxy",
    [
      "APIClient", "APICore", "CLinux", "ContainerRuntimeAPI", "DNSAPI", "DockerClient", "HTTP",
      "HostAPI", "IPAMAPI", "Inet", "Policy", "Posix", "ServiceAPI",
    ], settings: busyInTests),
  module(
    "DockerPlugin",
    [
      "APICore", "Components", "ContainerComponents", "ContainerRuntimeAPI", "ControlPlane",
      "DNSAPI", "DockerClient", "DockerProxy", "HostAPI", "HostNetwork", "IPAMAPI", "Inet",
      "Policy", "Posix", "Store", logging,
    ]),
  module(
    "Podman",
    [
      "APICore", "Components", "ContainerComponents", "ContainerRuntimeAPI", "ControlPlane",
      "DockerPlugin", "HostAPI", "IPAM", "Inet", "Policy", "Store", logging,
    ]),
  module(
    "Node",
    [
      "APIClient", "APICore", "APIServer", "Components", "Config", "ContainerRuntimeAPI",
      "ControlPlane", "DNSAPI", "Dataplane", "Discovery", "DockerPlugin", "DockerProxy", "FastPath",
      "Forwarding", "ForwardingAPI", "HTTPServer", "HostAPI", "HostComponents", "HostNetwork",
      "IPAM", "IPAMAPI", "Inet", "Membership", "Mesh", "MeshAPI", "Observing", "Podman", "Posix",
      "Queries", "Routing", "Sealing", "StatusAPI", "Store", "TOML", "Transport", "Tuning", "XDP",
      nioHTTP1, logging,
    ]),
  module(
    "Workloads",
    [
      "CLaboratory", "CLinux", "CXDP", "Dataplane", "Forwarding", "Inet", "Routing", "Sealing",
      "SimulatedPorts", "Tables", "Telemetry", "Wire", "XDP",
    ]),

  // Layer 6: programs.
  .target(
    name: "CLaboratory", dependencies: ["CDPDK", "CPrograms", "CXDP"],
    path: "Benchmarks/Sources/CLaboratory", linkerSettings: [.linkedLibrary("sodium")]),
  program(
    "weftd", ["APICore", "CCommit", "Config", "HostNetwork", "Node", "TOML", logging, arguments]),
  program(
    "weft",
    [
      "APIClient", "APICore", "CLinux", "ContainerRuntimeAPI", "DNSAPI", "DockerClient",
      "DockerProxy", "Flows", "ForwardingAPI", "HostAPI", "IPAMAPI", "Inet", "KubernetesAPI",
      "MeshAPI", "Policy", "Posix", "Queries", "ServiceAPI", "StatusAPI", "TOML", arguments,
    ]),
  program(
    "weft-cni",
    [
      "APIClient", "APICore", "ContainerRuntimeAPI", "DNSAPI", "HostAPI", "IPAMAPI", "Inet",
      "Posix", "StatusAPI",
    ], linking: standalone),
  program(
    "weft-kube",
    [
      "APIClient", "APICore", "CCurl", "CLinux", "HostAPI", "IPAMAPI", "Inet", "KubernetesAPI",
      "MeshAPI", "Policy", "Posix", "ServiceAPI", "StatusAPI",
    ]),
  program(
    "pktbench",
    [
      "APIClient", "APICore", "CLaboratory", "CLinux", "CSQLite", "CXDP", "Dataplane", "Forwarding",
      "ForwardingAPI", "HostAPI", "HostNetwork", "IPAMAPI", "Inet", "Laboratory", "MeshAPI",
      "Posix", "Routing", "Sealing", "SimulatedPorts", "StatusAPI", "TOML", "Tables", "Tuning",
      "Wire", "Workloads", "XDP", arguments,
    ]),
]

let testSupport: [Target] = [
  .target(
    name: "TestSupport", dependencies: ["Inet", "Wire"], path: "Tests/TestSupport",
    swiftSettings: common + optimised),
  .target(
    name: "CaptureSupport", dependencies: ["Inet"], path: "Tests/CaptureSupport",
    swiftSettings: common + unoptimised),
  .target(
    name: "MeshTestSupport", dependencies: ["Inet", "Mesh"], path: "Tests/MeshTestSupport",
    swiftSettings: common + optimised),
  .target(name: "CAllocationCounter", path: "Tests/CAllocationCounter"),
  .target(
    name: "DataplaneTestSupport",
    dependencies: [
      "CLinux", "Dataplane", "Forwarding", "Inet", "Routing", "Sealing", "SimulatedPorts", "Tables",
      "Telemetry", "TestSupport", "Watching",
    ],
    path: "Tests/DataplaneTestSupport", swiftSettings: common + optimised),
]

let lowerTests: [Target] = [
  tests("InetTests", ["Inet"]),
  tests("WireTests", ["Inet", "Wire"], settings: optimised),
  tests("TablesTests", ["Tables"]),
  tests("TelemetryTests", ["Telemetry"]),
  tests("SealingTests", ["CCiphers", "CSodium", "CaptureSupport", "Inet", "Sealing"]),
  tests("GobTests", ["CaptureSupport", "Gob", "Inet"]),
  tests("IPAMTests", ["CaptureSupport", "Gob", "IPAM", "Inet", "Presence"], settings: optimised),
  tests("DNSTests", ["CaptureSupport", "DNS", "Gob", "Inet"], settings: optimised),
  tests(
    "MeshTests",
    [
      "CaptureSupport", "Gob", "Inet", "Mesh", "MeshTestSupport", "Sealing", "Telemetry", "Wire",
    ]),
  tests("MembershipTests", ["Inet", "Membership", "Sealing"]),
  tests("ForwardingTests", ["Forwarding", "Inet", "Tables"]),
  tests(
    "XDPTests",
    [
      "CPrograms", "CXDP", "Dataplane", "DataplaneTestSupport", "Forwarding", "Inet", "Laboratory",
      "SimulatedPorts", "Tables", "Telemetry", "XDP",
    ]),
  tests("RoutingTests", ["Forwarding", "Inet", "Routing", "Tables", "Wire"]),
  tests(
    "DataplaneTests",
    [
      "CAllocationCounter", "CIntrinsics", "CWatch", "Dataplane", "DataplaneTestSupport",
      "Forwarding", "Inet", "Routing", "Sealing", "SimulatedPorts", "Tables", "Telemetry",
      "Watching", "Wire", "XDP",
    ]),
]

let houseRules = Target.testTarget(
  name: "TidyTests", swiftSettings: common + optimised + [.unsafeFlags(smallIndex)])

let upperTests: [Target] = [
  .target(
    name: "ControlPlaneTestSupport",
    dependencies: [
      "Components", "Config", "Forwarding", "HostNetwork", "Inet", "MeshAPI", "Sealing", "Watching",
    ],
    path: "Tests/ControlPlaneTestSupport", swiftSettings: common + unoptimised),
  tests(
    "SimulationTests",
    [
      "APICore", "CLinux", "Components", "Config", "ContainerComponents", "ContainerRuntimeAPI",
      "ControlPlane", "ControlPlaneTestSupport", "DNS", "DNSAPI", "DNSComponents", "Dataplane",
      "DataplaneTestSupport", "DockerProxy", "Forwarding", "ForwardingComponents", "HostAPI",
      "HostComponents", "HostNetwork", "IPAM", "IPAMAPI", "IPAMComponents", "Inet", "Membership",
      "Mesh", "MeshAPI", "MeshComponents", "MeshTestSupport", "Policy", "PolicyComponents",
      "Presence", "Replication", "Routing", "Sealing", "ServiceAPI", "ServiceComponents", "Store",
      "SimulatedPorts", "TOML", "Tables", "Telemetry", "Transport", "weft-kube", logging,
    ], settings: optimised),
  tests(
    "TransportTests",
    [
      "HealthChecks", "HostNetwork", "Inet", "Laboratory", "Mesh", "Transport", "Wire", nioCore,
      nioPosix, logging,
    ]),
  tests("NameServerTests", ["DNS", "DNSAPI", "Inet", "Laboratory", "NameServer"]),
  tests(
    "HostNetworkTests",
    [
      "APICore", "CLinux", "Forwarding", "HostNetwork", "Inet", "Laboratory", "Nftables", "Posix",
    ]),
  tests(
    "ControlPlaneTests",
    [
      "APICore", "Claims", "Components", "Config", "ControlPlane", "ControlPlaneTestSupport", "DNS",
      "DNSAPI", "DNSComponents", "Forwarding", "ForwardingAPI", "ForwardingComponents", "HostAPI",
      "HostComponents", "HostNetwork", "IPAM", "IPAMAPI", "IPAMComponents", "Inet", "KubernetesAPI",
      "Laboratory", "Membership", "Mesh", "MeshAPI", "MeshComponents", "Policy", "PolicyComponents",
      "PolicyRules", "Presence", "Replication", "Routing", "Sealing", "ServiceAPI",
      "ServiceComponents", "StatusAPI", "Store", "Transport", "Waiting", logging,
    ]),
  tests("StoreTests", ["Inet", "Store"], resources: [.copy("Fixtures")]),
  tests(
    "PolicyTests",
    [
      "APICore", "DataplaneTestSupport", "Forwarding", "Inet", "Policy", "PolicyRules", "Routing",
    ]),
  tests(
    "FastPathTests",
    [
      "CLinux", "CPrograms", "CXDP", "Components", "Config", "ControlPlane",
      "ControlPlaneTestSupport", "DataplaneTestSupport", "FastPath", "Forwarding", "ForwardingAPI",
      "ForwardingComponents", "HostNetwork", "Inet", "Laboratory", "Mesh", "MeshComponents",
      "Routing", "Watching", "Wire", logging,
    ]),
  tests(
    "ObservingTests",
    [
      "APICore", "Config", "ContainerRuntimeAPI", "Flows", "Inet", "MeshAPI", "Observing", "Policy",
      "PolicyRules", "Queries", "Routing", "StatusAPI",
    ]),
  tests("QueriesTests", ["APICore", "Flows", "Inet", "Queries"]),
  tests(
    "KubeTests",
    [
      "APIClient", "APICore", "IPAMAPI", "Inet", "KubernetesAPI", "MeshAPI", "Policy", "weft-kube",
    ]),
  tests(
    "DockerProxyTests",
    [
      "APICore", "ContainerRuntimeAPI", "DNSAPI", "Discovery", "DockerClient", "DockerProxy",
      "IPAMAPI", "Inet", "Queries",
    ]),
  tests("APIClientTests", ["APIClient", "APICore", "DockerClient", "HTTP", "MeshAPI"]),
  tests(
    "APITests",
    [
      "APIClient", "APICore", "APIServer", "Components", "Config", "ContainerRuntimeAPI",
      "ControlPlane", "DNSAPI", "Forwarding", "ForwardingAPI", "HTTP", "HTTPServer", "HostAPI",
      "IPAMAPI", "Inet", "Mesh", "MeshAPI", "Node", "Observing", "Sealing", "ServiceAPI",
      "StatusAPI", "weft", arguments, nioCore, logging,
    ]),
  tests(
    "NodeTests",
    [
      "APICore", "Components", "Config", "ContainerRuntimeAPI", "ControlPlane", "DockerPlugin",
      "Forwarding", "HostAPI", "HostComponents", "HostNetwork", "Inet", "MeshAPI", "Nftables",
      "Node", "Sealing", "TOML", "Tuning", logging,
    ]),
  tests(
    "PktbenchTests",
    [
      "CLaboratory", "Dataplane", "Forwarding", "HostNetwork", "Inet", "Sealing", "TOML",
      "SimulatedPorts", "Workloads", "pktbench", arguments,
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
    "APICore", "CLinux", "Claims", "Config", "ContainerRuntimeAPI", "DNS", "Dataplane",
    "DataplaneTestSupport", "Discovery", "Forwarding", "Gob", "HostNetwork", "Inet", "Membership",
    "Mesh", "MeshAPI", "Policy", "PolicyComponents", "Queries", "Replication", "Routing", "Sealing",
    "ServiceComponents", "SimulatedPorts", "TOML", "TestSupport", "Transport", "Wire", nioCore,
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
      "CCounting", "Dataplane", "Forwarding", "Inet", "Routing", "Sealing", "SimulatedPorts",
      "Tables", "Telemetry", "Wire", "XDP",
    ],
    path: "Benchmarks/Sources/microbenchmarks", swiftSettings: strict + keeping("-O")),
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
  case .unsafe, .threads:
    needed(
      by: lowerTests.filter { $0.sources != [] && chosen.map(\.name).contains($0.name) },
      of: modules)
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
