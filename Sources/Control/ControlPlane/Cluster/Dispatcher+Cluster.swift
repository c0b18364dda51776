// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Mesh
internal import Policy
internal import Reports

// Requests about policies, labels and the services of all hosts.
extension Dispatcher {
  /// What is wrong with them.
  var clusterProblems: [String] {
    cluster.problems(at: surroundings.clock(), hasFirewall: firewall != nil)
  }

  /// Gives documents new bodies on all hosts (`ClusterDirectory.write`).
  mutating func write(
    _ kind: Document.Kind, _ bodies: [String: String]
  ) throws(ControlPlaneError) {
    var outbox = Outbox()
    try cluster.directory.write(kind, bodies, &outbox)
    pass(&outbox)
  }

  /// Says who a container is that was just attached; those of Docker wait for its word.
  mutating func introduce(_ report: AttachmentReport, as request: AttachRequest) {
    guard !report.isDockers else { return }
    // All its interfaces have the same labels, or a further one would be a way around policies.
    let ports: [PortIndex] = containers.ports(ofContainerBehind: report.hostInterface)
    let badge: Badge = cluster.directory.badge(for: request, at: ports)
    for port in ports { pass(.introduced(port, badge)) }
  }

  /// Changes the labels of a container, at each of its interfaces; returns all that it has.
  mutating func label(_ request: LabelRequest) throws(ControlPlaneError) -> [String: String] {
    let ports = try containers.ports(called: request.container, among: cluster.directory.members)
    guard !request.labels.isEmpty || !request.remove.isEmpty else {
      return cluster.directory.labels(at: ports)
    }
    let isDockers: Bool = ports.contains { containers.report(of: $0)?.isDockers == true }
    var outbox = Outbox()
    let labels = try cluster.directory.label(request, at: ports, isDockers: isDockers, &outbox)
    pass(&outbox)
    return labels
  }

  /// Throws if a service is in the way of another one, of the cluster or of this host.
  func check(_ service: BalancedService) throws(ControlPlaneError) {
    try cluster.balancer.check(service)
    try firewall?.checkRoom(for: service)
  }

  /// Makes a service with the address that was found for it.
  mutating func create(_ service: BalancedService, at prefix: IPv4Prefix) throws(ControlPlaneError)
  {
    var made: BalancedService = service
    made.address = .address(prefix)
    // Somebody may have been quicker while the address was waited for.
    if (try? cluster.balancer.service(called: made.name)) != nil {
      return try replace(made, mayDiffer: false)
    }
    try checkUnused(prefix.address)
    try check(made)
    try write(.service, [made.name: Document.body(made)])
  }

  /// Puts a service in the place of the one of its name (`Balancer.replacement`).
  mutating func replace(_ service: BalancedService, mayDiffer: Bool) throws(ControlPlaneError) {
    let next: BalancedService = try cluster.balancer.replacement(service, mayDiffer: mayDiffer)
    try write(.service, [next.name: Document.body(next)])
  }

  /// Throws if this host has an address, or anybody answers for it.
  private mutating func checkUnused(_ address: IPv4Address) throws(ControlPlaneError) {
    let own = hostPort.addresses.contains(address) ? hostPort.mac : nil
    if let mac = containers.all.holder(of: address)?.interface.record.mac ?? own {
      throw .addressTaken(
        AddressClaim(address: address, mac: mac),
        "\(address) is in use on this host; give another address")
    }
    try checkAnswers(to: ask([address]), except: nil)
  }
}
