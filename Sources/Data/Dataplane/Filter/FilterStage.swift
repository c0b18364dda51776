// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Tables
internal import Wire

/// The connection key of a TCP or UDP frame, saved while its table entry is prefetched.
private struct PrefetchedConntrackKey: BitwiseCopyable {
  var key = ConnectionKey(addresses: 0, ports: 0)
  var hash: UInt64 = 0
  /// The `ConntrackEntry.Mark` state bits to set, or 0 if the frame needs the slow path.
  var marks: UInt64 = 0
}

/// Enforces policies and translates services (docs/internals/filter.md).
///
/// Frames of known, untranslated connections take a fast path here. `Conntrack` handles the rest.
struct FilterStage: ~Copyable {
  private var filterRows = [64 of PrefetchedConntrackKey](repeating: PrefetchedConntrackKey())

  /// Filters a batch sent by a container. Runs before the lookup stage.
  @inline(never)
  mutating func filterEgress(
    _ batch: inout Batch, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    let (tables, port) = (snapshot.filter, Location(bits: batch.origins[0]).port)
    guard tables.hasFrontends || tables.isFiltered(port) else { return }
    let (connections, stamp) = (tables.connections, tables.stamp(of: port))
    readRows(.egress, connections, &batch, &io)
    for row in batch.rows where batch.verdicts[row].isByAddress {
      if isAdmitted(row, .egress, stamp: stamp, connections) { continue }
      passEgress(row, at: port, &batch, &io, snapshot: snapshot)
    }
  }

  /// Filters unicast frames for local ports. Runs after the lookup stage.
  @inline(never)
  mutating func filterIngress(
    _ batch: inout Batch, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    let tables = snapshot.filter
    // Consecutive frames usually go to the same port.
    var (last, stamp, isWatched, isRead): (Verdict, UInt64, Bool, Bool) = (.flood, 0, false, false)
    for row in batch.rows where batch.verdicts[row].isForPort {
      let port = Location(bits: batch.verdicts[row].bits).port
      if batch.verdicts[row] != last {
        (last, stamp) = (batch.verdicts[row], tables.stamp(of: port))
        // Frames returning to their ingress port were already handled by the egress filter.
        isWatched =
          last.bits != batch.origins[row] && (tables.hasFrontends || tables.isFiltered(port))
        if isWatched, !isRead { readRows(.ingress, tables.connections, &batch, &io) }
        isRead = isRead || isWatched
      }
      if !isWatched || isAdmitted(row, .ingress, stamp: stamp, tables.connections) { continue }
      let conntrack = Conntrack(
        tables: tables.forWorker(io.worker), port: port, direction: .ingress)
      if let verdict = conntrack.pass(batch.frames[row], &io.memory) {
        batch.verdicts[row] = verdict
      }
    }
  }

  /// Filters one port's copy of a flooded frame. Returns false if it was dropped.
  @inline(never)
  static func filterFlooded(
    _ frame: Frame, to port: PortIndex, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) -> Bool {
    let conntrack = Conntrack(
      tables: snapshot.filter.forWorker(io.worker), port: port, direction: .ingress)
    let verdict: Verdict? = conntrack.pass(frame, &io.memory, isFlooded: true)
    if io.watcher.isOn {
      io.watcher.recordDeparture(
        of: frame, to: Location(port), drop: verdict?.reasonAndRule, memory: io.memory)
    }
    guard let reason = verdict?.dropReason else { return true }
    io.drop(frame, reason)
    return false
  }

  /// Applies NAT to an ICMP error generated on behalf of `speaker`, so that it quotes the packet as
  /// `listener` sent it.
  static func translate(
    error: Frame, from speaker: Location, to listener: Location, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    if !speaker.isEndpoint {
      _ = Conntrack(tables: snapshot.filter, port: speaker.port, direction: .egress)
        .translateError(error, &io.memory)
    }
    guard !listener.isEndpoint else { return }
    _ = Conntrack(tables: snapshot.filter, port: listener.port, direction: .ingress)
      .translateError(error, &io.memory)
  }

