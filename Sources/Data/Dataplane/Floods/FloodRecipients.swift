// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Tables

/// Iterates over the ports, or over the endpoints, that get a flood.
struct FloodRecipients: BitwiseCopyable {
  private enum Source: BitwiseCopyable { case allPorts, allEndpoints, table }

  private let source: Source
  private var place: Int = 0
  private var end: Int = 0
  /// The indices in the table that follow `end`.
  private var laterPlace: Int = 0
  private var laterEnd: Int = 0
  /// A third list, which is read last, without the members of the second.
  private var further: (key: FloodTable.Key, except: FloodTable.Key)?
  private var excluded: FloodTable.Key?

  init(allPortsOf snapshot: ForwardingSnapshot) {
    source = .allPorts
    end = snapshot.floodPorts.count
  }

  init(allEndpointsOf snapshot: ForwardingSnapshot) {
    source = .allEndpoints
    end = snapshot.floodEndpoints.count
  }

  /// The members of `list`, and those under two keys that the list has no members in common with.
  init(
    _ list: FloodTable.List, _ key: FloodTable.Key? = nil, _ other: FloodTable.Key? = nil,
    in table: FloodTable
  ) {
    source = .table
    let first: Range<Int> = table.places(of: FloodTable.Key(list))
    (place, end) = (first.lowerBound, first.upperBound)
    guard let key else { return }
    let later: Range<Int> = table.places(of: key)
    (laterPlace, laterEnd) = (later.lowerBound, later.upperBound)
    if let other { further = (other, key) }
  }

  @inline(__always)
  mutating func next(_ snapshot: ForwardingSnapshot) -> Location? {
    guard source != .table else { return nextInTable(snapshot.floods) }
    guard place < end else { return nil }
    place &+= 1
    return source == .allPorts
      ? Location(PortIndex(snapshot.floodPorts[place &- 1]))
      : Location(EndpointIndex(snapshot.floodEndpoints[place &- 1]))
  }

  /// Inlined, because a call would keep the iterator in memory for every source.
  @inline(__always)
  private mutating func nextInTable(_ table: FloodTable) -> Location? {
    while true {
      if place < end {
        let recipient: Location = table.recipient(at: place)
        place &+= 1
        if let excluded, table.has(recipient, under: excluded) { continue }
        return recipient
      } else if laterPlace < laterEnd {
        (place, end, laterEnd) = (laterPlace, laterEnd, 0)
      } else if let last = further {
        let places: Range<Int> = table.places(of: last.key)
        (place, end, excluded, further) = (places.lowerBound, places.upperBound, last.except, nil)
      } else {
        return nil
      }
    }
  }
}
