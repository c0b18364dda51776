// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Claims
internal import Components
internal import Config
internal import DNS
internal import DNSComponents
internal import HostComponents
internal import IPAMAPI
internal import Inet
internal import Policy
internal import PolicyComponents
internal import Replication
internal import ServiceAPI
internal import ServiceComponents

extension Dispatcher {
  /// How long a declaration may wait before that is a problem.
  private static let graceSeconds: Int = 10

  /// A sentence for each declaration that is not in effect, or that has yet to be undone.
  var unappliedDeclarations: [String] {
    var reasons: [DeclarationSubject: String] = declarations.obstacles.mapValues { "\($0.error)" }
    for conflict in cluster.claimPlan.conflicts {
      let owner: ClaimOwner = conflict.loser.owner
      let subject = DeclarationSubject(owner.kind.noun, owner.name)
      if declarations.bySubject[subject] != nil { reasons[subject] = conflict.reason }
    }
    for one in declarations.wanted where reasons[one.subject] == nil {
      if case .import(let request) = one.content, cluster.imports.isPending(request) {
        reasons[one.subject] = "waiting for its addresses"
      }
    }
    for policy in cluster.policies.truncatedFilePolicies {
      reasons[DeclarationSubject(.policy(policy))] =
        "it exceeds a limit on rules; see `weft status`"
    }
    return sentences(reasons)
  }

  /// Whether one of `unappliedDeclarations` is not expected to take effect by itself.
  var hasFailedDeclarations: Bool {
    declarations.obstacles.values.contains { !$0.error.isWait }
      || !cluster.policies.truncatedFilePolicies.isEmpty
      || cluster.claimPlan.conflicts.map(\.loser.owner).contains {
        declarations.bySubject[DeclarationSubject($0.kind.noun, $0.name)] != nil
      }
  }

  var declarationProblems: [Problem] {
    let lasting = declarations.obstacles.filter {
      !$1.error.isWait || declarations.seconds - $1.since >= Self.graceSeconds
    }
    return sentences(lasting.mapValues { "\($0.error)" }).prefix(8).coded(.declarationNotApplied)
      + serviceDifferences + policyDifferences
  }

  private func sentences(_ reasons: [DeclarationSubject: String]) -> [String] {
    reasons.sorted { $0.key < $1.key }.map { subject, reason in
      declarations.bySubject[subject].map {
        "\($0.place): the \(subject) is not in effect: \(reason)"
      }
        ?? "the \(subject) has not ended: \(reason)"
    }
  }

  /// Like `hostName(of:)`, also for this host.
  func title(of host: PeerName) -> String {
    host == options.peerName ? options.config.mesh.nickname : hostName(of: host)
  }

  private func list(_ hosts: some Sequence<PeerName>) -> String {
    hosts.map(title).sorted().abridged ?? ""
  }

  private var serviceDifferences: [Problem] {
    let files: ClusterFiles = cluster.replicator.currentView.files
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
    let files: ClusterFiles = cluster.replicator.currentView.files
    // A limited host is not shown the members' files.
    guard !options.isLimited, files.isComplete,
      files.hosts.contains(where: { !files.reachable.isSubset(of: $1) })
    else { return [] }
    let versions = files.policies.filter { $0.hosts.contains(where: files.reachable.contains) }
    let outdated: Set<PeerName> = cluster.replicator.hostsWithoutFiles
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
    let view: ClusterView = cluster.replicator.currentView
    var made: [DeclarationSubject] = view.services.map(\.name)
      .filter { view.labelServices[$0] == nil && !view.files.recordedServices.contains($0) }
      .map { DeclarationSubject("service", $0) }
    made += cluster.portForwards.services.map { DeclarationSubject(.forward($0.service)) }
    made += view.imports.records.filter { $0.host == options.peerName }.map {
      DeclarationSubject(.import($0.request))
    }
    let exposed = declaredHostAddresses
    made += (firewall?.gateways ?? []).filter { prefix in !exposed.contains { $0.prefix == prefix }
    }
    .map { DeclarationSubject("expose", "\($0)") }
    let hostNames: Set<String> = Set(
      exposed.flatMap(\.exposed.names) + cluster.portForwards.importNames)
    for entry in names?.entriesOfMachines ?? [] {
      let name: String = declaredForm(of: entry.hostname)
      if entry.container == AddressOwnerReport.host, hostNames.contains(name) { continue }
      made.append(DeclarationSubject(.name(name, entry.address)))
    }
    // An applied policy holds beside a file's policy of the same name.
    let policies: [DeclarationSubject] = (view.policies + view.reportOnlyPolicies).map {
      DeclarationSubject(.policy($0))
    }
    let overruled: [DeclarationSubject] = view.files.own.services.filter { name, own in
      view.files.variants(ofService: name).contains { $0.service != own }
    }.map { DeclarationSubject("service", "\($0.key) (another host's files differ)") }
    return Set(made.filter { declarations.applied[$0] == nil } + policies + overruled).sorted()
  }

  /// Spells a DNS name as declarations do.
  func declaredForm(of hostname: String) -> String {
    let name: Substring = hostname.lowercased().dropLast(hostname.hasSuffix(".") ? 1 : 0)
    let label: Substring = name.prefix { $0 != "." }
    let domain: String = options.names.map { "\($0.zone.domain)".lowercased() } ?? ""
    return String("\(name)." == "\(label).\(domain)" ? label : name)
  }
}
