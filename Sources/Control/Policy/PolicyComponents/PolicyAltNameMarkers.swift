// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import HostNetwork

/// Per-container policy state kept in the kernel, so that it survives the loss of the store.
///
/// Each marker is an altname of the host-side veth. Unlike a new alias format, altnames do not stop
/// an older weftd from serving the container. Altnames are unique per host, so each includes the
/// ifindex:
///
///     weft-restricted-ingress-17     policies restrict this direction
///     weft-by-label-ingress-17       only the container's own label does
///     weft-unsaved-17                a policy change has not been stored
///     weft-labels-17-1/1-app=db      labels, in chunks; `@namespace/name` is the pod
///     weft-labels-17                 labels exist but are not encoded here
struct PolicyAltNameMarkers {
  /// Label bytes per altname. The kernel limits an altname to 127 bytes (ALTIFNAMSIZ).
  private static let pieceLength: Int = 96
  /// Limits the label altnames, because every netlink message about the link includes them all.
  private static let pieceCountMax: Int = 8

  let interface: InterfaceIndex
  /// The altnames of the host-side veth.
  private(set) var names: Set<String>

  init(_ interface: InterfaceIndex, names: [String]) {
    self.interface = interface
    self.names = Set(names)
  }

  func name(of direction: FilterDirection) -> String {
    "weft-restricted-\(direction.rawValue)-\(interface.rawValue)"
  }

  func labelOnlyName(of direction: FilterDirection) -> String {
    "weft-by-label-\(direction.rawValue)-\(interface.rawValue)"
  }

  /// The marker for a policy change that has not been stored.
  var unsavedName: String { "weft-unsaved-\(interface.rawValue)" }

  private var labelStem: String { "weft-labels-\(interface.rawValue)" }

  /// The directions marked as restricted, in storage order.
  var directions: [FilterDirection] {
    FilterDirection.allCases.filter { names.contains(name(of: $0)) }
  }

  var labelNames: Set<String> { names.filter { $0 == labelStem || $0.hasPrefix(labelStem + "-") } }

  /// Encodes an identity as altnames. Unless `isSpelled`, only the existence of labels is recorded.
  func names(of containerIdentity: ContainerIdentity, isSpelled: Bool) -> Set<String> {
    let words: [String] =
      (containerIdentity.pod.map { ["@\($0)"] } ?? [])
      + (containerIdentity.labels ?? [:]).map { "\($0)=\($1)" }.sorted()
    let text: [UInt8] = Array(words.joined(separator: ",").utf8)
    let count: Int = max(1, (text.count + Self.pieceLength - 1) / Self.pieceLength)
    guard isSpelled || text.isEmpty, count <= Self.pieceCountMax,
      words.allSatisfy({ $0.utf8.allSatisfy { 0x21...0x7E ~= $0 && $0 != UInt8(ascii: ",") } })
    else { return [labelStem] }
    return Set(
      (0..<count).map {
        let piece = text.dropFirst($0 * Self.pieceLength).prefix(Self.pieceLength)
        return "\(labelStem)-\($0 + 1)/\(count)-\(String(decoding: piece, as: UTF8.self))"
      })
  }

  /// The identity decoded from the altnames, or nil if there are no label markers.
  ///
  /// New altnames are added before old ones are removed, so an interrupted update leaves the wrong
  /// number of chunks and decodes as unknown labels.
  var containerIdentity: ContainerIdentity? {
    let all: Set<String> = labelNames
    guard !all.isEmpty else { return nil }
    var text: String = ""
    for number in 1...all.count {
      let start: String = "\(labelStem)-\(number)/\(all.count)-"
      guard let name = all.first(where: { $0.hasPrefix(start) }) else { return ContainerIdentity() }
      text += name.dropFirst(start.count)
    }
    var words: [Substring] = text.split(separator: ",")
    let pod: Substring? = words.first?.first == "@" ? words.removeFirst().dropFirst() : nil
    return ContainerIdentity(labels: try? Labels.read(words), pod: pod.map(String.init))
  }

  /// Updates the interface's altnames, adding before removing.
  mutating func change(
    adding: Set<String>, removing: Set<String>, on host: any HostNetworking
  ) throws(HostNetworkError) {
    for name in adding.subtracting(names).sorted() {
      try host.setAltName(name, isGiven: true, of: interface)
      names.insert(name)
    }
    for name in removing.intersection(names).subtracting(adding).sorted() {
      try host.setAltName(name, isGiven: false, of: interface)
      names.remove(name)
    }
  }
}
