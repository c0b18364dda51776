// SPDX-License-Identifier: Apache-2.0

/// Keeps a NIC's interrupts masked while its sockets busy-poll.
///
/// Otherwise every poll would unmask them and the driver would run twice.
public struct IRQDeferral: Sendable {
  /// The number of empty polls before interrupts are unmasked, and the nanoseconds without a poll
  /// before the kernel takes over.
  private static let settings: [(name: String, value: UInt64)] = [
    ("napi_defer_hard_irqs", 2), ("gro_flush_timeout", 200_000),
  ]

  private let directory: InterfaceSysfs
  private var appliedSettings: [(name: String, value: UInt64)] = []

  /// Applies each setting that is currently 0. Rolls back on failure.
  public init(_ directory: InterfaceSysfs) throws(XDPError) {
    self.directory = directory
    do throws(XDPError) {
      for setting in Self.settings where try directory.number(setting.name) == 0 {
        try directory.set(setting.name, to: setting.value)
        appliedSettings.append(setting)
      }
    } catch {
      end()
      throw error
    }
  }

  /// Resets the settings that this value applied, unless they were changed since.
  public func end() {
    for setting in appliedSettings where (try? directory.number(setting.name)) == setting.value {
      try? directory.set(setting.name, to: 0)
    }
  }

  /// Returns instructions for applying the settings manually after a failure.
  public static func advice(after error: XDPError) -> String {
    let wanted: [String] = settings.map { "\($0.value) to \($0.name)" }
    return "no busy polling, as \(error.call) failed (\(errorText(error.number))): write "
      + "\(wanted.joined(separator: " and ")) in /sys/class/net/\(error.subject), and restart weftd"
  }
}
