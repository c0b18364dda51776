// SPDX-License-Identifier: Apache-2.0

import DNS
import Inet
import TestSupport
import Testing

/// Compares `NameTable` with a dictionary model.
@Suite struct NameTableTests {
  private typealias Model = [String: Set<IPv4Address>]

  private static func expect(
    _ table: NameTable, _ model: Model, _ names: [String], _ generator: SeededGenerator
  ) {
    for text in names {
      let addresses = table.addresses(of: name(text)).map { Set($0) }
      guard addresses != model[text] else { continue }
      Issue.record("\(text): \(String(describing: addresses)), \(generator)")
      return
    }
    #expect(table.count == model.count, "\(generator)")
  }

  /// Random additions and removals must not affect earlier snapshots of the table.
  @Test(arguments: testSeeds(9))
  func everyTableHasTheNamesOfItsTime(seed: UInt64) throws {
    var generator = SeededGenerator(seed: seed)
    var registry = NameRegistry(name: here, random: generator)
    let names = (0..<300).map { index in
      "\(index)" + String(repeating: "x", count: index % 60) + ".weave.local."
    }
    var model: Model = [:]
    var taken: [(table: NameTable, model: Model)] = []
    for step in 0..<3000 {
      let name = names[generator.number(below: names.count)]
      let address = IPv4Address(bits: 0x0A20_0000 + UInt32(generator.number(below: 5)))
      if generator.number(below: 5) < 3 {
        try registry.add(name, address, for: "c")
        model[name, default: []].insert(address)
      } else {
        registry.remove(hostname: name, wallClock: noon)
        model[name] = nil
      }
      if step % 250 == 0 { taken.append((registry.table, model)) }
    }
    taken.append((registry.table, model))
    for (table, model) in taken { Self.expect(table, model, names, generator) }
  }

  @Test func nameExistsAsLongAsThereAreSomeBelowIt() throws {
    var registry = NameRegistry(name: here, random: SeededGenerator(seed: testSeed()))
    try registry.add("a.b.c.weave.local", address("10.32.0.1"), for: "one")
    try registry.add("x.c.weave.local", address("10.32.0.2"), for: "two")
    #expect(registry.table.addresses(of: name("b.c.weave.local")) == [])
    #expect(registry.table.addresses(of: name("c.weave.local")) == [])
    try registry.add("c.weave.local", address("10.32.0.3"), for: "three")
    #expect(registry.table.addresses(of: name("c.weave.local"))?.count == 1)
    registry.remove(container: "one", wallClock: noon)
    #expect(registry.table.addresses(of: name("b.c.weave.local")) == nil)
    registry.remove(container: "three", wallClock: noon)
    #expect(registry.table.addresses(of: name("c.weave.local")) == [])
    registry.remove(container: "two", wallClock: noon)
    #expect(registry.table.addresses(of: name("c.weave.local")) == nil && registry.table.count == 0)
  }
}
