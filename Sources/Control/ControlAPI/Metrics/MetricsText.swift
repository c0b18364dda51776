// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import Flows
import FoundationEssentials
import Mesh
import Policy
import Reports

/// What `GET /metrics` answers: the reports' numbers for Prometheus.
///
/// Names that begin with `weave_` mean what they mean with Weave Net; all others are Weft's own.
struct MetricsText {
  private var output = PrometheusText()

  /// The text of these reports; `connections` is empty without a mesh.
  static func text(
    _ status: StatusReport, _ connections: [ConnectionReport], gossip: MeshReport.Counts? = nil,
    services: [KubernetesServiceReport] = [], flows: FlowCounts? = nil
  ) -> String {
    var metrics = MetricsText()
    metrics.write(status)
    metrics.write(status.frames, status.drops, of: status.workers)
    metrics.write(status.workers)
    metrics.write(status.ports)
    metrics.write(status.endpoints)
    metrics.write(status.macs)
    metrics.writeRings(of: status)
    if let tables = status.tables { metrics.write(tables) }
    if let filter = status.filter { metrics.write(filter) }
    if let cluster = status.cluster { metrics.write(cluster) }
    if let kubernetes = status.cluster?.kubernetes { metrics.write(kubernetes, services) }
    if let gossip { metrics.write(gossip) }
    if let mesh = status.mesh { metrics.write(mesh, connections) }
    metrics.writeSecurity(of: connections)
    if let allocation = status.allocation { metrics.write(allocation) }
    if let names = status.names { metrics.write(names) }
    if let flows { metrics.write(flows) }
    metrics.counter(
      "weft_frames_carried_total", "Frames that the kernel carried on the fast path.",
      status.fastPath.map { [Sample($0.carried)] } ?? [])
    metrics.counter(
      "weft_detour_drops_total", "Containers' frames without room on their way to the workers.",
      status.fastPath.map { [Sample($0.lost)] } ?? [])
    return metrics.output.text
  }

  typealias Sample = PrometheusText.Sample

  mutating func counter(_ name: String, _ help: String, _ samples: [Sample]) {
    output.write(name, .counter, help, samples)
  }

  mutating func histogram(_ name: String, _ help: String, _ steps: [QueryReport.Step], sum: Double)
  {
    output.write(
      name, help, buckets: steps.map { ($0.seconds ?? .infinity, $0.count) }, sum: sum)
  }

  mutating func gauge(_ name: String, _ help: String, _ samples: [Sample]) {
    output.write(name, .gauge, help, samples)
  }

  private mutating func write(_ status: StatusReport) {
    gauge("weft_info", "This weftd.", [Sample(1 as UInt64, [("version", status.version)])])
    gauge("weft_uptime_seconds", "Time since weftd started.", [Sample(status.uptimeSeconds)])
    gauge(
      "weft_problems", "What is wrong with the host; weft status says what.",
      [Sample(UInt64(status.problems.count))])
    gauge(
      "weft_underlay_up", "Whether frames can pass to other hosts.",
      [Sample(status.underlay.state == .up ? 1 : 0 as UInt64)])
    counter(
      "weft_losses_total", "What others took from weftd.",
      [
        Sample(status.losses.attachments, [("what", "attachments")]),
        Sample(status.losses.addresses, [("what", "addresses")]),
        Sample(status.losses.underlay, [("what", "underlay")]),
      ])
  }

  private mutating func write(
    _ sum: FrameReport, _ drops: [DropReport], of workers: [WorkerReport]
  ) {
    let counts: [(name: String, help: String, value: KeyPath<FrameReport, UInt64>)] = [
      ("received", "Frames that came in at a port.", \.received),
      ("generated", "Frames that the worker made itself.", \.generated),
      ("copied", "Copies made to flood frames.", \.copied),
      ("taken_over", "Frames taken over from another worker.", \.takenOver),
      ("sent", "Frames that left through a port.", \.sent),
      ("punted", "Frames handed to the control plane.", \.punted),
      ("merged", "Frames that became part of another.", \.merged),
      ("handed_over", "Frames handed over to another worker.", \.handedOver),
    ]
    for count in counts {
      counter(
        "weft_frames_\(count.name)_total", count.help,
        workers.map { Sample($0.frames[keyPath: count.value], $0.labels) })
    }
    gauge(
      "weft_frames_held", "Frames that wait inside the worker.",
      workers.map { Sample($0.frames.held, $0.labels) })
    counter(
      "weft_frames_dropped_total", "Frames that were dropped, by why.",
      drops.map { Sample($0.frames, [("reason", $0.reason)]) })
    gauge(
      "weft_frames_balanced", "Whether every frame is accounted for.",
      [Sample(sum.balanced ? 1 : 0 as UInt64)])
  }

