// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Somebody who wants an address and has not got it yet.
struct AddressRequest: Sendable {
  enum RequestedAddress: Hashable {
    case any(of: IPv4Prefix)
    case one(IPv4Prefix)
  }

  let number: UInt64
  let holder: String
  let wish: RequestedAddress
  let since: Duration
  /// What it waits for.
  var reason = WaitReason.ring(known: 0, quorum: 0)
  /// How often the owner of a claimed address could not be asked.
  var failures = 0
}

/// What a request waits for.
public enum WaitReason: Hashable, Sendable, Codable {
  /// Peers have not agreed on a ring; this many of a quorum are known. An observer knows no quorum.
  case ring(known: Int, quorum: Int)
  /// After a restart we listen what others did with our addresses.
  case listening
  /// Less than half of the peers are there, for so long that they may have taken over our
  /// addresses.
  case majority
  /// This peer was asked for space, or for the address.
  case peer(PeerName)
  /// What was taken over from a peer can be used once these others agree.
  case takeover(from: PeerName, awaiting: [PeerName])
  /// This peer says that the addresses are its own.
  case dispute(PeerName)
  /// All that is free belongs to these peers, which are not there.
  case unreachable([PeerName])
  /// All addresses are in use.
  case space
  /// This peer and its friends divide another range or divided it otherwise, and are more.
  case stranger(PeerName)
}

/// Requests in the order in which they came.
struct RequestQueue: Sendable {
  private var requests: [UInt64: AddressRequest] = [:]
  private var order: [UInt64] = []

  var isEmpty: Bool { requests.isEmpty }
  var count: Int { requests.count }
  var all: [AddressRequest] { order.compactMap { requests[$0] } }

  /// The numbers in order; some may be gone.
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
  // MARK: What callers ask for

  /// Gives somebody the lowest free address of a subnet, nil for the default one; if it has one in
  /// that subnet already, then that.
  ///
  /// The answer is an effect, at once or when space is found.
  public mutating func allocate(
    _ subnet: IPv4Prefix?, for holder: String, request: UInt64, at now: Duration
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
    submit(AddressRequest(number: request, holder: holder, wish: .any(of: subnet), since: now))
  }

  /// Gives somebody a certain address, which it may use already.
  ///
  /// Outside of the range an address is recorded and nothing else.
  public mutating func claim(
    _ address: IPv4Prefix, for holder: String, request: UInt64, at now: Duration
  ) {
    advance(to: now)
    submit(AddressRequest(number: request, holder: holder, wish: .one(address), since: now))
  }

  /// Forgets a request whose caller has gone.
  ///
  /// What was answered before has to be released.
  public mutating func cancel(request: UInt64) {
    requests.remove(request)
    plan()
  }

  /// Takes an address back; false if that holder does not have it.
  @discardableResult
  public mutating func release(
    _ address: IPv4Address, of holder: String, at now: Duration
  ) -> Bool {
    advance(to: now)
    guard allocations[address.bits]?.holder == holder else { return false }
    drop(address.bits)
    if !requests.isEmpty { settle() }
    return true
  }

  /// Takes all addresses of a holder back and gives them.
  @discardableResult
  public mutating func releaseAll(of holder: String, at now: Duration) -> [IPv4Prefix] {
    advance(to: now)
    let addresses = allocations.addresses(of: holder)
    for prefix in addresses { drop(prefix.address.bits) }
    if !requests.isEmpty, !addresses.isEmpty { settle() }
    return addresses
  }

  /// Everything that is held here, in the order of addresses.
  public var held: [AllocatedAddress] { allocations.all }

  /// Whether this peer might give an address out.
  public func isFree(_ address: IPv4Address) -> Bool { free.contains(address.bits) }

  /// What a holder has, in the order of addresses.
  public func addresses(of holder: String) -> [IPv4Prefix] { allocations.addresses(of: holder) }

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

  /// Tries all that wait again.
  ///
  /// What one of them found out about a subnet holds for the others.
  mutating func serve() {
    guard !requests.isEmpty else { return }
    var fruitless: [AddressRequest.RequestedAddress: WaitReason] = [:]
    for number in requests.numbers {
      guard var request = requests[number] else { continue }
      if let reason = fruitless[request.wish] {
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
        if case .any = request.wish { fruitless[request.wish] = reason }
      }
    }
  }
}
