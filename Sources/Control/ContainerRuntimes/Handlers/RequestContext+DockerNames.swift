// SPDX-License-Identifier: Apache-2.0

package import Flows
import HostAPI
import Mesh
package import Policy
package import StatusAPI

// Translates the names, IDs and ID prefixes of containers in requests. Other words stay unchanged.
extension RequestContext {
  package func resolvingDockerNames(in request: TraceRequest) async -> TraceRequest {
    var resolved: TraceRequest = request
    if let word = request.port {
      resolved.port = await namespace(ofContainer: word)
    }
    return resolved
  }

  package func resolvingDockerNames(in request: CaptureRequest) async -> CaptureRequest {
    var resolved: CaptureRequest = request
    resolved.ports = []
    for word in request.ports {
      let interfaces: [String] =
        await container(withID: word)?.attachments.map(\.hostInterface) ?? []
      resolved.ports += interfaces.isEmpty ? [word] : interfaces
    }
    return resolved
  }

  package func resolvingDockerNames(in request: PolicyTestRequest) async -> PolicyTestRequest {
    var resolved: PolicyTestRequest = request
    (resolved.from, resolved.to) = (await endpoint(request.from), await endpoint(request.to))
    return resolved
  }

  package func resolvingDockerNames(in query: FormParameters) async -> FormParameters {
    var pairs: [(name: String, value: String)] = []
    for (name, value) in query.pairs {
      pairs.append((name, ["name", "from", "to"].contains(name) ? await endpoint(value) : value))
    }
    return FormParameters(pairs)
  }

  package func resolvingDockerNames(in request: LabelRequest) async -> LabelRequest {
    var resolved: LabelRequest = request
    resolved.container = await namespace(ofContainer: request.container)
    return resolved
  }

  /// Prefers a container's only address to its name, which another host may use, too.
  private func endpoint(_ word: String) async -> String {
    guard let found: ContainerIndex.Container = await container(withID: word) else { return word }
    return found.addresses.count == 1 ? "\(found.addresses[0])" : found.names.first ?? word
  }

  /// Returns `word` unless it names exactly one local container. An interface's name stays.
  private func namespace(ofContainer word: String) async -> String {
    let found: [[AttachmentReport]] = await containerIndex().containers(called: word)
      .map(\.attachments).filter { !$0.isEmpty }
    guard found.count == 1, !found[0].contains(where: { $0.hostInterface == word }) else {
      return word
    }
    return found[0][0].netns
  }

  private func container(withID word: String) async -> ContainerIndex.Container? {
    guard ContainerIndex.isIDPrefix(word) else { return nil }
    let found: [ContainerIndex.Container] = await containerIndex().containers(withID: word)
    guard found.count == 1 else { return nil }
    // The name of a host or service wins over an ID prefix.
    let isHost: Bool = await control.meshReport()?.peers.contains { $0.nickname == word } ?? false
    let isService: Bool = (try? await control.balancedService(word)) != nil
    return isHost || isService ? nil : found[0]
  }

  private func containerIndex() async -> ContainerIndex {
    ContainerIndex(
      attachments: await attachments(), dns: await control.namesReport(withRemoved: false))
  }
}