  private mutating func write(_ workers: [WorkerReport]) {
    counter(
      "weft_worker_breaths_total", "Turns of the worker's loop.",
      workers.map { Sample($0.breaths, $0.labels) })
    counter(
      "weft_worker_idle_breaths_total", "Turns that found no frame.",
      workers.map { Sample($0.idleBreaths, $0.labels) })
    gauge(
      "weft_worker_load_ratio", "Share of the last interval in which it was busy with frames.",
      workers.map { Sample($0.loadPercent / 100, $0.labels) })
    gauge(
      "weft_worker_chunks", "Places for frames.",
      workers.map { Sample($0.framesTotal, $0.labels) })
    gauge(
      "weft_worker_free_chunks", "Places for frames that nobody holds.",
      workers.map { Sample($0.framesFree, $0.labels) })
  }

  private mutating func write(_ ports: [PortReport]) {
    counter(
      "weft_port_received_frames_total", "Frames that came in at the port.",
      ports.map { Sample($0.receivedFrames, $0.labels) })
    counter(
      "weft_port_received_bytes_total", "Bytes of the frames that came in at the port.",
      ports.map { Sample($0.receivedBytes, $0.labels) })
    counter(
      "weft_port_sent_frames_total", "Frames that left through the port.",
      ports.map { Sample($0.sentFrames, $0.labels) })
    counter(
      "weft_port_sent_bytes_total", "Bytes of the frames that left through the port.",
      ports.map { Sample($0.sentBytes, $0.labels) })
    counter(
      "weft_port_kernel_drops_total", "What the kernel lost before the worker or after it.",
      ports.flatMap { port in
        port.kernelDrops.byCause.map { Sample($0.count, port.labels + [("cause", $0.cause)]) }
      })
  }

  private mutating func writeRings(of status: StatusReport) {
    func dropped(_ reason: String) -> UInt64 {
      status.drops.first { $0.reason == reason }?.frames ?? 0
    }
    let rings: [(name: String, count: UInt64)] = [
      ("transmit", dropped("transmitRingFull")), ("hand_over", dropped("handOverRingFull")),
      ("reports", dropped("controlRingFull")), ("hints", status.tables?.hintsLost ?? 0),
    ]
    counter(
      "weft_ring_full_total", "Times that a worker found no room in a ring.",
      rings.map { Sample($0.count, [("ring", $0.name)]) })
  }

  private mutating func write(_ filter: FilterReport) {
    gauge("weft_filter_entries", "Entries in the table of connections.", [Sample(filter.entries)])
    gauge("weft_filter_entries_limit", "Entries that it has room for.", [Sample(filter.limit)])
    counter(
      "weft_filter_refused_frames_total", "Frames that a rule refused; the 100 busiest rules.",
      filter.ranking.prefix(100).map { Sample($0.value, [("rule", $0.key)]) })
  }

  private mutating func write(_ flows: FlowCounts) {
    gauge(
      "weft_flows_recording", "Whether flows are recorded.",
      [Sample(flows.isRecording ? 1 : 0 as UInt64)])
    counter("weft_flow_records_total", "Records of flows that were made.", [Sample(flows.records)])
    counter(
      "weft_flows_lost_total", "Flows without room in the table, and records that the file missed.",
      [
        Sample(flows.lostInTable, [("where", "table")]),
        Sample(flows.lostForFile, [("where", "file")]),
      ])
  }

  private mutating func write(_ cluster: ClusterReport) {
    var samples: [Sample] = []
    for (name, counts) in cluster.replicas.sorted(by: { $0.key < $1.key }) {
      for state in BalancedServiceReport.State.allCases.map(\.rawValue) {
        samples.append(Sample(UInt64(counts[state] ?? 0), [("name", name), ("state", state)]))
      }
    }
    gauge("weft_service_replicas", "Replicas of a service on all hosts, by health.", samples)
  }

