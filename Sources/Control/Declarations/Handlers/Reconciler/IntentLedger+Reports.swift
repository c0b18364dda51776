// SPDX-License-Identifier: Apache-2.0

internal import Claims
internal import Components
internal import Config
internal import DNS
internal import DNSComponents
internal import HostComponents
internal import Inet
internal import Policy
internal import PolicyComponents
internal import Replication
internal import ServiceAPI
internal import ServiceComponents

extension IntentLedger {
  /// How long a declaration may wait before that is a problem.
  private static let graceSeconds: Int = 10

  /// The state of each declaration, and of each deleted one that has yet to be undone.
  var states: [DeclarationSubject: IntentState] {
    var states: [DeclarationSubject: IntentState] = bySubject.mapValues { one in
      guard case .import(let request) = one.content, host.cluster.imports.isPending(request) else {
        return .inEffect
      }
      return .waiting("waiting for its addresses")
    }
    for (subject, obstacle) in obstacles {
      let (error, yields) = (obstacle.error, applied[subject]?.yields == true)
      states[subject] =
        switch error {
        case .pending, .addressAwaited: .waiting("\(error)")
        case .refused(.conflict, _) where yields: .overruled("\(error)")
        default: .withoutEffect("\(error)")
        }
    }
    for conflict in host.cluster.claimPlan.conflicts {
      let subject = DeclarationSubject(conflict.loser.owner.kind.noun, conflict.loser.owner.name)
      if bySubject[subject] != nil { states[subject] = .overruled(conflict.reason) }
    }
    for policy in host.cluster.policies.truncatedFilePolicies {
      states[DeclarationSubject(.policy(policy))] = .withoutEffect(
        "it exceeds a limit on rules; see `weft status`")
    }
    return states
  }

  /// A sentence for each declaration that is not in effect, and whether one of them is not expected
  /// to take effect by itself.
  var unapplied: (sentences: [String], hasFailed: Bool) {
    let open: [DeclarationSubject: IntentState] = states.filter { $1 != .inEffect }
    return (sentences(open), open.contains { !$1.isWaiting })
  }

  /// The sentences of `unapplied` by the name of a service, an import or a machine.
  var unappliedByName: [String: [String]] {
    let named = states.filter {
      ["service", "import", "name"].contains($0.kind) && $1 != .inEffect
    }
    return Dictionary(grouping: named) { String($0.key.name.prefix { $0 != " " }) }
      .mapValues { sentences(Dictionary(uniqueKeysWithValues: $0)) }
  }

  /// The components report lost claims, imports without addresses and large policies themselves.
  var problems: [Problem] {
    let lasting: [DeclarationSubject: IntentState] = states.filter { subject, _ in
      obstacles[subject].map { !$0.error.isWait || seconds - $0.since >= Self.graceSeconds } == true
    }
    return sentences(lasting).prefix(8).coded(.declarationNotApplied) + serviceDifferences
      + policyDifferences
  }

  private func sentences(_ states: [DeclarationSubject: IntentState]) -> [String] {
    states.compactMapValues(\.reason).sorted { $0.key < $1.key }.map { subject, reason in
      bySubject[subject].map { "\($0.place): the \(subject) is not in effect: \(reason)" }
        ?? "the \(subject) has not ended: \(reason)"
    }
  }

  /// The addresses that the host has for `[[expose]]`.
  var declaredHostAddresses:
    [(declaration: Declaration, exposed: DeclaredHostAddress, prefix: IPv4Prefix)]
  {
    wanted.compactMap { one in
      guard case .expose(let exposed) = one.content else { return nil }
      return applied[one.subject].flatMap(heldAddress).map { (one, exposed, $0) }
    }
  }

  private func list(_ hosts: some Sequence<PeerName>) -> String {
    hosts.map(host.title).sorted().abridged ?? ""
  }

  private var serviceDifferences: [Problem] {
    let files: ClusterFiles = host.view.files
    guard files.hosts.count > 1 else { return [] }
    let messages: [String] = files.recordedServices.sorted().compactMap { name in
      let variants = files.variants(ofService: name)
      guard variants.contains(where: { $0.service != variants[0].service }) else { return nil }
      return
        "the files of \(list(variants.map(\.host))) differ in the service \(name), and only one "
        + "definition applies; give those hosts the same files"
    }
    return messages.prefix(8).coded(.serviceConflict)
  }

