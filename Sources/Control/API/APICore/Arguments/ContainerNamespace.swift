// SPDX-License-Identifier: Apache-2.0

/// A network namespace, identified by a path or a process.
package enum ContainerNamespace: Hashable, Sendable {
  /// An absolute path such as `/run/netns/c1`.
  case path(String)
  /// A PID in weftd's PID namespace.
  case process(Int32)

  /// The prefix of the pseudo-path that identifies a DPDK port.
  package static let dpdkPrefix: String = "/dpdk/"

  /// `PATH_MAX`, in bytes.
  package static let pathLengthMax = 4096

  /// Throws unless exactly one of `netns` and `pid` is given and valid.
  package init<Request: StrictRequest>(
    netns: String?, pid: Int32?, of request: Request.Type
  ) throws(RequestValidationError) {
    switch (netns, pid) {
    case (let path?, nil):
      guard path.utf8.first == UInt8(ascii: "/"), path.utf8.count <= Self.pathLengthMax,
        !path.utf8.contains(0)
      else { throw Request.invalid("netns", "the namespace is not an absolute path") }
      self = .path(path)
    case (nil, let pid?):
      guard pid > 0 else {
        throw Request.invalid("pid", "\(pid) is not a process id")
      }
      self = .process(pid)
    case (nil, nil):
      throw RequestValidationError(
        "the request names no network namespace", field: "netns", accepted: "either netns or pid")
    case (_?, _?):
      throw RequestValidationError(
        "the request names both netns and pid", field: "pid", accepted: "either netns or pid")
    }
  }
}

extension ContainerNamespace: CustomStringConvertible {
  /// The path, or `pid 42`.
  package var description: String {
    switch self {
    case .path(let path): path
    case .process(let pid): "pid \(pid)"
    }
  }
}

extension ContainerNamespace {
  /// Shortens a path like `/run/netns/c1` to `c1`. Other values are returned unchanged.
  package static func label(_ netns: String) -> String {
    for directory in ["/run/netns/", "/var/run/netns/", dpdkPrefix]
    where netns.hasPrefix(directory) {
      let name = netns.dropFirst(directory.count)
      if !name.isEmpty, !name.contains("/") { return String(name) }
    }
    return netns
  }
}