  private mutating func write(
    _ known: ClusterReport.Kubernetes, _ services: [KubernetesServiceReport]
  ) {
    let counts = [("pod", known.pods), ("policy", known.policies), ("service", known.services)]
    gauge(
      "weft_kubernetes_objects", "What this node knows of its cluster.",
      counts.map { Sample(UInt64($1), [("kind", $0)]) })
    gauge(
      "weft_kubernetes_age_seconds", "Time since weft-kube last said that it watches the cluster.",
      known.ageSeconds.map { [Sample($0)] } ?? [])
    // Every node has every Service.
    let ready = services.map { ($0.kubernetes.readyCount(), $0.kubernetes.name) }
    gauge(
      "weft_kubernetes_service_endpoints",
      "Ready endpoints of a Service; the 1,000 Services with the fewest.",
      ready.sorted(by: <).prefix(1000).map { Sample(UInt64($0), Self.labels("service", $1)) })
  }

  /// `namespace/name` as two labels; Prometheus itself sets `namespace`, `pod` and `service`.
  fileprivate static func labels(_ kind: String, _ name: String) -> [(name: String, value: String)]
  {
    let parts: [Substring] = name.split(separator: "/", maxSplits: 1)
    return zip(["\(kind)_namespace", "\(kind)_name"], parts).map { ($0, String($1)) }
  }

  private mutating func write(_ tables: TableReport) {
    counter("weft_snapshots_total", "Snapshots that were published.", [Sample(tables.snapshots)])
    gauge(
      "weft_snapshot_age_seconds", "Time since the tables last changed.",
      [Sample(tables.ageSeconds)])
    gauge(
      "weave_flows", "Stations in the table of the fast path.", [Sample(tables.kernelStations ?? 0)]
    )
  }

  private mutating func write(_ endpoints: [EndpointReport]) {
    let resolved = endpoints.count { $0.state == .resolved }
    gauge(
      "weft_endpoints", "Configured VXLAN endpoints, by whether frames can reach them.",
      [
        Sample(UInt64(resolved), [("state", "resolved")]),
        Sample(UInt64(endpoints.count - resolved), [("state", "unresolved")]),
      ])
  }

  private mutating func write(_ macs: MACCountReport) {
    gauge("weft_macs", "Known MAC addresses.", [Sample(macs.count)])
    gauge("weft_macs_max", "MAC addresses that can be known at once.", [Sample(macs.limit)])
    let counts: [(event: String, help: String, count: UInt64)] = [
      ("learned", "MAC addresses that were learned.", macs.learned),
      ("moved", "MAC addresses that were seen in another place.", macs.moved),
      ("aged", "MAC addresses that were forgotten, not being seen any more.", macs.aged),
      ("refused", "MAC addresses that found no room.", macs.refused),
    ]
    for count in counts {
      counter("weft_macs_\(count.event)_total", count.help, [Sample(count.count)])
    }
  }
}

extension WorkerReport {
  fileprivate var labels: [(name: String, value: String)] { [("worker", "\(index)")] }
}

extension PortReport {
  fileprivate var labels: [(name: String, value: String)] {
    [("port", "\(index)"), ("interface", interface), ("kind", kind.rawValue)]
      + (pod.map { MetricsText.labels("pod", $0) } ?? [])
  }
}

extension KernelDropReport {
  /// Each with its key in the JSON.
  fileprivate var byCause: [(cause: String, count: UInt64)] {
    [
      ("rx_dropped", rxDropped), ("rx_ring_full", rxRingFull),
      ("fill_ring_empty", fillRingEmpty), ("rx_invalid", rxInvalid),
      ("tx_invalid", txInvalid), ("missed", missed), ("tx_dropped", txDropped ?? 0),
    ]
  }
}

extension APIRoute where Service: ControlService {
  package static var metrics: Self {
    .on(API.metrics) { service, _ in
      let status: StatusReport = await service.status()
      let mesh: MeshReport? = await service.meshReport()
      var connections: [ConnectionReport] = []
      if let mesh {
        connections = ConnectionReport.all(in: mesh, security: await service.security())
      }
      let text: String = MetricsText.text(
        status, connections, gossip: mesh?.counts,
        services: await (service as? any ServiceReporting)?.kubernetesServices() ?? [],
        flows: await (service as? any FlowControl)?.flowCounts())
      return Data(text.utf8)
    }
  }
}
