// SPDX-License-Identifier: Apache-2.0

package import ControlPlane
package import Forwarding
package import Inet
package import Logging
package import Reports

/// What a `weftd` was told to do: one strict TOML file, checked and with its defaults filled in.
///
/// `docs/configuration.md` is the reference for people. In code, read `ConfigurationSettings` (the
/// key table), `ConfigurationReader` (file to value, collecting every mistake), then
/// `ConfigurationIssue` (how a mistake is told).
package struct Configuration: Sendable {
  /// How much is logged.
  package var logLevel: Logger.Level
  /// Who carries frames.
  package var datapath: Datapath
  /// The outer network.
  package var underlay: Underlay
  /// How DPDK is started, if a device needs it.
  package var dpdk: DPDKOptions = DPDKOptions()
  /// The threads that move frames.
  package var workers: Workers
  /// The network between containers.
  package var overlay: Overlay
  /// How `weft` reaches this daemon.
  package var api: API
  /// What happens to the containers' interfaces.
  package var attachments: Attachments
  /// Whether there is a mesh: whether the file has its section.
  package var hasMesh: Bool
  /// How peers find each other; used only if there is a mesh.
  package var mesh: Mesh
  /// How addresses are given out; used only if there is a mesh.
  package var addresses: Addresses
  /// The names of containers; used only if there is a mesh.
  package var names: Names
  /// How Docker finds this host's network; nil: it does not.
  package var docker: Docker?
  /// Whether the host's packet filter gets rules of ours.
  package var hasFirewall: Bool
  /// Whether policies judge the clients of ports that hosts pass on.
  package var keepsSource: Bool = false
  /// Which containers are isolated, and how.
  package var isolation: IsolationOptions
  /// Where status and metrics are served by TCP; nil: nowhere.
  package var metrics: SocketAddress?
  /// How connections are recorded.
  package var flows: Flows = Flows()
  /// Where the live page is served; nil: nowhere.
  package var page: SocketAddress?
  /// The file that keeps what must survive a crash; nil: the usual one.
  package var store: String?
  /// Tunnel endpoints that know nothing of Weft.
  package var vteps: [VTEP]
  /// What is attached at the start, and follows each reload.
  package var ports: [AttachRequest] = []
  /// Ports that are made bad on purpose.
  package var faults: [PortFault]

  /// Where values were written, so that later complaints can name a line.
  let origin: ConfigurationOrigin
  /// What whoever loaded it should know, although nothing is wrong with it.
  package var remarks: [ConfigurationIssue] = []

  /// Who carries frames.
  package enum Datapath: String, CaseIterable, Sendable {
    /// The workers carry all of them, by AF_XDP.
    case engine
    /// The workers carry all of them, with GSO packets.
    case segments
    /// The kernel carries those that need nothing of the workers, where it can.
    case automatic
  }

  /// The outer network: how encapsulated frames travel between hosts.
  package struct Underlay: Equatable, Sendable {
    /// The interface towards the other hosts; nil: all are reached through the kernel's sockets.
    package var interface: String?
    /// How `interface` may be used.
    package var mode: UnderlayMode
    /// The UDP port that VXLAN arrives at.
    package var vxlanPort: UInt16
    /// How the XDP program is attached to `interface`.
    package var xdp: XDPMode
    /// Whether outer headers get a packet's DSCP.
    package var copiesDSCP: Bool = false
    /// With the mode `memif`: the path of its socket.
    package var memif: String?
    /// With the mode `dpdk`: its device.
    package var dpdk: DPDKDevice?
    /// With either mode: the tap's address.
    package var address: UnderlayPrefix?
    /// The tap's hardware address; nil: as `TappedUnderlay` says.
    package var mac: MACAddress?
    /// The tap's MTU in bytes; nil: the usual one.
    package var mtu: Int?
  }

  /// The threads that move frames.
  package struct Workers: Equatable, Sendable {
    /// The cores to pin one worker each to, in the order written; nil means all but one.
    package var cores: [Int]?
    /// What a worker does while no frames come.
    package var idle: IdleMode
    /// UMEM chunks of 4 KiB for each worker, a power of two.
    package var frames: Int
  }

  /// The network between containers.
  package struct Overlay: Equatable, Sendable {
    /// The MTU of containers' interfaces in bytes; nil means what fits the underlay's.
    package var mtu: Int?
  }

  /// How `weft` reaches this daemon.
  package struct API: Equatable, Sendable {
    /// The absolute path of the unix socket.
    package var socket: String
    /// Where on loopback the same is served by TCP; nil: nowhere.
    package var address: SocketAddress?
  }

  /// What happens to the containers' interfaces.
  package struct Attachments: Equatable, Sendable {
    /// What a clean stop does with them.
    package var onStop: OnStop
    /// How long the kernel carries their frames after a crash.
    package var leaseSeconds: Int = 300
    /// How the XDP programs of their ports, and of the host's own, are attached.
    package var xdp: XDPMode
  }

  /// What a clean stop does with the containers' interfaces.
  package enum OnStop: String, CaseIterable, Sendable {
    /// Removes them.
    case remove
    /// Leaves them, dropping every frame, for the next start to take over.
    case keep
  }

  /// A plain RFC 7348 tunnel endpoint that knows nothing of Weft.
  package struct VTEP: Hashable, Sendable {
    /// Its address in the underlay.
    package var address: UnderlayAddress
    /// The network identifier that its frames carry.
    package var vni: VirtualNetwork
    /// The UDP port that it listens at.
    package var port: UInt16
  }
}

extension Configuration: Equatable {
  /// Compares what is configured; where it was written does not count.
  package static func == (left: Configuration, right: Configuration) -> Bool {
    left.logLevel == right.logLevel && left.datapath == right.datapath
      && left.underlay == right.underlay && left.dpdk == right.dpdk
      && left.workers == right.workers && left.overlay == right.overlay
      && left.api == right.api && left.attachments == right.attachments
      && left.hasMesh == right.hasMesh && left.mesh == right.mesh
      && left.addresses == right.addresses && left.names == right.names
      && left.docker == right.docker && left.hasFirewall == right.hasFirewall
      && left.keepsSource == right.keepsSource && left.isolation == right.isolation
      && left.metrics == right.metrics && left.flows == right.flows && left.page == right.page
      && left.store == right.store
      && left.vteps == right.vteps && left.ports == right.ports && left.faults == right.faults
  }
}
