// SPDX-License-Identifier: Apache-2.0

import Inet

// Connects the gate and the tunnels to the sessions and the gossip.
extension MeshStateMachine {
  /// Returns the payload to deliver for a limited neighbour's message, if any.
  mutating func passGate(
    _ tag: MessageTag, _ payload: [UInt8], from host: HandshakeFeatures
  ) -> [UInt8]? {
    switch gate.judge(tag, payload, from: host, view) {
    case .pass(let checked): return checked
    case .ignore: break
    case .tunnel(let part, let peer):
      tunnels.receive(part, on: TunnelMachine.Route(relay: host.name, peer: peer), view, &context)
    case .refuse(let reason): recordRefusal(of: host.nickname, because: reason)
    }
    return nil
  }

  mutating func recordRefusal(of nickname: String, because reason: String) {
    let sender: String = context.options.identity?.isLimited == true ? "member" : "limited host"
    context.counts.refusedMessages += 1
    context.record(
      .limitedHosts, .warning, "message of a \(sender) refused",
      ["host": nickname, "reason": reason])
  }

  mutating func apply(_ output: TunnelMachine.Output) {
    switch output {
    case .changed(let name): connectByTunnel(to: name)
    case .congested(let session, let name, let isCongested):
      guard gossip.neighbours[name]?.session == session else { return }
      gossip.congestionChanged(name, isCongested, &context)
    case .received(let (tag, payload), let name):
      do throws(GossipError) {
        switch tag {
        case .digest: try gossip.receiveDigest(payload, from: name, &context)
        case .gossip, .gossipUnicast, .gossipBroadcast:
          try gossip.receiveGossip(tag, payload, from: name, &context)
        default: break
        }
      } catch {
        context.record(
          .messages, .warning, "gossip refused", ["peer": "\(name)", "problem": error.description])
      }
    }
  }

  /// Makes a peer without a session a neighbour for gossip, for as long as it has a tunnel. The
  /// connection is never established, so no route for frames uses it.
  mutating func connectByTunnel(to name: PeerName) {
    let found: (relay: PeerName, tunnel: TunnelMachine.Tunnel)? = tunnels.tunnel(to: name)
    guard sessions.sessionOfPeer[name] == nil,
      gossip.neighbours[name]?.session != found?.tunnel.session
    else { return }
    if gossip.neighbours[name] != nil {
      gossip.remove(name, wasEstablished: false, isReplaced: found != nil, &context)
    }
    isForwardingStale = true
    guard let (relay, tunnel) = found else { return }
    let neighbour = GossipMachine.Neighbour(
      session: tunnel.session, uid: tunnel.features.uid, readsIPv6: true,
      comparedChannels: context.options.offeredDigests.filter {
        tunnel.features.digests.contains($0.name)
      }, isDistant: true, rests: true, hasProvedKey: true)
    gossip.joining.begin(now: context.now)
    gossip.add(
      neighbour, as: PeerDescription(tunnel.features), address: "via \(relay)",
      isOutbound: tunnel.isOutbound, isBack: false, &context)
  }
}
