// SPDX-License-Identifier: Apache-2.0

package import Inet

/// One host's import of a name.
package struct ImportReport: Codable, Equatable, Sendable {
  package enum State: String, Codable, Sendable {
    /// The host forwards the network's connections.
    case active
    /// The host takes over if the active one fails.
    case standby
    /// The network does not exist, or the host has no address in it yet.
    case waiting
    /// Frames do not reach the host, or no weftd runs there.
    case unreachable
    /// The host runs a version that ignores the import.
    case outdated
  }

  package struct Network: Codable, Equatable, Sendable {
    /// An element of `ImportRequest.networks`.
    package let name: String
    /// The import's address in the network; nil until there is one.
    package let address: IPv4Prefix?
    package let state: State

    package init(_ name: String, address: IPv4Prefix?, state: State) {
      (self.name, self.address, self.state) = (name, address, state)
    }
  }

  package let service: ImportRequest
  /// The nickname of the importing host.
  package let host: String
  /// Whether that is the reporting host.
  package let local: Bool
  package let networks: [Network]

  package init(_ service: ImportRequest, host: String, local: Bool, networks: [Network]) {
    (self.service, self.host, self.local, self.networks) = (service, host, local, networks)
  }
}

extension API {
  package static let listImports = APIRequest<Void, [ImportReport]>(
    .get, "/imports", input: .empty, output: .json,
    summary: "Lists all hosts' imports for networks.")

  package static let setImport = APIRequest<ImportRequest, ImportReport>(
    .post, "/imports", input: .json { try $0.check() }, output: .json, traits: [.cancellable],
    summary: """
      Imports a device, or one of its ports, for some networks, and returns the import. Replaces \
      this host's import of that name.
      """)

  package static let removeImport = APIRequest<(name: String, host: String?), ImportReport>(
    .delete, "/imports/{name}",
    input: APIRequestCodec<String>.path.form(
      ["host"],
      encode: { input in
        RequestParts(
          path: [input.name],
          query: FormParameters(input.host.map { [("host", $0)] } ?? []).encoded)
      },
      decode: { ($0, $1.values(of: "host").last) }),
    output: .json,
    summary: "Removes the import of this host, or of `host`, and returns it.")
}

extension TextReport {
  /// `weft service ls`: one line for each importing host and network.
  package static func text(ofImports reports: [ImportReport]) -> String {
    var table = TextTable(
      titles: "IMPORT", "NETWORK", "ADDRESS", "PORTS", "HOST", "TARGET", "STATE")
    for report in reports {
      for network in report.networks {
        table.append([
          report.service.name, network.name, network.address?.address.description ?? "-",
          report.service.mapping?.rawValue ?? "all", report.host, report.service.host,
          network.state.rawValue,
        ])
      }
    }
    return table.text()
  }
}
