// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// A kind of port in shared memory, named as `weftd` names its mode.
enum SharedMemoryPortKind: String, CaseIterable, Sendable, ExpressibleByArgument {
  case memif
  /// DPDK's vhost-user, which stands for a NIC, too.
  case dpdk
}

/// The kinds of a host's ports.
struct SharedMemoryPorts: Equatable, Sendable {
  var containers: SharedMemoryPortKind = .memif
  var underlay: SharedMemoryPortKind = .memif

  /// Whether one of them is DPDK's, so that the worker never sleeps.
  var hasDPDK: Bool { containers == .dpdk || underlay == .dpdk }

  /// Where frames that go a way enter the host.
  func entrance(of way: TrafficDirection) -> SharedMemoryPortKind {
    way == .decap ? underlay : containers
  }

  /// Where they leave it.
  func outlet(of way: TrafficDirection) -> SharedMemoryPortKind {
    way == .encap ? underlay : containers
  }
}

/// The socket at which a switch serves such a port.
struct PortSocket: Sendable {
  var path: String
  var kind: SharedMemoryPortKind

  /// The devargs of its server; `number` tells a program's devices apart.
  func server(_ number: Int) -> String {
    switch kind {
    case .memif: "net_memif\(number),role=server,socket-abstract=no,socket=\(path)"
    case .dpdk: "net_vhost\(number),iface=\(path)"
    }
  }

  /// Those of its client, which asks for no offloads.
  func client(_ number: Int) -> String {
    switch kind {
    case .memif: "net_memif\(number),socket-abstract=no,socket=\(path),zero-copy=yes"
    case .dpdk: "net_virtio_user\(number),path=\(path),queue_size=1024"
    }
  }
}
