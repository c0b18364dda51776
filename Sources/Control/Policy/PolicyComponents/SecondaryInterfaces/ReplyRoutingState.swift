// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork

/// The progress of `ReplyRoutes` in one network namespace.
struct ReplyRoutingState {
  /// A shorter failure is normal while a container exits.
  private static let failingSecondsMax: Int = 2

  /// What the namespace's table should have.
  private(set) var routes: ReplyRoutes?
  /// Whether routing rules may be in the namespace, from this daemon or an earlier one.
  var hasRules: Bool = false
  private var error: HostNetworkError?
  /// Whether the kernel has refused the nftables rules, which are then not tried again.
  private var isUnsupported: Bool = false
  private var failingSeconds: Int = 0

  var lastingError: HostNetworkError? { failingSeconds > Self.failingSecondsMax ? error : nil }

  mutating func update(_ interfaces: [ContainerInterface], isOn: Bool, host: any HostNetworking) {
    let isOn: Bool = isOn && !isUnsupported
    guard isOn || hasRules else { return }
    hasRules = isOn
    do {
      routes = try host.routeReplies(through: interfaces, isOn: isOn)
      if !isUnsupported { error = nil }
    } catch {
      (routes, self.error) = (nil, isOn || isUnsupported ? error : nil)
    }
  }

  /// The next `update` tries again.
  mutating func fail(_ error: HostNetworkError) { (routes, self.error) = (nil, error) }

  mutating func giveUp(after error: HostNetworkError) {
    (routes, self.error, isUnsupported) = (nil, error, true)
  }

  /// Call once per second.
  mutating func tick() { failingSeconds = error == nil ? 0 : failingSeconds + 1 }
}
