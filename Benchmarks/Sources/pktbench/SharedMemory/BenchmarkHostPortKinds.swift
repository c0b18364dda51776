// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// A shared-memory port type. Raw values match `weftd`'s port modes.
enum SharedMemoryPortKind: String, CaseIterable, Sendable, ExpressibleByArgument {
  case memif
  /// DPDK's vhost-user, which also substitutes for a NIC.
  case dpdk
}

/// The kinds of a host's ports.
struct BenchmarkHostPortKinds: Equatable, Sendable {
  var containers: SharedMemoryPortKind = .memif
  var underlay: SharedMemoryPortKind = .memif

  /// Whether any port uses DPDK, in which case the worker never sleeps.
  var hasDPDK: Bool { containers == .dpdk || underlay == .dpdk }

  /// Returns the ingress port type for a traffic direction.
  func entrance(of way: TrafficDirection) -> SharedMemoryPortKind {
    way == .decap ? underlay : containers
  }

  /// Returns the egress port type for a traffic direction.
  func outlet(of way: TrafficDirection) -> SharedMemoryPortKind {
    way == .encap ? underlay : containers
  }
}

/// A switch's memif or vhost-user server socket.
struct SharedMemoryServerSocket: Sendable {
  var path: String
  var kind: SharedMemoryPortKind

  /// Returns the server's DPDK devargs. `number` must be unique within the process.
  func server(_ number: Int) -> String {
    switch kind {
    case .memif: "net_memif\(number),role=server,socket-abstract=no,socket=\(path)"
    case .dpdk: "net_vhost\(number),iface=\(path)"
    }
  }

  /// Returns the DPDK devargs of a client without offloads.
  func client(_ number: Int, ring: Int) -> String {
    switch kind {
    case .memif:
      "net_memif\(number),socket-abstract=no,socket=\(path),zero-copy=yes"
        + ",rsize=\(ring.trailingZeroBitCount)"
    case .dpdk: "net_virtio_user\(number),path=\(path),queue_size=\(ring)"
    }
  }
}
