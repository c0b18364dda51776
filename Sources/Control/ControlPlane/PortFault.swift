// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Reports

/// A part of the configuration that makes ports bad on purpose.
package struct PortFault: Sendable, Hashable {
  /// The word that stands for every container's port.
  package static let containers = "containers"
  /// The host's own port.
  package static let host = "weft0"

  /// The underlay's interface, `weft0`, or `containers`.
  package var interface: String
  /// What happens to its frames.
  package var settings: FaultSettings

  /// Pairs ports with what happens to their frames.
  package init(interface: String, settings: FaultSettings) {
    self.interface = interface
    self.settings = settings
  }
}

extension FaultReport {
  /// Tells settings in percent.
  package init(_ settings: FaultSettings) {
    func percent(_ rate: UInt32) -> Double { Double(rate) * 100 / Double(FaultSettings.scale) }
    self.init(
      seed: settings.seed, loss: percent(settings.loss),
      duplication: percent(settings.duplication), reordering: percent(settings.reordering),
      corruption: percent(settings.corruption), truncation: percent(settings.truncation))
  }
}
