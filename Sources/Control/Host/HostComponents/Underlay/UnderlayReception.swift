// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import Inet
internal import Logging

/// Tells the underlay port's BPF program which packets to intercept.
struct UnderlayReception {
  private let dependencies: Dependencies
  /// The local UDP ports for tunnel packets.
  var ports: [UInt16]
  /// Why tunnel packets are received through kernel sockets although the port is open, if they are.
  var blocker: String?
  /// The inbound security associations.
  var associations: Set<InboundSAIdentifier> = []
  /// Whether the program has the current `associations`.
  private(set) var areAssociationsInstalled: Bool = true
  /// The error from passing the addresses to the program, if any.
  private(set) var addressProblem: String?

  init(ports: [UInt16], _ dependencies: Dependencies) {
    self.ports = ports
    self.dependencies = dependencies
  }

  /// Returns the addresses and ports at which the program intercepts tunnel packets.
  func overlayAddresses(
    among prefixes: [UnderlayPrefix], _ settings: UnderlaySettings
  ) -> [UnderlaySocketAddress] {
    blocker == nil ? settings.overlayAddresses(prefixes, ports: ports) : []
  }

  mutating func recordClosing() { addressProblem = nil }

  /// Call only while the port is open.
  mutating func installAddresses(among prefixes: [UnderlayPrefix], _ settings: UnderlaySettings) {
    let before: String? = addressProblem.take()
    do throws(EngineFailure) {
      try dependencies.engine.setOverlayAddresses(
        overlayAddresses(among: prefixes, settings), port: .underlay)
      let text: String = prefixes.map(\.description).joined(separator: " ")
      dependencies.logger.info("underlay addresses", metadata: ["addresses": "\(text)"])
    } catch {
      addressProblem = error.description
      if before != addressProblem {
        dependencies.logger.error("underlay addresses", metadata: ["problem": "\(error)"])
      }
    }
  }

  /// A closed port receives the associations when it is opened.
  mutating func installAssociations(isPortOpen: Bool) {
    let wereInstalled: Bool = areAssociationsInstalled
    areAssociationsInstalled = true
    guard isPortOpen else { return }
    do throws(EngineFailure) {
      try dependencies.engine.setSecurityAssociations(associations, port: .underlay)
    } catch {
      areAssociationsInstalled = false
      if wereInstalled {
        dependencies.logger.error(
          "cannot receive encrypted packets", metadata: ["problem": "\(error)"])
      }
    }
  }
}
