// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// Reads and writes the tables of `Schema`.
extension SQLiteConnection {
  func version() throws(SQLiteFailure) -> Int {
    var version = 0
    try rows(of: "PRAGMA user_version") { row in
      if case .integer(let number)? = row.first { version = Int(number) }
    }
    return version
  }

  /// Checks all pages and constraints with `PRAGMA quick_check`.
  func check() throws(SQLiteFailure) {
    try rows(of: "PRAGMA quick_check(1)") { row throws(SQLiteFailure) in
      if case .text(let finding)? = row.first, finding != "ok" { throw .damage(finding) }
    }
  }

  /// Applies one change. Must be called within a transaction.
  func apply(_ change: StoreChange) throws(SQLiteFailure) {
    switch change {
    case .ring(let key, let bytes?):
      try run(
        "INSERT OR REPLACE INTO ring_row (key, checksum, bytes) VALUES (?, ?, ?)", .text(key),
        .integer(Self.checksum(key, bytes)), .blob(bytes))
    case .ring(let key, nil): try run("DELETE FROM ring_row WHERE key = ?", .text(key))
    case .held(let address, let holder):
      try run(
        "INSERT OR REPLACE INTO held_address (address, prefix_length, holder) VALUES (?, ?, ?)",
        .integer(Int64(address.address.bits)), .integer(Int64(address.length)), .text(holder))
    case .released(let address):
      try run("DELETE FROM held_address WHERE address = ?", .integer(Int64(address.bits)))
    case .targets(let targets):
      try run("DELETE FROM target")
      let rows = targets.configured.map { ($0, 1) } + targets.wanted.map { ($0, 0) }
      for (index, row) in rows.enumerated() {
        try run(
          "INSERT INTO target (position, is_configured, target) VALUES (?, ?, ?)",
          .integer(Int64(index + 1)), .integer(Int64(row.1)), .text(row.0))
      }
    case .named(let name):
      try run(
        "INSERT OR REPLACE INTO container_name (hostname, container, address) VALUES (?, ?, ?)",
        .text(name.hostname), .text(name.container), .integer(Int64(name.address.bits)))
    case .unnamed(let name):
      try run(
        "DELETE FROM container_name WHERE hostname = ? AND container = ? AND address = ?",
        .text(name.hostname), .text(name.container), .integer(Int64(name.address.bits)))
    case .rule(let rule):
      let address: Int64 = rule.address.map { Int64($0.bits) } ?? -1
      try run(
        "INSERT OR REPLACE INTO balancing_rule (hostname, address, value, since)"
          + " VALUES (?, ?, ?, ?)",
        .text(rule.hostname), .integer(address),
        .integer(Int64(rule.value)), .integer(rule.since))
    case .record(let key, let json?):
      try run(
        "INSERT OR REPLACE INTO record (kind, name, json) VALUES (?, ?, ?)", .text(key.kind),
        .text(key.name), .text(json))
    case .record(let key, nil):
      try run("DELETE FROM record WHERE kind = ? AND name = ?", .text(key.kind), .text(key.name))
    }
  }

  /// Reads all tables.
  func contents() throws(SQLiteFailure) -> StoredState {
    var state = StoredState()
    try rows(of: "SELECT key, checksum, bytes FROM ring_row") { row throws(SQLiteFailure) in
      guard case .text(let key) = row[0], case .blob(let bytes) = row[2],
        row[1] == .integer(Self.checksum(key, bytes))
      else { throw .damage("checksum mismatch in a row of the address ring") }
      state.ring[key] = bytes
    }
    try rows(of: "SELECT address, prefix_length, holder FROM held_address ORDER BY address") {
      row throws(SQLiteFailure) in
      guard case .text(let holder) = row[2] else { throw .damage("an address without an owner") }
      state.held.append(StoredAllocation(try Self.prefix(row[0], row[1]), holder: holder))
    }
    var targets: [Int64: [String]] = [:]
    try rows(of: "SELECT is_configured, target FROM target ORDER BY position") {
      row throws(SQLiteFailure) in
      guard case .integer(let list) = row[0], case .text(let target) = row[1] else {
        throw .damage("a target without an address")
      }
      targets[list, default: []].append(target)
    }
    state.targets = StoredPeerTargets(configured: targets[1] ?? [], wanted: targets[0] ?? [])
    try readNames(into: &state)
    try rows(of: "SELECT kind, name, json FROM record") { row throws(SQLiteFailure) in
      guard case .text(let kind) = row[0], case .text(let name) = row[1],
        case .text(let json) = row[2]
      else { throw .damage("an invalid record") }
      state.records[RecordKey(kind: kind, name: name)] = json
    }
    return state
  }

  private func readNames(into state: inout StoredState) throws(SQLiteFailure) {
    try rows(
      of: "SELECT hostname, container, address FROM container_name ORDER BY hostname, container,"
        + " address"
    ) { row throws(SQLiteFailure) in
      guard case .text(let hostname) = row[0], case .text(let container) = row[1],
        case .integer(let number) = row[2], let bits = UInt32(exactly: number)
      else { throw .damage("an invalid container name") }
      state.names.append(
        StoredDNSRecord(hostname: hostname, container: container, address: IPv4Address(bits: bits)))
    }
    try rows(
      of: "SELECT hostname, address, value, since FROM balancing_rule ORDER BY hostname, address"
    ) { row throws(SQLiteFailure) in
      guard case .text(let hostname) = row[0], case .integer(let number) = row[1],
        case .integer(let value) = row[2], case .integer(let since) = row[3],
        let value = UInt16(exactly: value), number == -1 || UInt32(exactly: number) != nil
      else { throw .damage("an invalid DNS balancing rule") }
      state.rules.append(
        StoredDNSBalancingRule(
          hostname: hostname, address: UInt32(exactly: number).map { IPv4Address(bits: $0) },
          value: value, since: since))
    }
  }

  private static func prefix(
    _ address: SQLiteValue, _ length: SQLiteValue
  ) throws(SQLiteFailure) -> IPv4Prefix {
    guard case .integer(let address) = address, case .integer(let length) = length,
      let bits = UInt32(exactly: address), let length = Int(exactly: length),
      let prefix = IPv4Prefix(IPv4Address(bits: bits), length: length)
    else { throw .damage("an invalid address") }
    return prefix
  }

  /// An FNV-1a checksum of a ring row. SQLite would not detect a lost sector in a long row's
  /// overflow pages.
  private static func checksum(_ key: String, _ bytes: [UInt8]) -> Int64 {
    var sum: UInt64 = 0xCBF2_9CE4_8422_2325
    func add(_ byte: UInt8) { sum = (sum ^ UInt64(byte)) &* 0x100_0000_01B3 }
    for byte in key.utf8 { add(byte) }
    add(0)
    for byte in bytes { add(byte) }
    return Int64(bitPattern: sum)
  }
}
