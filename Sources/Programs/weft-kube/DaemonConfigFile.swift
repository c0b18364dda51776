// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet

/// Generates a node's weftd configuration file.
struct DaemonConfigFile {
  /// TOML-encoded values by section and key. Top-level keys use the empty section name.
  private var sections: [String: [String: String]] = [:]
  /// Additional peers to dial outside the cluster (`WEFT_PEERS`).
  private let otherPeers: [String]
  /// `WEFT_HOST_COUNT`, which counts only for a vote with `otherPeers`.
  private let hostCount: Int?

  /// Sets the values that come from environment variables.
  init(_ settings: Settings, keepsContainers: Bool = true) throws(KubeError) {
    otherPeers = try settings.otherPeers()
    hostCount = try settings.number("WEFT_HOST_COUNT", in: 1...4096)
    let levels = ["trace", "debug", "info", "notice", "warning", "error", "critical"]
    set("", "log_level", text: try settings.word("WEFT_LOG_LEVEL", of: levels))
    set("api", "socket", text: settings.socket)
    // Pods outlive Weft's pod and use the cluster's DNS.
    set("attachments", "on_stop", text: keepsContainers ? "keep" : "remove")
    set("dns", "domain", text: "")
    let keepsSource = try settings.word("WEFT_KEEP_SOURCE", of: ["true", "false"])
    if let keepsSource { keepFirst("firewall", "keep_source", keepsSource) }
    set("ipam", "range", text: try settings.range()?.description)
    let prefix = try settings.value("WEFT_IPV6_PREFIX", "a network like fd00:1::/96, or auto") {
      $0 == "auto" || ContainerIPv6Prefix($0) != nil ? $0 : nil
    }
    set("ipam", "ipv6_prefix", text: prefix)
    set("overlay", "mtu", number: try settings.number("WEFT_MTU", in: 576...65535))
    set("underlay", "interface", text: settings["WEFT_INTERFACE"])
    let modes = ["automatic", "xdp", "socket"]
    set("underlay", "mode", text: try settings.word("WEFT_UNDERLAY_MODE", of: modes))
    let limit = try settings.number("WEFT_CONNECTION_LIMIT", in: 0...4096)
    set("mesh", "connection_limit", number: limit)
    let trusted = try settings.list(
      "WEFT_TRUSTED_SUBNETS", of: "networks like 192.0.2.0/24", Settings.network)
    set("mesh", "trusted_subnets", list: trusted.map(TOMLString.quoted))
    let metrics = try settings.value("WEFT_METRICS_ADDRESS", "an address like 0.0.0.0:6782") {
      SocketAddress($0) == nil ? nil : $0
    }
    set("metrics", "address", text: metrics)
    let cores = try settings.list("WEFT_CORES", of: "CPU core numbers") { UInt16($0) }
    set("workers", "cores", list: cores.map(\.description))
  }

  /// Adds the peer name, peers and interface from the cluster. Environment settings take
  /// precedence.
  mutating func place(
    _ own: ClusterNode, among nodes: [String: ClusterNode], of cluster: NodePeerMapping,
    interface: String?
  ) {
    let peer = cluster.peer(of: own.name)
    set("mesh", "name", text: peer.name.description)
    set("mesh", "nickname", text: peer.nickname)
    let targets = NodePeerMapping.targets(of: own.name, among: nodes, and: otherPeers)
    set("mesh", "peers", list: targets.map(TOMLString.quoted))
    if otherPeers.isEmpty {
      // `NetworkFounder` decides who divides the range.
      keepFirst("ipam", "observer", "true")
    } else {
      let count: Int = nodes.values.count(where: \.canRunWeft) + otherPeers.count
      set("ipam", "host_count", number: hostCount ?? min(count, 4096))
    }
    set("store", "owner", text: own.uid ?? cluster.identity)
    set("underlay", "interface", text: interface)
  }

  /// Sets the cluster's range, and the parts of it that pods must not get.
  mutating func takeRange(_ range: IPv4Prefix, excluding parts: [IPv4Prefix]) {
    set("ipam", "range", text: range.description)
    set("ipam", "exclude", list: parts.map { TOMLString.quoted($0.description) })
  }

  /// References the Secret's password files without reading them. Returns whether there is a
  /// password.
  mutating func takePasswords(in directory: String, exists: (String) -> Bool) -> Bool {
    guard exists("\(directory)/password") else { return false }
    set("mesh", "password_file", text: "\(directory)/password")
    let accepted = ["\(directory)/accepted"].filter(exists)
    set("mesh", "accepted_password_files", list: accepted.map(TOMLString.quoted))
    return true
  }

  /// References the Secret's token, from which weftd makes the node's key and certificate.
  mutating func takeToken(at path: String) {
    set("mesh", "token_file", text: path)
    set("mesh", "keys_directory", text: Settings.keysDirectory)
  }

  /// References the node's own key, and the list of the Nodes' keys.
  mutating func takeNodeKeys(_ files: MemberFiles) {
    set("mesh", "key_file", text: MemberFiles.keyPath)
    set("mesh", "members_file", text: files.listPath)
  }

  /// Lets a node that has been encrypted start an open mesh.
  mutating func acceptOpenPeers() { keepFirst("mesh", "accept_open_peers", "true") }

  /// Adds the settings in which all hosts of a mixed mesh must agree.
  mutating func take(_ inherited: WeaveInheritance) {
    set("overlay", "mtu", number: inherited.mtu)
    set("mesh", "trusted_subnets", list: inherited.trustedSubnets.map(TOMLString.quoted))
  }

  var text: String {
    var sections: [String: [String: String]] = sections
    // Pods use the whole range, whichever default subnet the token has.
    if sections["mesh"]?["token_file"] != nil, let range: String = sections["ipam"]?["range"] {
      sections["ipam"]?["default_subnet"] = range
    }
    var text = "# Written by weft-kube at each start of the pod.\n"
    for (section, values) in sections.sorted(by: { $0.key < $1.key }) {
      if !section.isEmpty { text += "\n[\(section)]\n" }
      text += values.map { "\($0.key) = \($0.value)\n" }.sorted().joined()
    }
    return text
  }

  private mutating func set(_ section: String, _ key: String, text: String?) {
    if let text { keepFirst(section, key, TOMLString.quoted(text)) }
  }

  private mutating func set(_ section: String, _ key: String, number: Int?) {
    if let number { keepFirst(section, key, "\(number)") }
  }

  private mutating func set(_ section: String, _ key: String, list: [String]) {
    if !list.isEmpty { keepFirst(section, key, "[\(list.joined(separator: ", "))]") }
  }

  private mutating func keepFirst(_ section: String, _ key: String, _ value: String) {
    if sections[section]?[key] == nil { sections[section, default: [:]][key] = value }
  }
}
