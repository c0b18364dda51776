// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The result of handling a DNS query.
public enum QueryOutcome: Sendable, Equatable {
  /// A response of `length` bytes was written.
  case answer(length: Int, type: RecordType, code: ResponseCode)
  /// The name is outside the zone; forward the query upstream.
  case forward(type: RecordType)
  /// Drop the query without a response.
  case silence(DNSError)
}

/// Answers DNS queries from a `NameTable`. Use one per thread; answering for a name does not
/// allocate.
///
/// It serves names in the zone, unqualified names on the client's networks
/// (`ClientVisibleAddresses`), and PTR queries for named addresses and the zone's ranges.
/// Single-label hostnames are not forwarded. Names have only A records, plus AAAA with an IPv6
/// prefix; other types get NODATA. Unknown names get NXDOMAIN, or SERVFAIL while the table is
/// incomplete, so that clients retry without negative caching or a timeout.
///
/// For containers, `db.dns.podman` means `db`. Podman searches that domain first, so short names
/// resolve before the host's search domains are tried.
public struct DNSResponder: Sendable {
  /// The minimum size of the response buffer in bytes. TCP responses may need up to 65,535.
  public static let memorySizeMin = 1024

  /// The UDP response limit in bytes, sent in EDNS. The default rarely fragments (RFC 9715).
  public let udpSizeMax: UInt16
  var random: ShuffleGenerator
  private var queryName = PackedDomainName()
  /// Whether `queryName` is the rest of a `tasks.NAME`.
  private var isForMembers: Bool = false
  private let podmanDomain = DomainName(
    wire: [3] + Array("dns".utf8) + [6] + Array("podman".utf8) + [0])
  /// Round-robin counters, indexed by part of the name's hash.
  var rotationCounters = [UInt32](repeating: 0, count: 1024)

  public init(seed: UInt64, udpSizeMax: UInt16 = 1232) {
    self.udpSizeMax = udpSizeMax
    random = ShuffleGenerator(state: seed)
  }

  /// Writes the response to `query` into `memory`. `source` is the client's address.
  @_lifetime(memory: copy memory)
  public mutating func answer(
    _ query: Span<UInt8>, over transport: DNSTransport, from table: NameTable,
    for source: IPv4Address = IPv4Address(bits: 0), into memory: inout MutableSpan<UInt8>
  ) -> QueryOutcome {
    guard memory.count >= DNSResponder.memorySizeMin else {
      return .silence(DNSError(.malformed("no room for an answer"), offset: memory.count))
    }
    let question: ParsedQuery
    do throws(DNSError) {
      question = try ParsedQuery(query, name: &queryName)
    } catch {
      guard let code = error.answer else { return .silence(error) }
      return ResponseBuilder.reject(query, code, into: &memory)
    }
    let client: DNSClientProfile = table.clients[source]
    let isPodmans: Bool = !client.networks.isEmpty && queryName.remove(podmanDomain)
    var form: ClientVisibleAddresses.QueryNameForm = isPodmans ? .dotted : .full
    if question.labelCount == (isPodmans ? 3 : 1) { form = .short }
    if form != .full { queryName.append(table.zone.domain) }
    let embedded: IPv4Address? = table.zone.embeddedAddress(of: question, query)
    if let embedded { queryName = PackedDomainName(DomainName(reverse: embedded)) }
    var draft = ResponseBuilder(
      question, sizeMax: min(question.sizeMax(transport, udpSizeMax: Int(udpSizeMax)), memory.count)
    )
    if let code = question.refusal {
      draft.refuse(code)
    } else if let (record, selection) = resolve(question.type, as: form, in: table, for: client) {
      switch (record.kind, question.type) {
      case (.addresses, .a), (.addresses, .any):
        addAddresses(record, selection, table.zone, to: &draft, &memory)
      case (.addresses, .aaaa) where table.zone.ipv6Prefix != nil:
        guard let rest: ClientVisibleAddresses = selection.forIPv6(of: record) else {
          draft.addAuthority(query, question, table, &memory)
          break
        }
        addAddresses(record, rest, table.zone, to: &draft, &memory)
      case (.pointer, .ptr), (.pointer, .any):
        var reader = DNSReader(query, at: 12)
        if !client.searchOrder.isEmpty,
          let address = embedded ?? (try? reader.name())?.reversedAddress,
          let target: [UInt8] = table.name(of: address, for: client)?.wire
        {
          draft.addPointer(length: target.count, table.zone, &memory) { target[$0] }
        } else {
          draft.addPointer(length: record.targetLength, table.zone, &memory) {
            record.targetByte($0)
          }
        }
      default: draft.addAuthority(query, question, table, &memory)
      }
    } else {
      switch isPodmans || embedded != nil ? .unknown : table.zone.place(of: question, query) {
      // With an egress policy, the queries of a container's own server are redirected here, too.
      case .elsewhere
      where question.flags.contains(.recursionDesired) && client.isForwarded
        && (!client.hasOwnServer || table.clients.egress[source]?.allowed != nil):
        return .forward(type: question.type)
      case .elsewhere: draft.refuse(.refused)
      case .domain: draft.addAuthority(query, question, table, &memory)
      case .unknown where !table.isComplete: draft.refuse(.serverFailure, detail: .notReady)
      // Docker may know the name, but is bypassed until the container is identified.
      case .unknown where form == .short && table.clients.egress[source]?.isPending == true:
        draft.refuse(.serverFailure, detail: .notReady)
      case .unknown:
        draft.code = .nameError
        draft.addAuthority(query, question, table, &memory)
      }
    }
    return draft.finish(query, question, udpSizeMax: udpSizeMax, &memory)
  }

