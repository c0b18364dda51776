// SPDX-License-Identifier: Apache-2.0

/// A DPDK device in devargs syntax: a name followed by driver arguments.
///
///     0000:01:00.0
///     net_vhost0,iface=/run/vm1.sock,client=1
///
/// Arguments that could crash the daemon or change how mbufs are interpreted are rejected.
package struct DPDKDevice: Hashable, Sendable, CustomStringConvertible {
  package struct Argument: Hashable, Sendable {
    package let key: String
    package let value: String
  }

  /// Invalid devargs. `problem` is worded to follow the quoted input.
  package struct ParseError: Error, Equatable {
    package let problem: String
  }

  /// Describes the syntax in error messages.
  package static let accepted: String =
    "a PCI address like \"0000:01:00.0\", or a virtual device like "
    + "\"net_vhost0,iface=/run/vm1.sock\", with the driver's arguments behind commas"
  /// DPDK's port limit (`RTE_MAX_ETHPORTS`), which does not apply to vhost-user.
  package static let countMax: Int = 32
  /// The maximum number of vhost-user ports (`WEFT_DPDK_GUEST_COUNT_MAX`).
  package static let guestCountMax: Int = 1000
  /// The maximum number of vhost-user queue pairs.
  package static let queueCountMax: Int = 64
  /// The prefix of the pseudo namespace path that identifies a DPDK port.
  package static let pathPrefix: String = ContainerNamespace.dpdkPrefix

  /// A PCI address with its domain and in lower case, or the name of a virtual device.
  package let name: String
  package let arguments: [Argument]
  /// The options of a guest that a request has attached, which is known by its socket; nil for a
  /// device of the configuration.
  package private(set) var requestedOptions: String?

  /// Creates the device of a guest that a request attaches. `options` are the arguments other than
  /// `iface`.
  package init(vhostSocket socket: String, options: String) throws(ParseError) {
    if let problem = MemifName.problem(of: socket, hasNamespace: false) {
      throw ParseError(problem: "has a socket whose name \(problem)")
    }
    guard !socket.hasPrefix(Self.pathPrefix) else {
      throw ParseError(problem: "has a socket below \(Self.pathPrefix), which names devices")
    }
    try self.init("net_vhost,iface=\(socket)" + (options.isEmpty ? "" : ",\(options)"))
    requestedOptions = options
  }

  package init(_ text: String) throws(ParseError) {
    guard text.utf8.count <= 1024 else {
      throw ParseError(problem: "is \(text.utf8.count) bytes long")
    }
    guard text.utf8.allSatisfy({ 0x21...0x7E ~= $0 }) else {
      throw ParseError(problem: "contains a space or a character that is not printable ASCII")
    }
    let words: [String] = Self.words(of: text)
    guard let name = Self.pciAddress(words[0]) ?? Self.virtualName(words[0]) else {
      throw ParseError(problem: "begins with neither a PCI address nor a name like net_vhost0")
    }
    var arguments: [Argument] = []
    for word in words.dropFirst() {
      let parts: [Substring] = word.split(separator: "=", maxSplits: 1)
      guard parts.count == 2, !word.hasPrefix("=") else {
        throw ParseError(problem: "has an argument that is not key=value")
      }
      arguments.append(Argument(key: String(parts[0]), value: String(parts[1])))
    }
    self.name = name
    self.arguments = arguments
    if let problem = isVhost ? vhostProblem : memifProblem { throw ParseError(problem: problem) }
  }

  /// Nil for a virtual device.
  package var pciAddress: String? { name.contains(":") ? name : nil }

  /// Whether this is a vhost-user back end.
  package var isVhost: Bool { name.hasPrefix("net_vhost") }

  /// The socket of a vhost-user back end; nil for other devices.
  package var vhostPath: String? { isVhost ? self["iface"] : nil }

  /// The socket path of a vhost-user server; nil in client mode and for other devices.
  package var listeningPath: String? { self["client"] == "1" ? nil : vhostPath }

  /// The pseudo namespace path used in records and reports.
  package var path: String { requestedOptions.flatMap { _ in vhostPath } ?? Self.pathPrefix + name }

  /// The devargs string.
  package var description: String {
    ([name] + arguments.map { "\($0.key)=\($0.value)" }).joined(separator: ",")
  }

  package subscript(key: String) -> String? { arguments.last { $0.key == key }?.value }

  /// Splits at commas, except inside brackets as in `representor=[0,1]`.
  private static func words(of text: String) -> [String] {
    var (words, depth): ([String], Int) = ([""], 0)
    for character in text {
      depth += character == "[" ? 1 : character == "]" ? -1 : 0
      if character == ",", depth == 0 {
        words.append("")
      } else {
        words[words.count - 1].append(character)
      }
    }
    return words
  }

  private static func pciAddress(_ word: String) -> String? {
    let full: String = (word.utf8.count == 7 ? "0000:" : "") + word.lowercased()
    // Intel VMD and Hyper-V use PCI domains with more than four digits.
    let shape = String(full.map { $0.isHexDigit ? "h" : $0 })
    let domain: Int = shape.count - 8
    guard 4...8 ~= domain, !word.contains("h"),
      shape == String(repeating: "h", count: domain) + ":hh:hh.h"
    else { return nil }
    return full
  }

  private static func virtualName(_ word: String) -> String? {
    let isPlain: Bool = word.allSatisfy { $0.isLetter || $0.isNumber || $0 == "_" || $0 == "-" }
    let isNetwork: Bool = word.hasPrefix("net_") || word.hasPrefix("virtio_user")
    return isPlain && isNetwork && 5...63 ~= word.count ? word : nil
  }

  private var vhostProblem: String? {
    let switches: [String] = ["client", "tso", "iommu-support", "postcopy-support"]
    for (place, argument) in arguments.enumerated() {
      let isSwitch: Bool = switches.contains(argument.key)
      guard isSwitch || ["iface", "queues"].contains(argument.key) else {
        let advice: String =
          argument.key == "server"
          ? "weftd is the server unless you give client=1"
          : "the options are \(switches.joined(separator: ", "))"
        return "has the unknown option '\(argument.key)': \(advice)"
      }
      guard !arguments[..<place].contains(where: { $0.key == argument.key }) else {
        return "has \(argument.key) twice"
      }
      guard !isSwitch || ["0", "1"].contains(argument.value) else {
        return "has \(argument.key)=\(argument.value), which is 0 or 1"
      }
    }
    guard let path = self["iface"] else { return "lacks iface=, the path of its socket" }
    if let problem = MemifName.problem(of: path, hasNamespace: false) {
      return "has a socket whose name \(problem)"
    }
    // The port follows the guest, so the number has no effect.
    let queues: String = self["queues"] ?? "1"
    guard (1...Self.queueCountMax).contains(where: { "\($0)" == queues }) else {
      return "has queues=\(queues), but 1 to \(Self.queueCountMax) are supported"
    }
    return nil
  }

  private var memifProblem: String? {
    let isServer: Bool = arguments.contains { $0.key == "role" && !$0.value.contains("client") }
    guard name.hasPrefix("net_memif"), isServer else { return nil }
    return
      "is DPDK's memif server, which trusts its client and crashes when it disconnects; use Weft's "
      + "memif key instead"
  }
}

/// The state of a DPDK port.
package struct DPDKReport: Codable, Sendable, Equatable {
  /// The name of the device, or the socket of a guest that a request has attached.
  package var device: String
  /// Whether the link is up; for vhost-user, whether the guest driver is running.
  package var connected: Bool = false
  /// In bytes, excluding the Ethernet header.
  package var mtu: Int

  package init(path: String, mtu: Int) {
    device = String(path.trimmingPrefix(DPDKDevice.pathPrefix))
    self.mtu = mtu
  }

  /// Whether this is the vhost-user port of a guest.
  package var isVhost: Bool { device.hasPrefix("net_vhost") || device.hasPrefix("/") }
}
