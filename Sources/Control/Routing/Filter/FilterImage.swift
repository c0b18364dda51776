// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

/// Makes the words of `FilterTables`; compiles only what it has not compiled the time before.
struct FilterImage {
  /// By the name of each rule that refuses; those without one share the last number.
  private(set) var numbers: [String: UInt16] = [:]
  /// By `FilterTables.key`.
  private(set) var targets: [UInt64: Int] = [:]

  private var classifiers: [[FilterRule]: [UInt64]] = [:]
  private var frontends: [Frontend: [UInt64]] = [:]
  /// Numbers go round, so that what workers still count is not put down to another rule.
  private var lastNumber: UInt16 = 0

  /// For rules for which no other number is left.
  static let sharedNumber: UInt16 = UInt16(ConnectionTable.ruleCount - 1)

  mutating func words(
    of filters: [PortIndex: PortFilter], at stations: [PortIndex: MACAddress], _ wanted: [Frontend],
    version: UInt64
  ) -> [UInt64] {
    let portCount = filters.keys.map { Int($0.number) + 1 }.max() ?? 0
    var words = [UInt64](repeating: 0, count: FilterTables.Head.ports.rawValue + portCount * 2)
    words[FilterTables.Head.version.rawValue] = version
    words[FilterTables.Head.portCount.rawValue] = UInt64(portCount)
    for port in filters.keys {
      words[FilterTables.Head.ports.rawValue + Int(port.number) * 2 + 1] = stations[port]?.bits ?? 0
    }
    append(filters, to: &words)
    append(wanted, firstTurn: version, to: &words)
    if !targets.isEmpty { appendTargets(to: &words) }
    return words
  }

  private mutating func append(_ filters: [PortIndex: PortFilter], to words: inout [UInt64]) {
    let lists = Set(filters.values.flatMap { [$0.ingress, $0.egress] }).subtracting([[]])
    number(Set(lists.flatMap(Self.bounded).filter { !$0.admits }.map(\.name)))
    let (known, numbers) = (classifiers, numbers)
    var places: [[FilterRule]: Int] = [:]
    classifiers = [:]
    for list in lists {
      let compiled =
        known[list]
        ?? Classifier(Self.bounded(list)) {
          $0.admits ? 0 : UInt64(numbers[$0.name] ?? Self.sharedNumber)
        }.words
      (classifiers[list], places[list]) = (compiled, words.count)
      words += compiled
    }
    for (port, filter) in filters {
      words[FilterTables.Head.ports.rawValue + Int(port.number) * 2] = pair(
        places[filter.ingress] ?? 0, places[filter.egress] ?? 0)
    }
  }

  private static func bounded(_ list: [FilterRule]) -> [FilterRule] {
    guard list.count > FilterRule.countMax else { return list }
    return Array(list.prefix(FilterRule.countMax))
      + [FilterRule("more than \(FilterRule.countMax) rules", admits: false)]
  }

  private mutating func number(_ names: Set<String>) {
    numbers = numbers.filter { names.contains($0.key) }
    var used = Set(numbers.values)
    for name in names.sorted() where numbers[name] == nil && used.count < Self.sharedNumber - 1 {
      repeat {
        lastNumber = lastNumber % (Self.sharedNumber - 1) + 1
      } while used.contains(lastNumber)
      used.insert(lastNumber)
      numbers[name] = lastNumber
    }
  }

  /// Not always the same replica has the first turn, as changes may be as many as connections.
  private mutating func append(_ wanted: [Frontend], firstTurn: UInt64, to words: inout [UInt64]) {
    let known = frontends
    (frontends, targets) = ([:], [:])
    for one in wanted {
      for replica in one.replicas {
        targets[FilterTables.key(of: replica.address, transport: one.transport)] = 1
      }
      guard one.answersARP else { continue }
      targets[FilterTables.key(of: SocketAddress(one.address.address, port: 0), transport: 0)] = 1
    }
    for one in wanted {
      let (compiled, start) = (known[one] ?? one.words, words.count)
      frontends[one] = compiled
      targets[FilterTables.key(of: one.address, transport: one.transport)] = start
      words += compiled
      words[start + 2] = firstTurn
    }
  }

  private func appendTargets(to words: inout [UInt64]) {
    let (start, mask) = (words.count, Int.max >> (targets.count.leadingZeroBitCount - 2))
    words[FilterTables.Head.targets.rawValue] = UInt64(start)
    words[FilterTables.Head.targetMask.rawValue] = UInt64(mask)
    words += repeatElement(0, count: (mask + 1) * 2)
    for (key, place) in targets {
      var slot = FilterTables.home(of: key) & mask
      while words[start + slot * 2] != 0 { slot = (slot + 1) & mask }
      (words[start + slot * 2], words[start + slot * 2 + 1]) = (key, UInt64(place))
    }
  }
}
