// SPDX-License-Identifier: Apache-2.0

import APICore
import HTTP

extension DockerClient {
  private struct ListedNetwork<Settings: Decodable>: Decodable {
    struct Identity: Decodable {
      let Name: String?
      let Scope: String?
    }

    let identity: Identity
    let settings: Settings

    init(from decoder: any Decoder) throws {
      (identity, settings) = (try Identity(from: decoder), try Settings(from: decoder))
    }
  }

  /// Looks a network up by name or ID; nil if it does not exist. Prefers Docker's list, because an
  /// inspection describes each of the network's containers.
  package func settings<Settings: Decodable>(
    ofNetwork name: String
  ) throws(DockerError) -> Settings? {
    if DockerName.isName(name), !DockerName.isIdentifier(name) {
      let filters: String = FormParameters.encoded(#"{"name":["\#(name)"]}"#)
      let similar: [ListedNetwork<Settings>] = try get("/networks?filters=\(filters)") ?? []
      let named: [ListedNetwork<Settings>] = similar.filter { $0.identity.Name == name }
      if named.count == 1, named[0].identity.Scope == "local" { return named[0].settings }
    }
    return try get("/networks/\(FormParameters.encoded(name))")
  }
}
