// SPDX-License-Identifier: Apache-2.0

import APIClient
import DNSAPI
import Flows
import FoundationEssentials
import HostAPI
import Inet
import Posix

/// Finds local containers whose resolv.conf does not lead to Weft's DNS server.
struct ResolverCheck {
  private let index: ContainerIndex
  private let weftNameServers: [IPv4Address]

  /// Returns nil if weftd serves no names to containers.
  init?(_ client: APIClient) {
    guard let dns = try? client.call(API.names), dns.hasContainerNameserver else { return nil }
    index = ContainerIndex(attachments: (try? client.call(API.listAttachments)) ?? [], dns: dns)
    weftNameServers = dns.containerNameservers + dns.addresses
  }

  /// Returns the finding for a client that connects to a server by name.
  func sentence(client: String, server: String) -> String? {
    guard UnderlayAddress(server) == nil, index.containers(withID: server).isEmpty else {
      return nil
    }
    let clients: [ContainerIndex.Container] = index.containers(called: client)
    if !clients.isEmpty, clients.allSatisfy(\.attachments.isEmpty) {
      return "the resolv.conf of \(client) is checked only by `weft why` on that container's host"
    }
    guard let attachment = clients.flatMap(\.attachments).first,
      attachment.pod == nil, attachment.memif == nil, attachment.dpdk == nil,
      attachment.vlan == nil, let used: [IPv4Address] = nameservers(of: attachment),
      !used.contains(where: {
        weftNameServers.contains($0) || OverlayDNS.resolverAddresses.contains($0)
      })
    else { return nil }
    let namespace: String =
      attachment.process.map { "--pid \($0)" }
      ?? "--netns \(ContainerNamespace.label(attachment.netns))"
    let cure: String =
      attachment.container == nil
      ? "run `weft attach \(namespace) --resolver`"
      : "create the container after `eval $(weft env)`"
    return "\(client) cannot resolve the name \(server) through Weft, because its resolv.conf has "
      + "\(used.first.map { "the server \($0)" } ?? "no IPv4 server"); \(cure)"
  }

  /// Returns nil if the file is unknown, or leads to Docker's own server, which may forward.
  private func nameservers(of attachment: AttachmentReport) -> [IPv4Address]? {
    let label: String = ContainerNamespace.label(attachment.netns)
    let text: String?
    if let pid: Int32 = attachment.process ?? Self.process(in: attachment.netns) {
      text = ContainerEtcFiles(pid: pid, netns: nil).read("resolv.conf")
    } else if label != attachment.netns {
      // As `ip netns exec` chooses.
      text =
        Files.text("/etc/netns/\(label)/resolv.conf", limit: 4096)
        ?? FileIO.text("/etc/resolv.conf")
    } else {
      text = nil
    }
    guard let text else { return nil }
    let servers: [IPv4Address] = text.split(whereSeparator: \.isNewline).compactMap { line in
      let words: [Substring] = line.split(whereSeparator: \.isWhitespace)
      return words.count > 1 && words[0] == "nameserver" ? IPv4Address(String(words[1])) : nil
    }
    return servers.contains { $0.description == "127.0.0.11" } ? nil : servers
  }

  /// Returns a process in the namespace that has a root file system of its own.
  private static func process(in netns: String) -> Int32? {
    func identity(_ path: String) -> FileIdentity? { try? Files.status(of: path).identity }
    guard let wanted: FileIdentity = identity(netns) else { return nil }
    return Files.entries(of: "/proc").compactMap { Int32($0) }.first {
      identity("/proc/\($0)/ns/net") == wanted
        && identity("/proc/\($0)/root") != identity("/")
    }
  }
}
