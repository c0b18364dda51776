// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import DNSAPI
import Flows
import HostAPI
import IPAMAPI

extension ContainerIndex {
  /// Leaves out what weftd cannot tell, such as other hosts' containers while DNS is disabled.
  init(_ client: APIClient) {
    self.init(
      attachments: (try? client.call(API.listAttachments)) ?? [], dns: try? client.call(API.names))
  }

  /// Returns the attachment of the only local container called `word`, unless Docker runs it.
  func attachmentOutsideDocker(called word: String) -> AttachmentReport? {
    let found: [AttachmentReport] = containers(called: word).compactMap(\.attachments.first)
    return found.count == 1 && found[0].container == nil ? found[0] : nil
  }
}

extension DisplayNames {
  /// The names of one host's containers, by interface.
  static func ofInterfaces(_ daemon: APIClient, host: String? = nil) -> DisplayNames {
    let client = HostClient(daemon: daemon, host: host)
    var names = DisplayNames()
    for attachment in (try? client.call(API.listAttachments)) ?? [] {
      names.byInterface[attachment.hostInterface] = attachment.title
    }
    return names
  }

  /// The names of all hosts' containers, by address.
  static func ofAddresses(_ client: APIClient) -> DisplayNames {
    var names = DisplayNames()
    for container in ContainerIndex(client).containers {
      for address in container.addresses { names.byAddress[address] = container.names.first }
    }
    names.ipv6Prefix = (try? client.call(API.allocation))?.ipv6Prefix
    return names
  }
}

extension AttachmentReport {
  /// The process, if the container was attached with `--pid`.
  var process: Int32? {
    Int32(netns.trimmingPrefix("pid ")) ?? ContainerNamespace.process(inPath: netns)
  }
}

extension ContainerNamespace {
  /// Returns the PID of `/proc/PID/ns/net`.
  static func process(inPath path: String) -> Int32? {
    let pid: Int32? = path.split(separator: "/").dropFirst().first.flatMap { Int32($0) }
    return pid.flatMap { path == "/proc/\($0)/ns/net" ? $0 : nil }
  }
}
