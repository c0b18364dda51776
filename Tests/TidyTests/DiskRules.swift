// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Keeps file access off the threads of the control plane, the mesh and the name server.
enum DiskRules {
  /// Parts of the paths of the code that runs on those threads.
  private static let places = [
    "Components/", "/Handlers/", "/Messages/", "/ControlPlane/", "/Control/Mesh/Mesh/",
    "/Mesh/Membership/", "/Transport/", "/NameServer/", "/HostNetwork/", "/FastPath/",
    "/Replication/", "/HealthChecks/",
  ]

  private static let access =
    #"\b(Files\.[a-z]|FileManager\b|FileDescriptor\.(opening|locking)\(|PrivateFile\b"#
    + #"|StoreDatabase\b|SQLiteConnection\b|TOMLFile\.text|SystemdNotifier\.log|print\("#
    + #"|fsync\(|unsafe (open|stat|lstat|access|unlink|rename|mkdir)\()"#

  /// What shows, on a line or the one before, that no disk can hold the thread.
  private static let safeguards = ["onThread", "disk.call", "\"/proc", "\"/sys"]

  /// Files that are exempt, with the reason.
  private static let exemptions = [
    "KeyDirectory.swift": "components can reach its accesses only through KeyFileQueue",
    "MemifSocket+Unsafe.swift": "KernelHost calls it through a BoundedCaller",
    "StableMACAddress.swift": "reads the machine ID once",
    "SystemdNotifier+Unsafe.swift": "weftd calls it through LogQueue",
    "SystemInfo+Unsafe.swift": "reads only procfs",
    "SystemCalls+Unsafe.swift": "reads only procfs and sysfs",
    "Sysctl.swift": "writes only procfs",
    "ActiveQueueCountReader.swift": "reads only sysfs",
    "KernelFeatureProbes.swift": "reads only procfs",
    "NetworkNamespace+Unsafe.swift": "opens only namespaces and procfs",
  ]

  static let noThreadWaitsForADisk: Rule = { file in
    guard file.path.hasPrefix("Sources/Control/"), places.contains(where: file.path.contains),
      !exemptions.keys.contains(where: { file.path.hasSuffix("/\($0)") }), let text = file.text
    else { return [] }
    let advice = "a stalled disk would block this thread; use an Effect, onThread or BoundedCaller"
    let lines: [Substring] = file.lines
    return SeedRules.findings(of: access, in: text, file, advice).filter { finding in
      let context = lines.prefix(finding.line).suffix(2)
      return context.last?.drop(while: \.isWhitespace).hasPrefix("//") != true
        && !context.contains { line in safeguards.contains { line.contains($0) } }
    }
  }
}
