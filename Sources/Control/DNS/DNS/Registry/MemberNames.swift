// SPDX-License-Identifier: Apache-2.0

/// The names by which the replicas of a service find each other (docs/how-to/databases.md).
public enum MemberNames {
  /// `tasks.NAME` lists all replicas, as in Docker Swarm.
  public static let listPrefix: String = "tasks."
  private static let separator: String = "-on-"
  /// The characters of an overlong name that precede the separator and the hash.
  private static let keptLength: Int = 51

  /// Returns `NAME` for a lower-case `tasks.NAME`. With further dots, it may be an Internet name.
  public static func service(in name: String) -> String? {
    let rest: Substring = name.dropFirst(listPrefix.count)
    return name.hasPrefix(listPrefix) && !rest.isEmpty && !rest.contains(".") ? String(rest) : nil
  }

  /// Returns a hostname (RFC 1123) like `shop-db-1-on-host-a`.
  public static func name(of container: String, on host: String) -> String {
    let bytes: [UInt8] = (container + separator + host).lowercased().utf8.map {
      48...57 ~= $0 || 97...122 ~= $0 ? $0 : UInt8(ascii: "-")
    }
    guard bytes.count > DomainName.labelLengthMax else {
      return String(decoding: bytes, as: UTF8.self)
    }
    // FNV-1a. Databases store these names, so the result must never change.
    let hash: UInt32 = bytes.reduce(0x811C_9DC5) { ($0 ^ UInt32($1)) &* 0x0100_0193 }
    return String(decoding: bytes.prefix(keptLength), as: UTF8.self) + separator
      + String(hash, radix: 16)
  }

  /// Returns those of a container's names that `name(of:on:)` has made of another.
  static func derived(among names: [String]) -> [String] {
    names.filter { name in
      name.firstRange(of: separator) != nil && names.contains { isDerived(name, from: $0) }
    }
  }

  /// Moves the member name behind a container's other names, of which reports show the first.
  public static func puttingLast(in names: [String]) -> [String] {
    let derived: [String] = derived(among: names)
    return names.filter { !derived.contains($0) } + derived
  }

  private static func isDerived(_ name: String, from other: String) -> Bool {
    let stem: Substring = self.name(of: String(other.prefix { $0 != "." }), on: "").prefix(
      keptLength)
    return name != other && name.hasPrefix(stem)
  }
}
