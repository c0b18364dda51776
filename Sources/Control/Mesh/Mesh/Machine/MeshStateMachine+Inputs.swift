// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

// Passes each input to the parts that it concerns.
extension MeshStateMachine {
  mutating func take(_ input: MeshInput) {
    let now: MeshInstant = context.now
    switch input {
    case .deadline: advance()

    case .accepted(let session, let remote, let local):
      sessions.accept(session, remote: remote, local: local, greeting: greeting(for: nil), &context)
    case .dialed(let session, let remote, let local): dialed(session, remote: remote, local: local)
    case .closed(let session, let reason) where sessions.connections[session] != nil:
      sessions.closed(session, reason: reason, &context)
    case .dialFailed(let session, let reason), .closed(let session, let reason):
      dialling.dialFailed(session, reason: reason, view, &context)
    case .received(let session, let bytes): receive(bytes, on: session)
    case .bridged(let stream, let address): sessions.streamOpened(stream, bridge: address, &context)

    case .special(let arrived):
      guard let frame = surveys.receive(arrived, paths, view, &context) else { return }
      let isProbe: Bool = frame.overlay == .sleeve && paths.takePathProbe(frame, view)
      if !isProbe { sessions.receive(frame, &context) }
    case .datagramTooLong(let destination, let pathMTU):
      paths.pathsTooLong(to: destination.address, pathMTU: pathMTU, view)
      sessions.tooLong(destination, pathMTU: pathMTU, &context)
    case .traffic(let packets):
      paths.recordTraffic(packets, view)
      surveys.recordTraffic(paths, view, &context)
    case .underlayTraffic(let counts): surveys.recordUnderlayTraffic(counts, paths, view, &context)
    case .relayedTraffic(let names): paths.recordRelayedTraffic(from: names, view)
    case .sleeveTraffic(let peers, let time):
      sessions.recordSleeveTraffic(from: peers, since: time, &context)
    case .keyUsed(let peer, let overlay): sessions.keyUsed(peer, overlay, &context)
    case .sessionKeyUsed(let peer, let key):
      relayed.renew(key, of: peer, now: now)
      paths.renewDirectKey(key, of: peer, view)
    case .keysRead(let missing):
      relayed.keysInstalled(except: missing, now: now)
      paths.directKeysInstalled(except: missing, view)
      sessions.keysRead(except: missing, &context)

    case .underlayMTU(let mtu):
      guard mtu > 0, mtu != context.options.underlayMTU else { return }
      context.options.underlayMTU = mtu
      sessions.underlayChanged(mtu, &context)
    case .overlayMTU(let mtu):
      // A heartbeat must fit its fields, and its length field has 16 bits.
      context.options.overlayMTU = min(max(mtu, 68), 65_000)
      sessions.overlayChanged(context.options.overlayMTU, &context)
    case .nat64(let prefixes):
      dialling.replan { $0.nat64 = prefixes }
      paths.setNAT64(prefixes)
    case .onlyFamily(let family):
      context.options.onlyFamily = family
      dialling.replan()
    case .addresses(let addresses, let networks): paths.setAddresses(addresses, networks: networks)
    case .sources(let sources): paths.sourcesChanged(sources, view)
    case .floodInterest(let bytes): sessions.setFloodInterest(bytes, &context)
    case .canSearchPorts(let can): paths.setCanSearchPorts(can)

    case .passwords(let passwords): setPasswords(passwords)
    case .passwordsDropped: dropPasswords()
    case .identity(let identity): setIdentity(identity)

    case .congested(let session, let isCongested):
      guard let name: PeerName = sessions.connections[session]?.peering?.features.name else {
        return
      }
      gossip.congestionChanged(name, isCongested, &context)
    case .sendGossip(let channel, let payload, let audience):
      gossip.publish(payload, on: channel, to: audience, &context)
    case .refuse(let message, let problem):
      disconnect(
        message.neighbour, because: GossipError(channel: message.channel, problem: problem))
    case .refuseUnicast(let peer, let problem):
      recordRefusal(of: gossip.topology.peers[peer]?.nickname ?? "\(peer)", because: problem)
    case .digest(let channel, let digest): gossip.take(digest, of: channel, &context)
    case .silentLinksWanted: gossip.requestSilentLinks(&context)

    case .connect(let targets, let isReplacing):
      dialling.replan { $0.connect(targets, isReplacing: isReplacing, now: now) }
    case .redirect(let target): dialling.replan { $0.redirect(target, now: now) }
    case .forget(let targets): dialling.replan { $0.forget(targets) }
    case .formerPeers(let peers): dialling.setFormerPeers(peers)
    case .retired(let peers): dialling.forget(peers)
    case .peerIsBack(let peer, let address):
      dialling.peerIsBack(peer, at: sessions.sessionOfPeer[peer] == nil ? address : nil, context)
    }
  }

  // MARK: Credentials

  private mutating func setPasswords(_ passwords: PasswordRing) {
    guard passwords != context.options.passwords else { return }
    let isNew: Bool = passwords.primary != context.options.password
    context.options.passwords = passwords
    paths.reviewDirectPeers(hasNewCredential: isNew, view)
    sessions.passwordsChanged(&context)
  }

  private mutating func dropPasswords() {
    // Without a key, dropping the password would open the mesh.
    guard hasIdentity, context.options.passwords != nil else { return }
    context.options.passwords = nil
    sessions.passwordsDropped(&context)
    relayed.scheduleMaintenance(now: context.now)
    paths.reviewDirectPeers(hasNewCredential: false, view)
  }

  private mutating func setIdentity(_ identity: MeshIdentity?) {
    let former: MeshIdentity? = context.options.identity
    context.options.identity = identity
    let hasNewKey: Bool = identity?.key.publicKey != former?.key.publicKey
    sessions.identityChanged(hasNewKey: hasNewKey, &context)
    tunnels.review(&context)
    dispatch()
    gossip.renewLimitedHosts(&context)
    relayed.review(hasNewKey: hasNewKey, view)
    paths.reviewDirectPeers(hasNewCredential: hasNewKey, view)
    if hasNewKey || identity?.credential != former?.credential {
      dialling.replan { $0.retryAll(now: context.now) }
    }
    isForwardingStale = true
  }
}