  /// Extracts the connection keys of the whole batch and prefetches their entries.
  @inline(__always)
  private mutating func readRows(
    _ direction: FlowDirection, _ connections: ConntrackTable, _ batch: inout Batch,
    _ io: inout StageResources
  ) {
    let seed = connections.seed
    for row in batch.rows {
      let frame = batch.frames[row]
      filterRows[row].marks = 0
      guard frame.length >= 48, batch.verdicts[row].isAlive else { continue }
      let head = UInt32(truncatingIfNeeded: io.memory.word(of: frame, at: 12))
      guard head & 0xFF_FFFF == 0x45_0008,
        direction == .egress || head >> 26 != UInt32(FilterTables.returnCodepoint)
      else { continue }
      // The protocol, the MF flag and the fragment offset.
      let kind = io.memory.word(of: frame, at: 20) & 0xFF00_FF3F
      let flags = kind == 6 << 24 ? UInt8(io.memory.word(of: frame, at: 40) >> 56) : 16
      guard kind == 6 << 24 || kind == 17 << 24, flags & 2 == 0 else { continue }
      var addresses = io.memory.word(of: frame, at: 26).byteSwapped
      var ports = UInt32(truncatingIfNeeded: io.memory.word(of: frame, at: 34)).byteSwapped
      if direction == .ingress {
        addresses = addresses << 32 | addresses >> 32
        ports = ports << 16 | ports >> 16
      }
      let key = ConnectionKey(addresses: addresses, ports: UInt64(ports) << 32 | kind)
      let hash = key.hash(seed: seed)
      connections.prefetch(hash)
      filterRows[row] = PrefetchedConntrackKey(
        key: key, hash: hash, marks: ConntrackEntry.Mark.of(tcpFlags: flags, direction))
    }
  }

  @inline(__always)
  private mutating func isAdmitted(
    _ row: Int, _ direction: FlowDirection, stamp: UInt64, _ connections: ConntrackTable
  ) -> Bool {
    let read = filterRows[row]
    guard read.marks != 0,
      let (slot, flags) = connections.locate(read.key, hash: read.hash, direction),
      flags & (ConntrackEntry.Flag.translated | ConntrackEntry.Flag.stamp) == stamp
    else { return false }
    connections.mark(slot, read.marks)
    return true
  }

  @inline(never)
  private mutating func passEgress(
    _ row: Int, at port: PortIndex, _ batch: inout Batch, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    let frame = batch.frames[row]
    let conntrack = Conntrack(
      tables: snapshot.filter.forWorker(io.worker), port: port, direction: .egress)
    if let verdict = conntrack.pass(frame, &io.memory) {
      batch.verdicts[row] = verdict
      if verdict == .drop(.noReplica) { sendRefusal(frame, at: port, &io) }
      return
    }
    let receiver = SnapshotTableKey.station(io.memory.bytes(of: frame).loadMACAddress(at: 0))
    // Service translation may have changed the destination MAC.
    if receiver != batch.destinationKeys[row] { batch.isOneConversation = false }
    batch.destinationKeys[row] = receiver
    batch.destinationHomes[row] = snapshot.stations.home(of: receiver)
  }

  /// Sends ICMP port unreachable so that the client fails fast, or a reset for an established TCP
  /// connection, which ignores ICMP errors. One reply per frame cannot amplify the packet rate.
  private mutating func sendRefusal(
    _ frame: Frame, at port: PortIndex, _ io: inout StageResources
  ) {
    var beginning = [128 of UInt8](repeating: 0)
    var bytes = beginning.mutableSpan
    let length = io.memory.read(frame, from: 0, into: &bytes)
    guard var answer = io.memory.allocateFrame(length: 128) else { return }
    var target = io.memory.mutableBytes(at: answer.address, length: 128)
    let refused: Span<UInt8> = beginning.span.extracting(first: length)
    let written: Int?
    if let reset = BareTCPSegment(resetting: refused) {
      written = reset.write(into: &target)
    } else {
      written = writePortUnreachable(to: refused, frameLength: Int(frame.length), into: &target)
    }
    guard let written else { return io.memory.give(answer) }
    answer.length = UInt32(truncatingIfNeeded: written)
    io.counters.add(1, .generated)
    if io.watcher.isOn {
      io.watcher.recordDeparture(of: answer, to: Location(port), memory: io.memory)
    }
    io.send(answer, to: port)
  }
}
