// SPDX-License-Identifier: Apache-2.0

@_exported public import APICore

// The requests, reports and text of the mesh: peers, connections and paths here, and hosts,
// invitations and key tasks in Membership/. Most paths in this file are those of Weave Net's API.

extension API {
  package static let listConnections = APIRequest<Void, [ConnectionReport]>(
    .get, "/status/connections", input: .empty, output: .json, traits: [.weave, .readOnly],
    summary: "Lists this host's connections to peers.")

  package static let listPaths = APIRequest<Void, [PeerPathReport]>(
    .get, "/status/paths", input: .empty, output: .json, traits: [.readOnly],
    summary: "Lists the path to each peer, with the candidates that were compared.")

  package static let listPeers = APIRequest<Void, [MeshPeerReport]>(
    .get, "/status/peers", input: .empty, output: .json, traits: [.weave, .readOnly],
    summary: "Lists all peers with their connections.")

  package static let listTargets = APIRequest<Void, [String]>(
    .get, "/status/targets", input: .empty, output: .json, traits: [.weave, .readOnly],
    summary: "Lists the addresses that this host dials.")

  package static let connect = APIRequest<ConnectRequest, Void>(
    .post, "/connect",
    input: APIRequestCodec.empty.form(
      ["peer", "replace"],
      encode: { (request: ConnectRequest) in
        let replace: [(String, String)] = request.isReplacing ? [("replace", "true")] : []
        return RequestParts(form: request.targets.map { ("peer", $0) } + replace)
      },
      decode: { _, form in
        let request = ConnectRequest(
          targets: form.values(of: "peer"), isReplacing: form.values(of: "replace").last == "true")
        try request.check()
        return request
      }),
    output: .status(200), traits: [.weave],
    summary: "Adds peers to dial; with `replace=true` they replace the current ones.")

  package static let forget = APIRequest<ForgetRequest, Void>(
    .post, "/forget",
    input: APIRequestCodec.empty.form(
      ["peer"], encode: { RequestParts(form: $0.targets.map { ("peer", $0) }) },
      decode: { _, form in
        let request = ForgetRequest(targets: form.values(of: "peer"))
        try request.check()
        return request
      }),
    output: .status(200), traits: [.weave],
    summary: "Stops dialing peers. Established connections stay.")
}

/// The parameters of `POST /connect`, which adds peers to dial.
package struct ConnectRequest: Sendable, Equatable {
  /// The peers to dial, each `host` or `host:port`.
  package var targets: [String]
  /// Whether `targets` replaces the current list.
  package var isReplacing: Bool

  package init(targets: [String], isReplacing: Bool = false) {
    self.targets = targets
    self.isReplacing = isReplacing
  }

  /// Validates the targets. The list may be empty only when replacing.
  package func check() throws(RequestValidationError) {
    try PeerTargetListValidator.check(targets, mayBeEmpty: isReplacing)
  }
}

/// The parameters of `POST /forget`, which stops dialling peers.
package struct ForgetRequest: Sendable, Equatable {
  /// The peers to stop dialling, spelled as in the original `ConnectRequest`.
  package var targets: [String]

  package init(targets: [String]) {
    self.targets = targets
  }

  package func check() throws(RequestValidationError) {
    try PeerTargetListValidator.check(targets, mayBeEmpty: false)
  }
}

/// Validation of peer target lists.
private enum PeerTargetListValidator {
  static func check(_ targets: [String], mayBeEmpty: Bool) throws(RequestValidationError) {
    guard mayBeEmpty || !targets.isEmpty else {
      throw RequestValidationError("no peer is named", field: "peer", accepted: PeerTarget.accepted)
    }
    for target in targets where PeerTarget(target) == nil {
      // The message matches Weave Net's.
      throw RequestValidationError(
        "invalid peer name \(quoted(target)), should be host[:port]", field: "peer",
        accepted: PeerTarget.accepted)
    }
  }

  private static func quoted(_ text: String) -> String {
    let shown = text.unicodeScalars.prefix(64).map { $0.escaped(asASCII: true) }.joined()
    return "\"\(shown)\(text.unicodeScalars.count > 64 ? "…" : "")\""
  }
}