  private var policyDifferences: [Problem] {
    let files: ClusterFiles = host.view.files
    // A limited host is not shown the members' files.
    guard !host.options.isLimited, files.isComplete,
      files.hosts.contains(where: { !files.reachable.isSubset(of: $1) })
    else { return [] }
    let versions = files.policies.filter { $0.hosts.contains(where: files.reachable.contains) }
    let outdated: Set<PeerName> = host.cluster.replicator.hostsWithoutFiles
    var lacking: [Set<PeerName>: [String]] = [:]
    var (names, messages): ([String], [String]) = ([], [])
    for (name, all) in Dictionary(grouping: versions, by: \.policy.fullName).sorted(by: {
      $0.key < $1.key
    }) {
      names.append(name)
      lacking[files.reachable.subtracting(all.flatMap(\.hosts)).subtracting(outdated), default: []]
        .append(name)
      guard all.count > 1 else { continue }
      messages.append(
        "the policy \(name) differs between \(list(all[0].hosts)) and \(list(all[1].hosts)); give "
          + "those hosts the same files")
    }
    for (hosts, names) in lacking where !hosts.isEmpty {
      messages.append(
        "the containers of \(list(hosts)) are not governed by \(names.abridged ?? ""), which the "
          + "files of other hosts have; copy those files there, and run `weft reload`")
    }
    let old: String? = names.abridged.map {
      "the policies of files are not read by \(list(outdated)), with Weft before 0.7.0: \($0); "
        + "upgrade there"
    }
    return messages.sorted().prefix(8).coded(.policyDiffers)
      + Problem.present([.peerOutdated: outdated.isEmpty ? nil : old])
  }

  /// What commands have made on this host or for the whole cluster, and files could declare; and
  /// this host's services that other hosts declare otherwise.
  var drift: [DeclarationSubject] {
    let view: ClusterView = host.view
    var made: [DeclarationSubject] = view.services.map(\.name)
      .filter { view.labelServices[$0] == nil && !view.files.recordedServices.contains($0) }
      .map { DeclarationSubject("service", $0) }
    made += host.cluster.portForwards.services.map { DeclarationSubject(.forward($0.service)) }
    made += view.imports.records.filter { $0.host == host.options.peerName }.map {
      DeclarationSubject(.import($0.request))
    }
    let exposed = declaredHostAddresses
    let gateways: [IPv4Prefix] = host.firewall?.gateways ?? []
    made += gateways.filter { prefix in !exposed.contains { $0.prefix == prefix } }
      .map { DeclarationSubject("expose", "\($0)") }
    let hostNames: Set<String> = Set(
      exposed.flatMap(\.exposed.names) + host.cluster.portForwards.importNames)
    for entry in host.names?.entriesOfMachines ?? [] {
      let name: String = declaredForm(of: entry.hostname)
      if entry.owner == .host, hostNames.contains(name) { continue }
      made.append(DeclarationSubject(.name(name, entry.address)))
    }
    // An applied policy holds beside a file's policy of the same name.
    let policies: [DeclarationSubject] = (view.policies + view.reportOnlyPolicies).map {
      DeclarationSubject(.policy($0))
    }
    let overruled: [DeclarationSubject] = view.files.own.services.filter { name, own in
      view.files.variants(ofService: name).contains { $0.service != own }
    }.map { DeclarationSubject("service", "\($0.key) (another host's files differ)") }
    return Set(made.filter { applied[$0] == nil } + policies + overruled).sorted()
  }

  /// Spells a DNS name as declarations do.
  func declaredForm(of hostname: String) -> String {
    let name: Substring = hostname.lowercased().dropLast(hostname.hasSuffix(".") ? 1 : 0)
    let label: Substring = name.prefix { $0 != "." }
    let domain: String = host.options.names.map { "\($0.zone.domain)".lowercased() } ?? ""
    return String("\(name)." == "\(label).\(domain)" ? label : name)
  }
}
