// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import DNSAPI
package import HostAPI
internal import Inet
internal import Policy

// What `weft ps` and the status say of Docker's containers.
extension DockerContainers {
  /// Adds the containers' IDs and names, and whether their addresses will change.
  package func identified(_ attachments: [AttachmentReport]) -> [AttachmentReport] {
    let bySandbox = Dictionary(known.map { ($1.sandbox, $0) }) { first, _ in first }
    return attachments.map { attachment in
      var report: AttachmentReport = attachment
      report.container = Owner(report.netns).linkedContainer ?? bySandbox[report.netns]
      guard let id = report.container else { return report }
      report.containerName = known[id]?.name
      let isUnstable: Bool = host.history.addresses(of: id).contains {
        $0.recognition == nil && attachment.addresses.contains($0.prefix)
      }
      report.hasUnstableAddress = isUnstable ? true : nil
      return report
    }
  }

  /// A container that resolves other hosts' names only with a server in daemon.json.
  package var containerNeedingDefaultResolver: String? {
    running.filter {
      $0.networking.servers.isEmpty && !names.hostnames(of: $0.id).isEmpty && !hasWeftNetwork($0)
    }.map(\.id).min()
  }

  var problems: [Problem] {
    let failed: [String] = failures.sorted(by: <).map { "the container \($0): \($1)" }
    let unreserved: [String] = host.history.entries(with: .mark(ContainerAddress.emptyMark))
      .compactMap(\.container?.name)
    let overnamed: [ContainerFacts] = running.filter {
      $0.networking.names.values.contains { $0.count > DNSRecordRequest.countMax + 1 }
        && hasWeftNetwork($0)
    }
    let found: [Problem] = Problem.present([
      .addressNotReserved: Set(unreserved).sorted().abridged.map {
        "\($0) did not start with a reserved address, and would get another after a reboot; run "
          + "`docker stop` and, a few seconds later, `docker start` to keep the current one"
      },
      .tooManyNames: overnamed.map(\.name).sorted().abridged.map {
        "only \(DNSRecordRequest.countMax) names of \($0) resolve on other hosts; drop aliases"
      },
    ])
    return [
      failed.coded(.containerSetupFailed), recovery.problems, labelProblems, volumeProblems, found,
    ].flatMap(\.self)
  }

  private var running: [ContainerFacts] { known.values.filter { $0.phase == .running } }

  private func hasWeftNetwork(_ facts: ContainerFacts) -> Bool {
    !host.attachments(in: [facts.sandbox ?? ""]).isEmpty
  }

  private var labelProblems: [Problem] {
    var (ignored, admitted, closed): ([String], [String], [String]) = ([], [], [])
    for facts in running where facts.declaration?.hasLabels == true || !facts.imageKeys.isEmpty {
      let paths: [String] = paths(of: facts)
      guard !host.attachments(in: paths).isEmpty else {
        // A container that is starting or stopping lacks its interface only for a moment.
        let belongs: Bool =
          facts.endpoints.contains { $0.pool != nil }
          || facts.proxyEndpoint != nil && !linked.isDetached(facts.id)
        if isConnected, !belongs, facts.declaration?.hasLabels == true {
          ignored.append(facts.name)
        }
        continue
      }
      if !facts.imageKeys.isEmpty, let by = host.policy(admitting: paths, onlyBy: facts.imageKeys) {
        admitted.append("\(facts.name) by \(by)")
      }
      if let warning = facts.closedPortsWarning { closed.append("\(facts.name): \(warning)") }
    }
    let found: [Problem] = Problem.present([
      .labelsIgnored: ignored.sorted().abridged.map {
        "Weft's labels have no effect on \($0); use a network with `driver: weft`, or label the "
          + "container whose network they share"
      },
      .admittedByImageLabel: admitted.sorted().abridged.map {
        "containers are admitted because of a label of their image: \($0); select a label that "
          + "images do not set, or use weft.allow"
      },
    ])
    return found + closed.sorted().prefix(8).coded(.publishedPortClosed)
  }

  /// Reports a local service with a volume that also runs on another host, if a local service
  /// depends on it. Compose starts the services of `depends_on` on every host, each with its own
  /// data.
  private var volumeProblems: [Problem] {
    let wanted = Set(
      running.compactMap(\.compose).flatMap { one in one.dependencies.map { [one.project, $0] } })
    var problems: Set<String> = []
    for facts in running {
      guard let service = facts.compose, service.isStateful,
        wanted.contains([service.project, service.name])
      else { continue }
      let own: [IPv4Prefix] = facts.endpoints.compactMap(\.prefix).filter {
        host.isAttached($0.address)
      }
      let others: [IPv4Address] = host.lookUp(service.name).filter { address in
        !host.isAttached(address) && own.contains { $0.contains(address) }
      }
      guard let other: IPv4Address = others.min() else { continue }
      problems.insert(
        "\(service.name) of the project \(service.project) runs here and at \(other), each with "
          + "its own volume, so clients on the two hosts see different data; remove one and start "
          + "its clients with `up --no-deps`, or give \(service.name) the label weft.service")
    }
    return problems.sorted().prefix(8).coded(.volumeDuplicated)
  }
}
