// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import ForwardingAPI
import TOML

package final class FaultSchema: SectionSchema {
  package let header = SectionHeader(
    "fault", .repeated,
    help: "Injects faults into the frames received from a port. For testing only.")

  package let interface: Setting<String?> = Setting(
    required: "interface",
    .text(
      """
      the interface of [underlay], \
      \"\(FaultInjectionRule.host)\" or \"\(FaultInjectionRule.containers)\"
      """
    ) {
      $0.isEmpty ? .bad("is empty") : .good($0)
    },
    help: "The port: the underlay interface, the host port, or all container ports.")

  package let seed: Setting<UInt64> = Setting(
    "seed", .integer(1...Int(Int32.max)), default: 1,
    help: "The random seed. The same seed and frames produce the same faults.")

  package let loss: Setting<UInt32> = Setting(
    "loss", .percentage, default: 0,
    help: "The share of frames to drop.")

  package let duplication: Setting<UInt32> = Setting(
    "duplication", .percentage, default: 0,
    help: "The share of frames to deliver twice.")

  package let reordering: Setting<UInt32> = Setting(
    "reordering", .percentage, default: 0,
    help: "The share of frames to delay behind one to eight later frames.")

  package let corruption: Setting<UInt32> = Setting(
    "corruption", .percentage, default: 0,
    help: "The share of frames in which one to three bytes are changed.")

  package let truncation: Setting<UInt32> = Setting(
    "truncation", .percentage, default: 0,
    help: "The share of frames to truncate.")
}

/// A `[[fault]]` section: loss, reordering or corruption to inject on a port, for testing.
package struct FaultInjectionRule: Sendable, Hashable {
  /// The `interface` value that selects all container ports.
  package static let containers = "containers"
  package static let host = "weft0"

  /// The underlay's interface, `weft0`, or `containers`.
  package var interface: String
  package var settings: FaultInjectionRates

  package init(interface: String, settings: FaultInjectionRates) {
    self.interface = interface
    self.settings = settings
  }
}

extension FaultInjectionReport {
  /// Converts the rates from parts per million to percent.
  package init(_ settings: FaultInjectionRates) {
    func percent(_ rate: UInt32) -> Double {
      Double(rate) * 100 / Double(FaultInjectionRates.scale)
    }
    self.init(
      seed: settings.seed, loss: percent(settings.loss),
      duplication: percent(settings.duplication), reordering: percent(settings.reordering),
      corruption: percent(settings.corruption), truncation: percent(settings.truncation))
  }
}

extension Configuration {
  mutating func addFaults(
    _ sections: [ConfigurationSection<FaultSchema>], into issues: inout ConfigurationIssueCollector
  ) {
    let underlay: Underlay = self.underlay
    let interface: String? = underlay.line(of: \.interface) == nil ? nil : underlay.interface
    let known: [String?] = [FaultInjectionRule.host, FaultInjectionRule.containers, interface]
    var seen: [String: Int] = [:]
    for section in sections {
      guard let name = section.interface else { continue }
      // An invalid underlay interface has been reported, and any name might refer to it.
      if underlay.isValid(\.interface), !known.contains(name) {
        issues.add(section, \.interface, "\(SafeQuoting.text(name)) is not a port name")
      } else if let first = seen.updateValue(section.line(of: \.interface) ?? 0, forKey: name) {
        issues.add(
          section, \.interface,
          "\(SafeQuoting.text(name)) has faults already, from \(sources.name(of: first))",
          accepted: "each interface once")
      }
      let settings = FaultInjectionRates(
        seed: section.seed, loss: section.loss, duplication: section.duplication,
        reordering: section.reordering, corruption: section.corruption,
        truncation: section.truncation)
      faults.append(FaultInjectionRule(interface: name, settings: settings))
    }
  }
}

extension SettingValueSyntax<UInt32> {
  /// A percentage, converted to parts per million.
  fileprivate static let percentage: Self = SettingValueSyntax(
    name: "percentage", accepted: "a number of percent from 0 to 100, like 10 or 0.5",
    shape: .percentage
  ) { node in
    let percent: Double
    switch node.content {
    case .integer(let number): percent = Double(number)
    case .decimal(let number): percent = number
    default: return .bad("\(node.kind), not a number; write the percent alone, without quotes")
    }
    if percent.isNaN { return .bad("is not a number") }
    if percent < 0 { return .bad("\(percent) is too small") }
    if percent > 100 { return .bad("\(percent) is too large") }
    let share = percent * Double(FaultInjectionRates.scale / 100)
    guard percent == 0 || share >= 1 else { return .bad("\(percent) is less than 0.0001") }
    return .good(UInt32(share.rounded()))
  }
}
