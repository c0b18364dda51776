// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Routing
internal import Sealing
internal import Tables

/// A forwarding model with two access ports, an underlay port and a remote endpoint. Half of its
/// MAC table entries are senders at one location, and half are receivers at another.
struct Fabric: ~Copyable {
  static let firstPort = PortIndex(0)
  static let secondPort = PortIndex(1)
  static let underlay = PortIndex(2)

  let memory: SnapshotMemory
  var model: ForwardingModel
  /// The number of sender and receiver pairs.
  let pairCount: Int

  static var endpoint: Location { Location(EndpointIndex(0)) }

  /// Traffic to the endpoint is encrypted only if `keys` is given.
  init(
    stations: Int, senders: Location, receivers: Location, sealsWith keys: FrameKeys? = nil
  ) throws {
    let memory = try SnapshotMemory(pageCount: 16_384, entryCountMax: 131_072)
    let pairCount = stations / 2
    var model = try ForwardingModel(memory: memory, seed: 1, options: .init())
    for port in [Fabric.firstPort, Fabric.secondPort] { model.addPort(port, receivesFloods: true) }
    model.addPort(Fabric.underlay, receivesFloods: false)
    let index = model.addEndpoint(
      address: .init(FrameBytes.endpointAddress), network: FrameBytes.network,
      underlayPort: Fabric.underlay)
    guard let index else { throw Refused() }
    model.setEndpoint(index, reached: try Fabric.path(sealsWith: keys))
    for number in 0..<pairCount {
      model.learn(FrameBytes.sender(number), at: senders)
      model.learn(FrameBytes.receiver(number), at: receivers)
    }
    guard model.commit(), model.stationCount == 2 * pairCount else { throw Refused() }
    self.memory = memory
    self.pairCount = pairCount
    self.model = model
  }

  /// Enables isolation on both access ports, with the first sender and receiver in one subnet.
  mutating func isolate() throws {
    let addresses = [0x0A20_0001, 0x0A20_0002].map {
      IPv4Prefix(IPv4Address(bits: $0), clamping: 12)
    }
    var rules = IsolationRules()
    rules.subnets = [addresses[0]]
    rules.ports = [
      Fabric.firstPort: .init(mac: FrameBytes.sender(0), addresses: [addresses[0]]),
      Fabric.secondPort: .init(mac: FrameBytes.receiver(0), addresses: [addresses[1]]),
    ]
    model.setIsolation(rules)
    guard model.commit() else { throw Refused() }
  }

  /// Returns the path to the endpoint. If `keys` is given, adds a new ESP key for the path.
  private static func path(sealsWith keys: FrameKeys?) throws -> TunnelEndpointPath {
    guard let keys else { return FrameBytes.pathToEndpoint }
    guard let base = SessionKey(bytes: [UInt8](repeating: 1, count: 32)) else { throw Refused() }
    let key = FrameKey(
      .aes256gcm, layout: .esp, isEncrypting: true, identifier: 1, from: base,
      nonce: [UInt8](repeating: 2, count: 32), info: [])
    var path = FrameBytes.pathToEndpoint
    path.sealing = keys.add(key)
    guard path.sealing != nil else { throw Refused() }
    return path
  }

  /// The benchmark's setup was rejected.
  struct Refused: Error {}

  /// Maps a batch index to a sender and receiver pair, spreading the batch over the MAC table.
  func pair(of index: Int) -> Int { index * max(1, pairCount / 64) % pairCount }

  /// Returns the frame for a batch index, VXLAN-encapsulated if `isOuter`.
  func frame(_ index: Int, length: Int, isOuter: Bool) -> [UInt8] {
    let pair = pair(of: index)
    let inner = FrameBytes.udp(
      from: FrameBytes.sender(pair), to: FrameBytes.receiver(pair), length: length)
    return isOuter ? FrameBytes.outer(inner) : inner
  }

  func broadcast(_ index: Int, length: Int) -> [UInt8] {
    FrameBytes.udp(from: FrameBytes.sender(pair(of: index)), to: .broadcast, length: length)
  }
}

extension ForwardingModel {
  mutating func learn(_ mac: MACAddress, at location: Location) {
    learn(MACLearnEvent(mac: mac.bits, location: location), nowSeconds: 0)
  }
}