  /// Tries the query name itself, and then as a `tasks.NAME`.
  private mutating func resolve(
    _ type: RecordType, as form: ClientVisibleAddresses.QueryNameForm, in table: NameTable,
    for client: DNSClientProfile
  ) -> (PackedRecord, ClientVisibleAddresses)? {
    let length: Int = queryName.byteCount
    if case (let record, var selection)? = find(type, as: form, in: table, for: client) {
      if !table.serviceOfReplica.isEmpty {
        selection.preferSelf(in: record, table.serviceOfReplica)
      }
      return (record, selection)
    }
    queryName.truncate(to: length)
    guard form != .short, queryName.removeListPrefix() else { return nil }
    let hasZone: Bool = queryName.remove(table.zone.domain)
    let isSingle: Bool = queryName.isSingleLabel
    guard hasZone || type == .a || type == .aaaa || type == .any,
      queryName.append(table.zone.domain)
    else { return nil }
    isForMembers = true
    defer { isForMembers = false }
    // An alias like example.com must not hide tasks.example.com.
    let found: (PackedRecord, ClientVisibleAddresses)? =
      isSingle
      ? find(type, as: hasZone ? form : .bare, in: table, for: client)
      : findInNetworks(table, for: client)
    if found != nil, !table.hasAnsweredMembers { table.hasAnsweredMembers = true }
    return found
  }

  private func lookUp(in table: NameTable) -> PackedRecord? {
    isForMembers ? table.findMembers(queryName) : table.find(queryName)
  }

  /// Looks up the query name and selects the addresses visible to the client.
  private mutating func find(
    _ type: RecordType, as asked: ClientVisibleAddresses.QueryNameForm, in table: NameTable,
    for client: DNSClientProfile
  ) -> (PackedRecord, ClientVisibleAddresses)? {
    var form: ClientVisibleAddresses.QueryNameForm = asked
    var record: PackedRecord? = lookUp(in: table)
    // Aliases shadow only address queries; MX, TXT and others still go upstream.
    if record == nil, form == .full, !client.networks.isEmpty,
      type == .a || type == .aaaa || type == .any,
      queryName.append(table.zone.domain)
    {
      (form, record) = (.bare, lookUp(in: table))
    }
    if form != .full, !client.pins.isEmpty, let subnet: IPv4Prefix = pinnedSubnet(for: client) {
      guard let record else { return nil }
      return ClientVisibleAddresses(of: record, in: subnet, for: client).map { (record, $0) }
    }
    if let record, let selection = ClientVisibleAddresses(of: record, askedAs: form, by: client) {
      return (record, selection)
    }
    return form == .full || client.searchOrder.isEmpty ? nil : findInNetworks(table, for: client)
  }

  private func pinnedSubnet(for client: DNSClientProfile) -> IPv4Prefix? {
    for (name, subnet) in client.pins where queryName.isEqual(to: name) { return subnet }
    return nil
  }

  /// Reads the query name as `NAME.NETWORK` or as the alias of a link, like Docker's DNS server.
  private mutating func findInNetworks(
    _ table: NameTable, for client: DNSClientProfile
  ) -> (PackedRecord, ClientVisibleAddresses)? {
    for network in client.searchOrder {
      var record: PackedRecord?
      for (alias, target) in network.links where queryName.isEqual(to: alias) {
        queryName.replace(with: target)
        record = lookUp(in: table)
        queryName.replace(with: alias)
      }
      if record == nil, let domain = network.domain, queryName.remove(domain) {
        queryName.append(table.zone.domain)
        record = lookUp(in: table)
        _ = queryName.remove(table.zone.domain)
        queryName.append(domain)
      }
      if let record,
        let selection = ClientVisibleAddresses(of: record, in: network.subnet, for: client)
      {
        return (record, selection)
      }
    }
    return nil
  }
}
