// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Nftables

/// A request for all nftables objects of one kind.
struct NftablesQuery {
  /// The type of the replies (`NFT_MSG_NEW…`); the type of the request is one higher.
  enum Kind: UInt16 {
    case table = 0xa00
    case chain = 0xa03
    case rule = 0xa06
    case set = 0xa09
    case elements = 0xa0c
  }

  let kind: Kind
  /// The table to dump; nil for all.
  var table: NFTTable?
  /// The set whose elements, or the chain whose rules, to dump.
  var parent: String?
  /// The dump fails if its replies have more bytes.
  var lengthMax: Int = .max

  var call: String {
    switch kind {
    case .table: "NFT_MSG_GETTABLE"
    case .chain: "NFT_MSG_GETCHAIN"
    case .rule: "NFT_MSG_GETRULE"
    case .set: "NFT_MSG_GETSET"
    case .elements: "NFT_MSG_GETSETELEM"
    }
  }

  /// Identifies an object across dumps, whatever its counters. Nil for the regular chains of a dump
  /// of all tables, which programs like kube-proxy change all the time.
  fileprivate func key(of object: NftablesObject) -> Int? {
    guard table != nil || kind != .chain || object[type: 4] != nil else { return nil }
    var hasher = Hasher()
    hasher.combine(object.table)
    // The name or handle; for elements, the whole list.
    if kind != .table { hasher.combine(object[type: kind == .set ? 2 : 3]?.payload) }
    return hasher.finalize()
  }

  /// Returns nil for an object that was not requested: the kernel filters only some dumps.
  func object(in reply: NetlinkReply) throws(HostNetworkError) -> NftablesObject? {
    guard reply.type == kind.rawValue, let family = reply.payload.first.flatMap(NFTFamily.init)
    else { return nil }
    let attributes = try reply.attributes(after: NetfilterHeader.self, call: call)
    let owner = NFTTable(family, attributes[type: 1]?.text ?? "")
    guard table == nil || table == owner, parent == nil || parent == attributes[type: 2]?.text
    else { return nil }
    return NftablesObject(table: owner, attributes: attributes)
  }
}

struct NftablesObject {
  let table: NFTTable
  let attributes: [NetlinkAttribute]

  subscript(type type: Int) -> NetlinkAttribute? { attributes[type: type] }
}

// For sockets of the family `.netfilter`.
extension NetlinkSocket {
  /// Applies the commands atomically; `substitute` replaces their values.
  mutating func commit(
    _ commands: [NFTCommand], to table: NFTTable,
    substitute: @escaping (NFTValue) -> NFTValue = { $0 }
  ) throws(HostNetworkError) {
    let call: String = "nftables"
    var subject: String = "the table \(table.family.name) \(table.name)"
    let batch: NFTBatch
    do {
      batch = try NFTBatch(commands, in: table, substitute: substitute)
    } catch {
      throw .system(SystemError(call: call, errno: EINVAL, subject: subject, detail: error.reason))
    }
    guard !batch.bytes.isEmpty else { return }
    let reply: NetlinkReply = try exchange(batch: batch.bytes, call: call)
    let index = Int(reply.sequence) - 1
    if commands.indices.contains(index), let object = commands[index].object {
      subject = "\(object) in \(subject)"
    }
    _ = try NetlinkReplyKind(reply, call: call, subject: subject)
  }

  /// A number that increases with each transaction in the socket's namespace.
  mutating func nftablesGeneration() throws(HostNetworkError) -> UInt64 {
    let call: String = "NFT_MSG_GETGEN"
    var number: UInt64?
    try request(
      NetlinkRequestBuilder(type: 0xa10, header: NetfilterHeader()), call: call, subject: "nftables"
    ) { (reply) throws(HostNetworkError) in
      number = try reply.attributes(after: NetfilterHeader.self, call: call)[type: 1]?.bigEndian
    }
    guard let number else { throw .noReply(call: call) }
    return number
  }

  mutating func hasTable(_ table: NFTTable) throws(HostNetworkError) -> Bool {
    try !dump(NftablesQuery(kind: .table, table: table)) { $0.table }.isEmpty
  }

  /// The kernel marks a dump as interrupted after a transaction in any table, so the dump is
  /// accepted if the requested objects stay the same.
  ///
  /// After an error the socket may still be in the dump, and cannot start another.
  mutating func dump<Value>(
    _ query: NftablesQuery, parse: (NftablesObject) -> Value?
  ) throws(HostNetworkError) -> [Value] {
    let header = NetfilterHeader(family: query.table?.family.rawValue ?? 0)
    var message = NetlinkRequestBuilder(type: Int(query.kind.rawValue) + 1, header: header)
    if let table = query.table { message.append(1, name: table.name) }
    if let parent = query.parent { message.append(2, name: parent) }
    var (attempt, length): (UInt32, Int) = (0, 0)
    func entry(in reply: NetlinkReply) throws(HostNetworkError) -> (key: Int?, value: Value?)? {
      if reply.sequence != attempt { (attempt, length) = (reply.sequence, 0) }
      length += reply.payload.count
      try checkRange("the length of a dump", length, 0...query.lengthMax)
      return try query.object(in: reply).map { (query.key(of: $0), parse($0)) }
    }
    return try dump(message, call: query.call, keyed: entry)
  }
}

extension NFTCommand {
  fileprivate var object: String? {
    switch self {
    case .addTable, .deleteTable: nil
    case .addChain(let name, _), .flushChain(let name), .deleteChain(let name): "the chain \(name)"
    case .addRule(_, let chain, _), .deleteRule(_, let chain): "a rule of the chain \(chain)"
    case .flushSet(let name), .deleteSet(let name): "the set \(name)"
    case .addSet(let set), .addElements(let set, _), .deleteElements(let set, _):
      "the set \(set.name)"
    }
  }
}
