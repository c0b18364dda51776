// SPDX-License-Identifier: Apache-2.0

internal import APICore
package import ContainerRuntimeAPI
package import HostAPI
package import Inet

// The requests of users about running containers.
extension DockerContainers {
  /// How long a stop waits for other hosts to learn of it, and for open requests to finish.
  private static let drainTime: Duration = .seconds(1)

  /// Attaches a container, now and at each start. The edit is due before the user gets an answer.
  package func attach(
    _ request: DockerAttachRequest, to facts: ContainerFacts,
    _ reply: @escaping Reply<(AttachmentReport, HostsEdit?)>
  ) {
    let id: String = facts.id
    linked.afterAttachment(of: id) { [unowned self] in
      linked.attach(id, process: facts.process, request.addresses, as: request) { [unowned self] in
        reply(
          $0.map { report in
            linked.remember(request, report, of: id)
            remember(facts)
            apply(running: facts)
            // The container may have changed while it waited for its address.
            inspections.request(id)
            let hasHosts: Bool = linked.records[id]?.hosts != nil
            return (report, hasHosts ? linked.hostsEdit(of: facts.fullID, facts.hostsFile) : nil)
          })
      }
    }
  }

  package func detach(
    _ request: DockerAttachRequest, from facts: ContainerFacts,
    _ reply: @escaping Reply<[AttachmentReport]>
  ) {
    linked.afterAttachment(of: facts.id) { [unowned self] in
      do {
        let taken: [AttachmentReport] = try linked.detach(request, facts.id)
        for prefix in taken.flatMap(\.addresses) {
          names.remove(nil, at: prefix.address, of: facts.fullID)
        }
        remember(facts)
        recorder.record(running: facts, linked: host.addresses(of: linked.owner(facts.id)))
        relist(facts.id)
        reply(.success(taken))
      } catch {
        reply(.failure(ServiceError(error)))
      }
    }
  }

  /// Whether `prepareStop` has an effect on any container.
  package var followsStops: Bool { !replicas.isEmpty || !recovery.isEmpty }

  /// Stops new connections to a replica that the user is about to stop, and replies with its
  /// service when the stop may proceed.
  package func prepareStop(of id: String, _ reply: @escaping Reply<[String]>) {
    if recovery.isOwed(id) { inspections.request(id) }
    guard let service = replicas.drain(id) else { return reply(.success([])) }
    drains[id, default: []].append(reply)
    guard !agenda.isSet(.drain(id)) else { return }
    agenda.set(.drain(id), after: Self.drainTime) { [unowned self] in
      for reply in drains.removeValue(forKey: id) ?? [] { reply(.success([service])) }
    }
  }

  package func overlayAddresses(of facts: ContainerFacts) -> [IPv4Address] {
    host.attachments(in: paths(of: facts)).flatMap(\.addresses).map(\.address)
  }
}
