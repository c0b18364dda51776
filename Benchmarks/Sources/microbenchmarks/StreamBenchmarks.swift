// SPDX-License-Identifier: Apache-2.0

internal import Dataplane
internal import Forwarding
internal import Inet
internal import Routing
internal import Sealing
internal import SimulatedPorts
internal import Tables
internal import Telemetry
internal import Wire

/// Benchmarks of a TCP stream over encrypted sleeve, from one packet socket to another. An item is
/// a segment.
enum StreamBenchmarks {
  static var all: [Benchmark] {
    [4, 44].flatMap { (count: Int) in
      [("encrypt", true), ("decrypt", false)].map { (name: String, isSending: Bool) in
        Benchmark("Dataplane.stream.\(name).\(count)-segments", items: count) {
          try EncryptedStream(segmentCount: count, measuresSender: isSending)
        }
      }
    }
  }
}

/// One GSO packet that passes two hosts. Only one host's iteration is measured.
private struct EncryptedStream: Workload {
  private static let segmentSize: UInt16 = 1362
  private static let headerLength: Int = 66

  private let sender: StreamHost
  private let receiver: StreamHost
  private let measuresSender: Bool
  private let message: [UInt8]
  private var delivered: [[UInt8]] = []

  init(segmentCount: Int, measuresSender: Bool) throws {
    (sender, receiver) = (try StreamHost(1, peer: 2), try StreamHost(2, peer: 1))
    self.measuresSender = measuresSender
    let length: Int = Self.headerLength + segmentCount * Int(Self.segmentSize)
    var packet: [UInt8] = FrameBytes.udp(
      from: FrameBytes.sender(1), to: FrameBytes.sender(2), length: length)
    var span = packet.mutableSpan
    IPv4Fields(
      source: IPv4Address(bits: 0x0A20_0001), destination: IPv4Address(bits: 0x0A20_0002),
      protocolNumber: IPProtocol.tcp, payloadLength: length - 34
    ).encode(into: &span, at: 14)
    // A TCP header of 32 bytes, with ACK.
    span.store(UInt16(0x8010), at: 46)
    // The `virtio_net_hdr`: TCP over IPv4 with a partial checksum.
    let fields: [UInt16] = [0x0101, UInt16(Self.headerLength), Self.segmentSize, 34, 16]
    message = fields.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] } + packet
  }

  mutating func prepare() {
    _ = sender.container.inject(message)
    if !measuresSender { sender.runIteration() }
    for datagrams in sender.underlay.takeSent() { _ = receiver.underlay.inject(datagrams) }
    if measuresSender { receiver.runIteration() }
    delivered = receiver.container.takeSent()
  }

  mutating func run() { (measuresSender ? sender : receiver).runIteration() }

  var isAsExpected: Bool {
    let start: Int = SocketPairPort.headerLength + Self.headerLength
    return delivered.map { $0.dropFirst(start) } == [message.dropFirst(start)]
  }
}

/// A worker with one container and an encrypted sleeve link to one peer.
private final class StreamHost {
  private static let sleevePort: UInt16 = 6783

  let container: SocketPairPort
  let underlay: SocketPairPort
  private let channels: WorkerResources
  private let snapshots: SnapshotMemory
  private var worker: Worker

  init(_ own: UInt16, peer: UInt16) throws {
    let (keys, channels) = (FrameKeys(), try WorkerResources(frameCount: 2048))
    let snapshots = try SnapshotMemory(pageCount: 512, entryCountMax: 4096)
    try Self.publish(own, peer: peer, keys, in: snapshots)
    container = try SocketPairPort(port: Fabric.firstPort, kind: .station)
    underlay = try SocketPairPort(port: Fabric.underlay, kind: .underlay)
    var commands = channels.commandEnd()
    for (index, port) in [(Fabric.firstPort, container), (Fabric.underlay, underlay)] {
      channels.ports.fill(index.number, with: port.queue(of: channels))
      _ = commands.append(WorkerCommand(.startQueue, slot: index.number))
    }
    commands.publish()
    (self.channels, self.snapshots) = (channels, snapshots)
    worker = channels.makeWorker(snapshot: snapshots, index: 0, learnEventFD: -1, keys: keys)
    runIteration()
  }

  func runIteration() { _ = worker.runIteration() }

  private static func publish(
    _ own: UInt16, peer: UInt16, _ keys: FrameKeys, in snapshots: SnapshotMemory
  ) throws {
    var model = try ForwardingModel(memory: snapshots, seed: 1, options: .init())
    model.addPort(Fabric.firstPort, receivesFloods: true)
    model.addPort(Fabric.underlay, receivesFloods: false)
    let name = PeerName(bits: UInt64(peer))
    guard let link = model.addLink(to: name, by: .sleeve, underlayPort: Fabric.underlay),
      let endpoint = model.addPeer(named: name, underlayPort: Fabric.underlay)
    else { throw Fabric.Refused() }
    var path: TunnelEndpointPath = FrameBytes.pathToEndpoint
    (path.destinationPort, path.sealing) = (sleevePort, try addKey(to: peer, true, keys))
    path.sleeve = TunnelEndpointPath.Sleeve(
      sourcePort: sleevePort, datagramLengthMax: 1472, fragmentPort: Fabric.underlay,
      mayFragment: false)
    path.sleeve?.finishesChecksums = true
    path.sleeve?.lanes = LanePlan(workerCount: 2, remoteWorkerCount: 2, arePortsOpen: true)
    model.setLink(
      link, shortID: ShortID(peer), path: path,
      receives: LinkReceiveState(isReceiving: true, opening: try addKey(to: own, false, keys)))
    model.setPeer(endpoint, shortID: ShortID(peer), path: path, broadcast: [])
    model.setMesh(
      shortID: ShortID(own), port: sleevePort + 1, sleevePort: sleevePort,
      name: PeerName(bits: UInt64(own)))
    model.learn(FrameBytes.sender(Int(own)), at: Location(Fabric.firstPort))
    model.learn(FrameBytes.sender(Int(peer)), at: Location(peer: endpoint))
    guard model.commit() else { throw Fabric.Refused() }
  }

  private static func addKey(
    to receiver: UInt16, _ isEncrypting: Bool, _ keys: FrameKeys
  ) throws -> UInt16 {
    let bytes = [UInt8](repeating: UInt8(receiver), count: 32)
    guard let base = SessionKey(bytes: bytes),
      let index = keys.add(
        FrameKey(
          .aes256gcm, layout: .sleeve, isEncrypting: isEncrypting, identifier: 1, from: base,
          nonce: bytes, info: []))
    else { throw Fabric.Refused() }
    return index
  }
}
