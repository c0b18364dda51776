// SPDX-License-Identifier: Apache-2.0

import APIClient
import ContainerRuntimeAPI
import FoundationEssentials
import HTTP
import HostAPI
import Inet

/// Puts overlay addresses into Docker's descriptions of containers (`docker.rewrite_inspect`).
struct InspectRewriter {
  let attachments: [AttachmentReport]

  /// Whether the request inspects one container or lists containers.
  static func applies(to head: HTTPMessageHead) -> Bool {
    head.method == "GET" && head.route.first == "containers" && head.route.last == "json"
  }

  /// Returns nil to forward the body unchanged.
  func rewrite(_ body: [UInt8]) -> [UInt8]? {
    guard let old = try? JSONCoding.decode(JSONValue.self, from: Data(body)) else { return nil }
    let new: JSONValue =
      if case .list(let all) = old { .list(all.map(rewrite(container:))) } else {
        rewrite(container: old)
      }
    return new == old ? nil : try? Array(JSONCoding.compact(new))
  }

  private func rewrite(container: JSONValue) -> JSONValue {
    let short = String(container["Id"].string?.prefix(DockerName.shortLength) ?? "")
    let own: [AttachmentReport] = attachments.filter { $0.container == short }
    // Docker already shows the addresses of Weft networks.
    guard let attachment = own.first(where: { DockerName.container(linkedBy: $0.netns) != nil }),
      let address = attachment.addresses.first
    else { return container }
    func putAddresses(into value: inout JSONValue) {
      value["IPAddress"] = .text("\(address.address)")
      value["IPPrefixLen"] = .integer(Int128(address.length))
      guard let ipv6 = attachment.ipv6Addresses?.first else { return }
      value["GlobalIPv6Address"] = .text("\(ipv6.address)")
      value["GlobalIPv6PrefixLen"] = .integer(Int128(ipv6.length))
    }
    var settings: JSONValue = container["NetworkSettings"]
    if settings["IPAddress"] != .null {
      putAddresses(into: &settings)
      settings["MacAddress"] = .text("\(attachment.mac)")
    }
    // Clients take any network's address, so the overlay replaces the primary network's.
    let mode: String = container["HostConfig"]["NetworkMode"].string ?? "default"
    let primary: String = mode == "default" ? "bridge" : mode
    if let shown = settings["Networks"][primary]["IPAddress"].string,
      !own.flatMap(\.addresses).contains(where: { "\($0.address)" == shown })
    {
      settings["Networks"][DockerProxyEndpointOptions.network] = .null
      putAddresses(into: &settings["Networks"][primary])
    } else if settings["Networks"][DockerProxyEndpointOptions.network] != .null {
      putAddresses(into: &settings["Networks"][DockerProxyEndpointOptions.network])
    }
    var rewritten: JSONValue = container
    rewritten["NetworkSettings"] = settings
    return rewritten
  }
}

extension InspectRewriter {
  /// Rewrites nothing while weftd is down, so that Docker stays usable.
  init(daemonSocket: String) {
    attachments = (try? APIClient(socketPath: daemonSocket).call(API.listAttachments)) ?? []
  }
}
