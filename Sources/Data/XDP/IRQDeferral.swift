// SPDX-License-Identifier: Apache-2.0

/// Keeps a NIC's interrupts masked for as long as its sockets busy-poll.
///
/// Without it each poll unmasks them again, and the driver runs twice for it.
public struct IRQDeferral: Sendable {
  /// Polls without a frame after which interrupts are unmasked, and nanoseconds without a poll
  /// after which the kernel polls by itself.
  private static let settings: [(name: String, value: UInt64)] = [
    ("napi_defer_hard_irqs", 2), ("gro_flush_timeout", 200_000),
  ]

  private let directory: InterfaceSysfs
  private var changed: [(name: String, value: UInt64)] = []

  /// Sets those of the interface's two settings that are 0; if that fails, all is as it was.
  public init(_ directory: InterfaceSysfs) throws(XDPError) {
    self.directory = directory
    do throws(XDPError) {
      for setting in Self.settings where try directory.number(setting.name) == 0 {
        try directory.set(setting.name, to: setting.value)
        changed.append(setting)
      }
    } catch {
      end()
      throw error
    }
  }

  /// Takes back what was set, unless somebody has changed it since, or the interface is gone.
  public func end() {
    for setting in changed where (try? directory.number(setting.name)) == setting.value {
      try? directory.set(setting.name, to: 0)
    }
  }

  /// Says that sockets do not busy-poll, as the settings could not be made, and how to make them.
  public static func advice(after error: XDPError) -> String {
    let wanted: [String] = settings.map { "\($0.value) to \($0.name)" }
    return "no busy polling, as \(error.call) failed (\(errorText(error.number))): write "
      + "\(wanted.joined(separator: " and ")) in /sys/class/net/\(error.subject), and restart weftd"
  }
}
