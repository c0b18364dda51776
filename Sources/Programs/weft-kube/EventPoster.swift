// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials

/// Creates Events on Weft's own pod.
struct EventPoster {
  /// In characters. Longer messages lose their middle, because the remedy is at the end.
  private static let messageLengthMax: Int = 1000

  private let server: KubernetesClient
  private let namespace: String
  private let pod: String
  private let podID: String
  private let node: String

  /// Nil if the manifest does not tell the pod who it is.
  init?(_ server: KubernetesClient, _ settings: Settings) {
    guard let pod = settings["WEFT_POD_NAME"], let podID = settings["WEFT_POD_UID"],
      let node = try? settings.nodeName()
    else { return nil }
    self.server = server
    self.pod = pod
    self.podID = podID
    self.node = node
    namespace = settings.namespace
  }

  func post(_ event: PodEvent) throws(KubeError) {
    let now: JSONValue = .text(Date().ISO8601Format())
    let half: Int = Self.messageLengthMax / 2
    let message: String =
      event.message.count <= Self.messageLengthMax
      ? event.message : "\(event.message.prefix(half))…\(event.message.suffix(half - 1))"
    let object: JSONValue = .object([
      "apiVersion": .text("v1"), "kind": .text("Event"),
      "metadata": .object(["generateName": .text("\(pod)-")]),
      "involvedObject": .object([
        "apiVersion": .text("v1"), "kind": .text("Pod"), "namespace": .text(namespace),
        "name": .text(pod), "uid": .text(podID),
      ]),
      "source": .object(["component": .text("weft"), "host": .text(node)]),
      "type": .text(event.isWarning ? "Warning" : "Normal"), "reason": .text(event.reason),
      "message": .text(TerminalSanitiser.line(message)),
      "firstTimestamp": now, "lastTimestamp": now, "count": .integer(1),
    ])
    guard let body = try? JSONCoding.compact(object) else { return }
    try server.create(
      String(decoding: body, as: UTF8.self),
      in: "/api/v1/namespaces/\(FormParameters.encoded(namespace))/events")
  }
}
