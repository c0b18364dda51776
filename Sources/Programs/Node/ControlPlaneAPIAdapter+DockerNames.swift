// SPDX-License-Identifier: Apache-2.0

import Flows
import Inet
import Policy
import Reports

// Translates the names and IDs of local Docker containers in requests. Other words stay unchanged.
extension ControlPlaneAPIAdapter {
  func resolvingDockerNames(in request: TraceRequest) async -> TraceRequest {
    var resolved: TraceRequest = request
    if let word = request.port {
      resolved.port = await attachments(called: word).first?.netns ?? word
    }
    return resolved
  }

  func resolvingDockerNames(in request: CaptureRequest) async -> CaptureRequest {
    var resolved: CaptureRequest = request
    resolved.ports = []
    for word in request.ports {
      let interfaces: [String] = await attachments(withID: word).map(\.hostInterface)
      resolved.ports += interfaces.isEmpty ? [word] : interfaces
    }
    return resolved
  }

  func resolvingDockerNames(in request: PolicyTestRequest) async -> PolicyTestRequest {
    var resolved: PolicyTestRequest = request
    (resolved.from, resolved.to) = (await endpoint(request.from), await endpoint(request.to))
    return resolved
  }

  func resolvingDockerNames(in query: FormParameters) async -> FormParameters {
    var pairs: [(name: String, value: String)] = []
    for (name, value) in query.pairs {
      pairs.append((name, ["name", "from", "to"].contains(name) ? await endpoint(value) : value))
    }
    return FormParameters(pairs)
  }

  /// Prefers a container's only address to its name, which another host may use, too.
  private func endpoint(_ word: String) async -> String {
    let found: [AttachmentReport] = await attachments(withID: word)
    let addresses: [IPv4Prefix] = found.flatMap(\.addresses)
    return addresses.count == 1 ? "\(addresses[0].address)" : found.first?.containerName ?? word
  }

  private func attachments(called word: String) async -> [AttachmentReport] {
    let named: [AttachmentReport] = await attachments().filter { $0.containerName == word }
    return named.isEmpty ? await attachments(withID: word) : named
  }

  /// Needs at least the short ID, since a name like "db" is also a valid prefix.
  private func attachments(withID word: String) async -> [AttachmentReport] {
    let length: Int = max(word.utf8.count, DockerName.shortLength)
    guard DockerName.isIdentifier(word, length: length) else { return [] }
    return await attachments().filter { $0.container.map { word.hasPrefix($0) } == true }
  }
}
