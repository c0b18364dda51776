// SPDX-License-Identifier: Apache-2.0

package import ControlPlane
package import Flows
import Inet
import Mesh
package import Policy
import Reports

// Gathers the inputs of a diagnosis from the control plane and the flow recorder.
extension ConnectivityDiagnosis {
  /// The maximum number of client-server pairs to check.
  private static let pairCountMax: Int = 8

  /// Diagnoses a connection, and starts flow recording so that a later diagnosis can see traffic.
  package init(
    _ question: PolicyTestRequest, control: ControlPlane, recorder: FlowRecorder
  ) async throws(ObservingError) {
    self.init()
    let (transport, port): (UInt8, UInt16)
    do { (transport, port) = try question.numbers() } catch { throw .control(.request(error)) }
    let wasRecording: Bool = await recorder.emptyPage.recordingSeconds != nil
    _ = try? await recorder.sendQuery(forSeconds: FlowRecorder.onDemandSeconds)
    let flowLabels: FlowLabels = await control.completeFlowLabels()
    guard let mesh = await control.meshReport() else { throw .control(.noMesh) }
    let connections: [ConnectionReport] = ConnectionReport.all(in: mesh).filter {
      !$0.isSelfConnection
    }
    let service: BalancedServiceReport? = await control.balancedServices().first {
      question.to.split(separator: ".").first == $0.service.name[...]
        || $0.service.prefix?.address.description == question.to
    }
    if let service {
      record(service, port: port, isUDP: transport == 17) { flowLabels.party(at: $0).title }
    }
    let answers: [PolicyTestResult]
    do throws(ControlPlaneError) {
      // Resolve names here, because policies cannot identify a container by network namespace.
      func spelled(_ text: String) -> String {
        let addresses: [IPv4Address] = flowLabels.addresses(called: text)
        return addresses.count == 1 ? "\(addresses[0])" : text
      }
      let server: String = service?.service.name ?? spelled(question.to)
      answers = try await control.test(
        PolicyTestRequest(from: spelled(question.from), to: server, port: question.port))
    } catch {
      guard case .request(let mistake) = error else { throw .control(error) }
      if !hasProblem { record(unanswerable: mistake.message, connections: connections) }
      return
    }
    let pairs: [PolicyTestResult] = Array(answers.prefix(Self.pairCountMax))
    let attachments: [AttachmentReport] = await control.attachmentReports()
    for pair in pairs {
      let asked: IPv4Address? = service?.service.prefix?.address
      inspect(
        at: pair, asked: asked, flowLabels, attachments: attachments, connections: connections)
    }
    if flowLabels.hasReportOnlyPolicies {
      var oracle = FlowPolicyEvaluator(flowLabels, hasReportOnly: true)
      for pair in pairs where pair.verdict.admits {
        let ipv6: (IPv6Address?, IPv6Address?) = (pair.fromIPv6, pair.toIPv6)
        record(
          tried: oracle.verdict(from: pair.from, to: pair.to, transport: transport, ipv6: ipv6))
      }
    }
    var latest: [FlowReport] = []
    for pair in pairs {
      let conditions: [(name: String, value: String)] = [
        ("from", "\(pair.from)"), ("to", "\(pair.to.address)"), ("count", "1"),
        ("port", transport == 1 ? "icmp" : "\(pair.to.port)/\(FlowReport.transport(transport))"),
      ]
      guard let query = try? FlowQuery(FormParameters(conditions)) else { continue }
      latest += await recorder.page(query).flows
    }
    record(latest: latest, wasRecording: wasRecording)
  }

  /// Checks one client-server pair. `asked` is the service address, if the server is a replica.
  private mutating func inspect(
    at pair: PolicyTestResult, asked: IPv4Address?, _ flowLabels: FlowLabels,
    attachments: [AttachmentReport],
    connections: [ConnectionReport]
  ) {
    let ends: [FlowReport.Endpoint] = [pair.from, pair.to.address].map { flowLabels.party(at: $0) }
    // Check the client's subnets, or the server's if the client is remote.
    for (own, other) in zip(ends, ends.reversed()) where own.local && own.kind != .host {
      let spaces: [String] = attachments.filter {
        $0.addresses.contains { $0.address == own.address }
      }
      .map(\.netns)
      let isToService: Bool = own == ends[0] && asked != nil
      record(
        attachments.filter { spaces.contains($0.netns) }, called: own.title,
        sendingTo: isToService ? asked ?? other.address : other.address,
        of: isToService ? "the service" : other.title)
      break
    }
    if asked == nil {
      record(ends.map { ($0.title, $0.address, flowLabels.subnets(at: $0.address)) })
    }
    record(pair, from: ends[0].title, to: ends[1].title)
    guard ends.contains(where: \.local) else { return recordOtherHosts() }
    for end in ends where !end.local {
      guard let peer = flowLabels.owner(of: end.address)?.peer else { continue }
      let host: String = flowLabels.nicknames[peer] ?? "the host of \(end.title), \(peer)"
      record(host: host, reachedBy: connections.filter { $0.peer?.name == peer })
    }
  }
}
