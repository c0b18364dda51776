// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A pending request to allocate or claim an address.
struct AddressRequest: Sendable {
  enum RequestedAddress: Hashable {
    case any(of: IPv4Prefix)
    case one(IPv4Prefix)
  }

  /// The request ID, chosen by the caller.
  let number: UInt64
  /// The ID of the container or other owner.
  let holder: Owner
  let wanted: RequestedAddress
  /// When the request was submitted, in the allocator's monotonic time.
  let since: Duration
  /// The address to return if it is free, because the same container had it before.
  var preferred: IPv4Address?
  var reason = AllocationWaitReason.ring(known: 0, quorum: 0)
  /// How many times the owner of the claimed address was unreachable.
  var failures = 0
}

/// The reason an address request cannot be served yet.
public enum AllocationWaitReason: Hashable, Sendable, Codable {
  /// There is no consensus on the ring yet. `quorum` is 0 on an observer.
  case ring(known: Int, quorum: Int)
  /// This host has restarted and is waiting for a peer to confirm its ranges.
  case listening
  /// This host has been in a minority partition long enough for its ranges to be reclaimed.
  case majority
  /// A request for space is outstanding at this peer.
  case peer(PeerName)
  /// Reclaimed ranges await confirmation by other peers.
  case takeover(from: PeerName, awaiting: [PeerName])
  /// This peer claims the same addresses.
  case dispute(PeerName)
  /// All free addresses belong to these unreachable peers.
  case unreachable([PeerName])
  /// All other addresses are lent to these unreachable ephemeral hosts.
  case lent([PeerName])
  /// The free addresses were taken back from hosts that may be returning.
  case borrowers
  /// All addresses are in use.
  case space
  /// This peer belongs to a larger group with an incompatible ring.
  case stranger(PeerName)

  /// Whether no reachable host has an address to give.
  public var isLackOfSpace: Bool {
    switch self {
    case .unreachable, .lent, .space: true
    default: false
    }
  }
}

/// Pending address requests in arrival order.
struct AddressRequestQueue: Sendable {
  private var requests: [UInt64: AddressRequest] = [:]
  private var order: [UInt64] = []

  var isEmpty: Bool { requests.isEmpty }
  var count: Int { requests.count }
  var all: [AddressRequest] { order.compactMap { requests[$0] } }

  /// The request IDs in arrival order, possibly including removed ones.
  var numbers: [UInt64] { order }

  subscript(number: UInt64) -> AddressRequest? {
    get { requests[number] }
    set { requests[number] = newValue }
  }

  mutating func append(_ request: AddressRequest) {
    if requests.updateValue(request, forKey: request.number) == nil {
      order.append(request.number)
    }
  }

  mutating func remove(_ number: UInt64) {
    guard requests.removeValue(forKey: number) != nil else { return }
    guard order.count > 2 * requests.count + 16 else { return }
    order.removeAll { requests[$0] == nil }
  }
}

extension AddressAllocator {
  // MARK: Requests

  /// Allocates an address of `subnet` (nil for the default), or reuses the holder's existing
  /// address there. The result is delivered as an `answer` effect.
  ///
  /// After `preferred` comes the lowest unused address, then the least recently used one, then
  /// space from a peer. A reserved address is allocated only if no reachable host has another.
  public mutating func allocate(
    _ subnet: IPv4Prefix?, for holder: Owner, preferring preferred: IPv4Address? = nil,
    request: UInt64, at now: Duration
  ) {
    advance(to: now)
    let subnet = subnet ?? settings.defaultSubnet
    if let problem = SubnetValidator.problem(of: subnet) {
      return answer(request, .failure(.subnet(subnet, problem: problem)))
    }
    guard !AddressRange(hostsOf: subnet).intersection(allocationRange).isEmpty else {
      let problem = "it is outside of the range \(settings.range)"
      return answer(request, .failure(.subnet(subnet, problem: problem)))
    }
    submit(
      AddressRequest(
        number: request, holder: holder, wanted: .any(of: subnet), since: now, preferred: preferred)
    )
  }

  /// Claims a specific address, which the holder may already be using. Addresses outside the
  /// allocation range are only recorded.
  public mutating func claim(
    _ address: IPv4Prefix, for holder: Owner, request: UInt64, at now: Duration
  ) {
    advance(to: now)
    submit(AddressRequest(number: request, holder: holder, wanted: .one(address), since: now))
  }

  /// Cancels a pending request. If it was already answered, the caller must release the address.
  public mutating func cancel(request: UInt64) {
    requests.remove(request)
    plan()
  }

  /// Releases an address. Returns false if it is not allocated to `holder`.
  @discardableResult
  public mutating func release(
    _ address: IPv4Address, of holder: Owner, at now: Duration
  ) -> Bool {
    advance(to: now)
    guard allocations[address.bits]?.holder == holder else { return false }
    drop(address.bits)
    if !requests.isEmpty { settle() }
    return true
  }

  /// Postpones the reuse of an address. Nil makes the address count as unused.
  public mutating func setRank(_ rank: ReuseRank?, of address: IPv4Address) {
    used.set(rank, of: address.bits)
  }

  /// All local allocations, sorted by address.
  public var held: [AllocatedAddress] { allocations.all }

  public func isFree(_ address: IPv4Address) -> Bool {
    free.contains(address.bits) && !withheld.contains(address.bits)
  }

  /// Returns the addresses allocated to a holder, sorted.
  public func addresses(of holder: Owner) -> [IPv4Prefix] { allocations.addresses(of: holder) }

  // MARK: Answering

  mutating func answer(_ request: UInt64, _ result: Result<IPv4Prefix, AddressError>) {
    outbox.answers.append(.answer(request, result))
  }

  private mutating func submit(_ request: AddressRequest) {
    var request = request
    switch attempt(&request) {
    case .done(let result): answer(request.number, result)
    case .wait(let reason):
      request.reason = reason
      requests.append(request)
    }
    if !requests.isEmpty { plan() }
  }

  /// Retries all pending requests, skipping subnets for which one has just failed.
  mutating func serve() {
    guard !requests.isEmpty else { return }
    var fruitless: [AddressRequest.RequestedAddress: AllocationWaitReason] = [:]
    for number in requests.numbers {
      guard var request = requests[number] else { continue }
      if let reason = fruitless[request.wanted], request.preferred == nil {
        requests[number]?.reason = reason
        continue
      }
      switch attempt(&request) {
      case .done(let result):
        requests.remove(number)
        answer(number, result)
      case .wait(let reason):
        request.reason = reason
        requests[number] = request
        if case .any = request.wanted { fruitless[request.wanted] = reason }
      }
    }
  }
}
