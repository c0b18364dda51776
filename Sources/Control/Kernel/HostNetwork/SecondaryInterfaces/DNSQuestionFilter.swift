// SPDX-License-Identifier: Apache-2.0

internal import Nftables

/// The chains of `DNSFallback` that refuse queries for the cluster's names.
///
/// After a failed query for `db`, glibc and Go append each search domain, and would accept
/// `db.corp.example`. A name is therefore refused both alone and before any search domain.
package struct DNSQuestionFilter: Equatable, Sendable {
  /// A name in the wire format (RFC 1035, section 3.1), without the final zero.
  package typealias Labels = [UInt8]

  /// A kind of packet, with the offset of its DNS question from the transport header.
  private struct Layout {
    let packet: NFTRule
    let start: Int

    static let udp = Layout(packet: NFTRule(.match(.transport, .udp)), start: 8 + 12)

    /// Over TCP, two bytes of length precede the DNS header.
    static func tcp(headerWords: Int) -> Layout {
      let packet = NFTRule(
        .match(.transport, .tcp), .match(.tcpDataOffset, .number(UInt32(headerWords))))
      return Layout(packet: packet, start: 4 * headerWords + 2 + 12)
    }
  }

  /// The chain that refuses the names of the cluster and those in its domain.
  static let clusterChain: String = "cluster_names"
  /// The chain that refuses all names without a dot. An upstream server would deny that they exist,
  /// and clients would cache that.
  static let singleLabelChain: String = "single_label"
  private static let refusalChain: String = "refuse_query"
  /// The data segments of Linux have either no TCP options, or timestamps.
  private static let layouts: [Layout] = [.udp, .tcp(headerWords: 5), .tcp(headerWords: 8)]
  private static let labelLengths: ClosedRange<Int> = 1...63
  /// Older kernels read no greater offset. The rest of a longer question counts as matching.
  private static let offsetLimit: Int = 255
  /// The most bytes that one lookup compares.
  private static let partLength: Int = 16

  /// The same for all filters.
  private static let fixedChains: [NFTChain] =
    [
      NFTChain(
        refusalChain, rules: [NFTRule(.match(.transport, .tcp), .resetTCP), NFTRule(.reject)])
    ]
    + chains(singleLabelChain) { start in
      labelLengths.map { length in
        NFTRule(
          text([UInt8(length)], at: start), text([0], at: start + 1 + length), .jump(refusalChain))
      }
    }

  package let names: Set<Labels>
  package let searchDomains: Set<Labels>
  let chains: [NFTChain]

  /// `domain` is Weft's domain, and `names` are relative to it.
  package init(domain: Labels, names: Set<Labels> = [], searchDomains: Set<Labels> = []) {
    self.names = names
    self.searchDomains = searchDomains
    var ends: Set<Int> = []
    func checkSuffix(at offset: Int) -> NFTStatement {
      guard offset <= Self.offsetLimit else { return .jump(Self.refusalChain) }
      ends.insert(offset)
      return .jump("suffixes_\(offset)")
    }
    // musl gives up its search at a failure, so a client that searches Weft's domain needs an
    // upstream server's denial of www.example.com.weave.local.
    let isDomainSearched: Bool = searchDomains.contains(domain)
    let inDomain: [NFTChain] = Self.chains("domain") { start in
      Self.labelLengths.map { length in
        NFTRule(
          isDomainSearched ? Self.text([UInt8(length)], at: start) : nil,
          Self.text(domain, at: start + 1 + length),
          checkSuffix(at: start + 1 + length + domain.count))
      }
    }
    let groups: [(key: Int, value: [Labels])] = Dictionary(grouping: names, by: \.count)
      .sorted { $0.key < $1.key }
    let parts: [[[NFTValue]]] = groups.map { Self.parts(of: $0.value, length: $0.key) }
    let known: [NFTChain] = Self.chains("names") { start in
      zip(groups, parts).map { group, parts in
        Self.lookUp(parts, length: group.key, at: start).then(checkSuffix(at: start + group.key))
      }
    }
    let endings: [Labels] = [[]] + searchDomains.sorted { $0.lexicographicallyPrecedes($1) }
    let suffixes: [NFTChain] = ends.sorted().map { offset in
      let rules: [NFTRule] = endings.map {
        NFTRule(Self.text($0 + [0], at: offset), .jump(Self.refusalChain))
      }
      return NFTChain("suffixes_\(offset)", rules: rules)
    }
    let entry = NFTChain(
      Self.clusterChain, rules: [NFTRule(.jump("domain")), NFTRule(.jump("names"))])
    chains = [Self.fixedChains, suffixes, inDomain, known, [entry]].flatMap(\.self)
  }

  /// Returns a chain for each layout, and the chain `name`, which selects among them.
  private static func chains(_ name: String, rules: (_ start: Int) -> [NFTRule]) -> [NFTChain] {
    let selection: [NFTRule] = layouts.map { $0.packet.then(.jump("\(name)_\($0.start)")) }
    return layouts.map { NFTChain("\(name)_\($0.start)", rules: rules($0.start)) }
      + [NFTChain(name, rules: selection)]
  }

  private static func text(_ bytes: [UInt8], at offset: Int) -> NFTStatement {
    .transportText(Array(bytes.prefix(max(0, offsetLimit + 1 - offset))), offset: offset)
  }

  /// Cuts names of one length into parts, and returns the distinct values of each part.
  private static func parts(of names: [Labels], length: Int) -> [[NFTValue]] {
    stride(from: 0, to: length, by: partLength).map { position in
      Set(names.map { $0[position...].prefix(partLength).map { $0 & 0xDF } })
        .sorted { $0.lexicographicallyPrecedes($1) }.map { .text($0) }
    }
  }

  /// Each part has its own set, so a mixture of two long names of equal length matches too.
  private static func lookUp(_ parts: [[NFTValue]], length: Int, at start: Int) -> NFTRule {
    var rule = NFTRule()
    for (position, values) in zip(stride(from: 0, to: length, by: partLength), parts)
    where start + position <= offsetLimit {
      let field: NFTField = .transportText(
        offset: start + position, length: min(partLength, length - position))
      rule = rule.then(.matchAny(field, values))
    }
    return rule
  }
}
