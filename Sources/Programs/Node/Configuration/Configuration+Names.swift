// SPDX-License-Identifier: Apache-2.0

package import ControlPlane
package import DNS
package import Inet

extension Configuration {
  /// The domain of containers' names.
  package enum NameDomain: Hashable, Sendable {
    /// There are none.
    case nothing
    /// The one that somebody typed.
    case domain(DomainName)
  }

  /// The names of containers; used only if there is a mesh.
  package struct Names: Equatable, Sendable {
    /// Nil: the usual one.
    package var domain: NameDomain?
    /// Where queries are answered beside the host's addresses on the overlay.
    package var addresses: [IPv4Address]
    /// The port that clients ask at.
    package var port: UInt16
    /// Seconds for which an answer may be kept.
    package var timeToLive: UInt32
    /// The file that names other servers; nil: the host's.
    package var resolverFile: String?
  }

  /// The names of containers, for the control plane; nil if there are none.
  package var nameOptions: ControlPlane.NameOptions? {
    guard hasMesh, names.domain != .nothing else { return nil }
    var options = ControlPlane.NameOptions()
    if case .domain(let domain) = names.domain { options.zone.domain = domain }
    options.zone.timeToLive = names.timeToLive
    options.zone.ipv6Prefix = ipv6Prefix
    switch addresses.range {
    case .nothing: break
    case .network(let range): options.zone.ranges = [range]
    case nil: options.zone.ranges = [AddressRange.usual]
    }
    options.addresses = Set(names.addresses)
    options.port = names.port
    if let file = names.resolverFile { options.resolverFile = file }
    return options
  }
}

extension ConfigurationReader {
  /// What `[dns]` says.
  mutating func names(of section: Section) -> Configuration.Names {
    Configuration.Names(
      domain: value(ConfigurationSettings.domain, in: section) ?? nil,
      addresses: value(ConfigurationSettings.nameAddresses, in: section) ?? [],
      port: value(ConfigurationSettings.namePort, in: section) ?? 0,
      timeToLive: value(ConfigurationSettings.timeToLive, in: section) ?? 0,
      resolverFile: value(ConfigurationSettings.resolverFile, in: section) ?? nil)
  }
}
