// SPDX-License-Identifier: Apache-2.0

public import Inet

/// What becomes of a query.
public enum QueryOutcome: Sendable, Equatable {
  /// An answer was written, so many bytes long.
  case answer(length: Int, type: RecordType, code: ResponseCode)
  /// The name is not ours: other servers are to be asked.
  case forward(type: RecordType)
  /// Nothing is to be sent.
  case silence(DNSError)
}

/// Answers queries about the names of a table.
///
/// Each thread has one of its own: it holds whose turn it is, and random numbers. It allocates
/// nothing while it answers for a name.
///
/// What is asked of the table: names within the domain; others as if the domain followed, as far as
/// they are on the client's networks (`AddressSelection`); and reverse names of addresses that have
/// a name or are within a range of the zone. Single labels are asked of nobody else. Only A
/// records exist, and with a prefix AAAA, so that other types of an existing name get an empty
/// answer. Names that do not exist get NXDOMAIN, but SERVFAIL as long as the table is not
/// complete: clients try again then, and nobody remembers that the name is missing. (To say nothing
/// would cost them a timeout of seconds.)
///
/// For a container `db.dns.podman` is `db`. Those of podman search that domain first, so that a
/// short name is not looked for in the host's domains before.
public struct DNSResponder: Sendable {
  /// Bytes that the memory for an answer has, at least; by TCP large answers need up to 65,535.
  public static let memorySizeMin = 1024

  /// Bytes of a UDP answer, whatever the client takes.
  ///
  /// What is usual fits into one packet on most ways (RFC 9715). Clients hear that we take as much.
  public let udpSizeMax: UInt16
  var random: ShuffleGenerator
  /// The name that is asked about.
  private var name = NameKey()
  private let podmansDomain = DomainName(
    wire: [3] + Array("dns".utf8) + [6] + Array("podman".utf8) + [0])
  /// How often names were asked for, by a part of their hash.
  var turns = [UInt32](repeating: 0, count: 1024)

  /// Starts with a secret number of the caller's.
  public init(seed: UInt64, udpSizeMax: UInt16 = 1232) {
    self.udpSizeMax = udpSizeMax
    random = ShuffleGenerator(state: seed)
  }

  /// Writes the answer for `query` to the beginning of `memory`; `source` is who asks.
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
      question = try ParsedQuery(query, name: &name)
    } catch {
      guard let code = error.answer else { return .silence(error) }
      return ResponseBuilder.reject(query, code, into: &memory)
    }
    let client: DNSClientProfile = table.clients[source]
    let isPodmans: Bool = !client.networks.isEmpty && name.remove(podmansDomain)
    var form: AddressSelection.QueryNameForm = isPodmans ? .dotted : .full
    if question.labelCount == (isPodmans ? 3 : 1) { form = .short }
    if form != .full { name.append(table.zone.domain) }
    let embedded: IPv4Address? = table.zone.embeddedAddress(of: question, query)
    if let embedded { name = NameKey(DomainName(reverse: embedded)) }
    var draft = ResponseBuilder(
      question, sizeMax: min(question.sizeMax(transport, udpSizeMax: Int(udpSizeMax)), memory.count)
    )
    if let code = question.refusal {
      draft.refuse(code)
    } else if let (record, selection) = find(question.type, as: form, in: table, for: client) {
      switch (record.kind, question.type) {
      case (.addresses, .a), (.addresses, .any):
        addAddresses(record, selection, table.zone, to: &draft, &memory)
      case (.addresses, .aaaa) where table.zone.ipv6Prefix != nil:
        guard let rest: AddressSelection = selection.forIPv6(of: record) else {
          draft.addAuthority(query, question, table, &memory)
          break
        }
        addAddresses(record, rest, table.zone, to: &draft, &memory)
      case (.pointer, .ptr), (.pointer, .any): draft.addPointer(record, table.zone, &memory)
      default: draft.addAuthority(query, question, table, &memory)
      }
    } else {
      switch isPodmans || embedded != nil ? .unknown : table.zone.place(of: question, query) {
      case .elsewhere where question.flags.contains(.recursionDesired) && client.isForwarded:
        return .forward(type: question.type)
      case .elsewhere: draft.refuse(.refused)
      case .domain: draft.addAuthority(query, question, table, &memory)
      case .unknown where !table.isComplete: draft.refuse(.serverFailure, detail: .notReady)
      case .unknown:
        draft.code = .nameError
        draft.addAuthority(query, question, table, &memory)
      }
    }
    return draft.finish(query, question, udpSizeMax: udpSizeMax, &memory)
  }

  /// What the name that was read has for a client.
  private mutating func find(
    _ type: RecordType, as asked: AddressSelection.QueryNameForm, in table: NameTable,
    for client: DNSClientProfile
  ) -> (PackedRecord, AddressSelection)? {
    var form: AddressSelection.QueryNameForm = asked
    var record: PackedRecord? = table.find(name)
    // Mail servers and texts of a dotted name are still those of the Internet.
    if record == nil, form == .full, !client.networks.isEmpty,
      type == .a || type == .aaaa || type == .any,
      name.append(table.zone.domain)
    {
      (form, record) = (.bare, table.find(name))
    }
    guard let record, let selection = AddressSelection(of: record, askedAs: form, by: client)
    else { return nil }
    return (record, selection)
  }
}
