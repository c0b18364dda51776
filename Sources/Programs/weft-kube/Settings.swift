// SPDX-License-Identifier: Apache-2.0

import APIClient
import Inet
import MeshAPI

/// Settings from environment variables. Empty variables count as unset.
struct Settings {
  private let environment: [String: String]

  init(_ environment: [String: String]) {
    self.environment = environment.filter { !$0.value.isEmpty }
  }

  subscript(name: String) -> String? { environment[name] }

  var socket: String { self["WEFT_SOCKET"] ?? APIClient.defaultSocketPath }
  /// The path of the generated weftd configuration.
  var daemonFile: String { self["WEFT_CONFIG"] ?? "/etc/weft/weft.toml" }
  /// The mount point of the password Secret.
  var secretDirectory: String { self["WEFT_SECRET_DIR"] ?? "/etc/weft-secret" }
  /// The directory with the service account token and CA certificate.
  var accountDirectory: String {
    self["WEFT_ACCOUNT_DIR"] ?? "/var/run/secrets/kubernetes.io/serviceaccount"
  }

  var storeDirectory: String { "/var/lib/weft" }
  /// Outside `storeDirectory`, so that a node stays a member without its store.
  static let keysDirectory: String = "/var/lib/weft-keys"
  /// The file that signals readiness to the probe, if configured.
  var readyFile: String? { self["WEFT_READY_FILE"] }
  /// This pod's Kubernetes namespace.
  var namespace: String { self["WEFT_NAMESPACE"] ?? "kube-system" }

  /// The node that this pod runs on.
  func nodeName() throws(KubeError) -> String {
    guard let name = self["WEFT_NODE_NAME"] else {
      throw KubeError("WEFT_NODE_NAME is not set: set it from the pod's spec.nodeName")
    }
    return name
  }

  /// Returns the API server's base URL.
  func origin() throws(KubeError) -> String {
    guard let host = self["KUBERNETES_SERVICE_HOST"],
      host.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || ".-:".contains($0)) })
    else {
      throw KubeError(
        """
        KUBERNETES_SERVICE_HOST is missing or invalid: run this in a pod, or set it to the API \
        server's address
        """
      )
    }
    let port = try number("KUBERNETES_SERVICE_PORT", in: 1...65535) ?? 443
    return host.contains(":") ? "https://[\(host)]:\(port)" : "https://\(host):\(port)"
  }

  /// Whether the cluster runs without kube-proxy.
  func replacesProxy() throws(KubeError) -> Bool {
    guard try word("WEFT_REPLACE_KUBE_PROXY", of: ["true", "false"]) == "true" else { return false }
    // The kubelet sets both to the cluster IP, which is unreachable until weftd knows the Service.
    guard self["KUBERNETES_SERVICE_HOST"] != self["KUBERNETES_PORT_443_TCP_ADDR"] ?? "" else {
      throw KubeError(
        "without kube-proxy the Service kubernetes is unreachable: set KUBERNETES_SERVICE_HOST and "
          + "KUBERNETES_SERVICE_PORT in the ConfigMap weft to the API server's own address")
    }
    return true
  }

  /// Returns additional peers to dial outside the cluster.
  func otherPeers() throws(KubeError) -> [String] {
    try list("WEFT_PEERS", of: "hosts like 192.0.2.1") { PeerTarget($0) == nil ? nil : $0 }
  }

  /// Returns `WEFT_ENCRYPTION`; nil for `auto`.
  func encryption() throws(KubeError) -> Bool? {
    try word("WEFT_ENCRYPTION", of: ["auto", "true", "false"]).flatMap { Bool($0) }
  }

  /// Whether Weft is to take Weave Net's place.
  func replacesWeave() throws(KubeError) -> Bool {
    try word("WEFT_FROM_WEAVE", of: ["true", "false"]) == "true"
  }

  /// Returns `WEFT_RANGE`, if set.
  func range() throws(KubeError) -> IPv4Prefix? {
    try value("WEFT_RANGE", "a network like 10.32.0.0/12") {
      Self.network($0).flatMap(IPv4Prefix.init)
    }
  }

  func number(_ name: String, in range: ClosedRange<Int>) throws(KubeError) -> Int? {
    try value(name, "a whole number from \(range.lowerBound) to \(range.upperBound)") { text in
      Int(text).flatMap { range.contains($0) ? $0 : nil }
    }
  }

  func word(_ name: String, of words: [String]) throws(KubeError) -> String? {
    try value(name, "one of \(words.joined(separator: ", "))") { words.contains($0) ? $0 : nil }
  }

  /// Parses a comma- or whitespace-separated variable.
  func list<Value>(
    _ name: String, of accepted: String, _ read: (String) -> Value?
  ) throws(KubeError) -> [Value] {
    try value(name, "\(accepted), separated by commas") { text -> [Value]? in
      let words = text.split { $0 == "," || $0.isWhitespace }
      let values = words.compactMap { read(String($0)) }
      return values.count == words.count ? values : nil
    } ?? []
  }

  /// Parses a variable with `read`. Returns nil if it is unset and throws if it is invalid.
  func value<Value>(
    _ name: String, _ accepted: String, _ read: (String) -> Value?
  ) throws(KubeError) -> Value? {
    guard let text = self[name] else { return nil }
    guard let value = read(text) else { throw KubeError("\(name) is '\(text)': give \(accepted)") }
    return value
  }

  /// Returns `text` if it is an IPv4 network of at least four addresses.
  static func network(_ text: String) -> String? {
    IPv4Prefix(text).flatMap { $0.address == $0.network && $0.length <= 30 ? text : nil }
  }
}
