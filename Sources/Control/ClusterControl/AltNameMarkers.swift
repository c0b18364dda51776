// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import HostNetwork
internal import Reports

/// What the kernel remembers of a container beside its record, for a start without the right store.
///
/// A mark is an alternative name of the host's end of its pair. Unlike a new version of the alias,
/// it does not keep an earlier weftd from serving the container. Names are unique on a host, so
/// each has the interface's number:
///
///     weft-restricted-ingress-17     policies restrict it in that direction
///     weft-unsaved-17                the store lacks a change of the policies
///     weft-labels-17-1/1-app=db      its labels, in pieces; `@namespace/name` is its pod
///     weft-labels-17                 it has labels, which are not here
struct AltNameMarkers {
  /// Bytes of labels in one name, of which the kernel takes 127 (ALTIFNAMSIZ).
  private static let pieceLength: Int = 96
  /// Names with labels at most: each message about the interface has all of them.
  private static let pieceCountMax: Int = 8

  let interface: InterfaceIndex
  /// Those that the interface has.
  private(set) var names: Set<String>

  init(_ interface: InterfaceIndex, names: [String]) {
    self.interface = interface
    self.names = Set(names)
  }

  /// The mark of a direction.
  func name(of direction: FilterDirection) -> String {
    "weft-restricted-\(direction.rawValue)-\(interface.rawValue)"
  }

  /// The mark for policies that the store lacks.
  var unsavedName: String { "weft-unsaved-\(interface.rawValue)" }

  private var labelStem: String { "weft-labels-\(interface.rawValue)" }

  /// The directions that are marked, in the order in which they are stored.
  var directions: [FilterDirection] {
    FilterDirection.allCases.filter { names.contains(name(of: $0)) }
  }

  /// Those of the marks that are about labels.
  var labelNames: Set<String> { names.filter { $0 == labelStem || $0.hasPrefix(labelStem + "-") } }

  /// The marks for a badge; unless it `isSpelled` they only say that there are labels.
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

  /// Who the marks say it is; nil if they say nothing.
  ///
  /// New names are given before old ones go. So a change that was cut short leaves too many
  /// pieces or too few, and labels that are not known.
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

  /// Gives the interface marks, and then takes others away.
  mutating func change(
    adding: Set<String>, removing: Set<String>, on host: any HostNetworking
  ) throws(HostNetworkError) {
    for name in adding.subtracting(names).sorted() {
      try host.setOtherName(name, isGiven: true, of: interface)
      names.insert(name)
    }
    for name in removing.intersection(names).subtracting(adding).sorted() {
      try host.setOtherName(name, isGiven: false, of: interface)
      names.remove(name)
    }
  }
}
