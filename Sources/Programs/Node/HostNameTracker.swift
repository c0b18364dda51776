// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Config
internal import HostAPI
internal import Logging
internal import Store

/// Decides which host name the files' `hosts` are matched against.
///
/// A host that gets its name by DHCP boots as `localhost`. The name of the last run stands in for
/// that, so that the host's declarations do not end and begin again at each boot.
struct HostNameTracker: Sendable {
  private static let placeholders: Set<String> = [
    "", "(none)", "localhost", "localhost.localdomain",
  ]

  /// The default nickname, which stays until the daemon ends.
  let nameAtStart: String
  /// Whether the kernel has yet to have a name in this run.
  private var isProvisional: Bool
  private let kernelName: @Sendable () -> String
  private let file: PrivateFile

  init(_ configuration: Configuration, kernelName: @escaping @Sendable () -> String) {
    self.kernelName = kernelName
    file = PrivateFile("\(configuration.storePath).hostname")
    let name: String = kernelName()
    isProvisional = Self.placeholders.contains(name)
    nameAtStart = (isProvisional ? Self.recordedName(in: file) : nil) ?? name
  }

  /// Returns the value for `changedHostName` of the files that a reload has read.
  func changedName(for file: Configuration, running: Configuration) -> String? {
    guard running.mesh.nickname.isEmpty, file.mesh.nickname.isEmpty else { return nil }
    let name: String = kernelName()
    if Self.placeholders.contains(name) { return running.changedHostName }
    return name == nameAtStart ? nil : name
  }

  /// Returns `running` under a new host name, if that applies without a reload: it is the host's
  /// first name, or only adds declarations.
  mutating func follow(_ running: Configuration) -> Configuration? {
    let isFirstName: Bool = isProvisional
    if !Self.placeholders.contains(kernelName()) { isProvisional = false }
    guard running.dependsOnHostName else { return nil }
    var renamed: Configuration = running
    renamed.changedHostName = changedName(for: running, running: running)
    guard renamed.changedHostName != running.changedHostName else { return nil }
    if isFirstName { return renamed }
    let changes = running.declarationChanges(to: renamed, hostName: nameAtStart)
    return changes.allSatisfy { $0.action == "added" } ? renamed : nil
  }

  func problems(of running: Configuration) -> [Problem] {
    guard running.dependsOnHostName else { return [] }
    let current: String = changedName(for: running, running: running) ?? nameAtStart
    let matched: String = running.changedHostName ?? nameAtStart
    if current != matched {
      let message: String =
        "this host is now called \(current), but has the sections whose `hosts` match "
        + "\(matched): run 'weft reload', or set mesh.nickname"
      return [Problem(.reloadNeeded, message)]
    }
    guard current != nameAtStart else { return [] }
    let message: String =
      "this host has the sections whose `hosts` match its new name \(current), but the other "
      + "hosts know it as \(nameAtStart): restart weftd"
    return [Problem(.restartNeeded, message)]
  }

  /// Records the matched name for the next start. Blocks.
  func record(_ running: Configuration, logger: Logger) {
    let name: String = running.changedHostName ?? nameAtStart
    let isNeeded: Bool = running.dependsOnHostName && !Self.placeholders.contains(name)
    let wanted: String? = isNeeded ? name : nil
    guard wanted != Self.recordedName(in: file) else { return }
    guard let wanted else { return file.remove() }
    do { try file.write(Array((Self.machinePrefix + wanted).utf8)) } catch {
      logger.warning("the host name is not saved", metadata: ["problem": "\(error)"])
    }
  }

  /// Keeps a clone from taking the name of its image.
  private static var machinePrefix: String { "\(LastValidFiles.machineID) " }

  private static func recordedName(in file: PrivateFile) -> String? {
    guard let bytes: [UInt8] = try? file.read() else { return nil }
    let text = String(decoding: bytes, as: UTF8.self)
    let prefix: String = machinePrefix
    return text.hasPrefix(prefix) ? String(text.dropFirst(prefix.count)) : nil
  }
}
