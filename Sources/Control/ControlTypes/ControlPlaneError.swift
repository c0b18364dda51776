// SPDX-License-Identifier: Apache-2.0

package import DNS
package import Forwarding
package import HostNetwork
package import IPAM
package import Reports

/// The control plane could not do what it was asked to; says what to change.
package enum ControlPlaneError: Error, Equatable, CustomStringConvertible {
  /// The underlay cannot go through AF_XDP, as the configuration has it, for this reason.
  case underlayUnfit(String)
  /// The request contradicts itself.
  case request(RequestError)
  /// There is no such attachment.
  case notAttached(String)
  /// It is attached already.
  case alreadyAttached(String)
  /// Somebody else on the overlay has the address.
  case addressTaken(ARPClaim, String)
  /// This host gives out no addresses, for this reason.
  case noAllocation(String)
  /// The address cannot be given, or what was asked of the range cannot be done.
  case address(AddressError)
  /// There is no address yet; says what for the request waited.
  case addressAwaited(String)
  /// A name that no container can have, or one too many.
  case name(NameError)
  /// This host keeps no names.
  case noNames
  /// There is no service of this name.
  case noService(String)
  /// There is no policy of this name, or it is one of Kubernetes.
  case noPolicy(String)
  /// Somebody has a service's name or port.
  case serviceInTheWay(String)
  /// The packet filter does nothing for us, for this reason.
  case noFirewall(String)
  /// It is done, but would not survive a crash, for this reason.
  case notSaved(String)
  /// The host's network refused.
  case host(HostNetworkError)
  /// The data plane refused.
  case engine(EngineFailure)
  /// The forwarding tables are full.
  case tablesFull
  /// The mesh's sockets cannot be opened.
  case mesh(String)
  /// Somebody else's trace is under way.
  case tracing
  /// The configuration has no mesh.
  case noMesh
  /// Weftd is stopping.
  case stopping

  /// One sentence: what failed and what is accepted.
  package var description: String {
    switch self {
    case .underlayUnfit(let reason):
      "the underlay cannot use AF_XDP: \(reason); set [underlay] interface to a physical or veth "
        + "interface, or mode to \"automatic\""
    case .request(let error): error.message
    case .notAttached(let what): "\(what) is not attached; `weft ps` lists what is"
    case .alreadyAttached(let what), .addressTaken(_, let what), .noAllocation(let what): what
    case .address(let error): error.description
    case .addressAwaited(let reason):
      "no address yet: \(reason); see `weft status ipam`"
    case .name(let error): error.description
    case .noNames:
      "DNS names are disabled; they need a [mesh] section and a domain under [dns] in weftd's "
        + "configuration"
    case .noService(let name): "there is no service \(name); `weft service ls` lists them"
    case .noPolicy(let name): "no policy \(name) was applied by weft; `weft policy ls` lists them"
    case .serviceInTheWay(let what), .noFirewall(let what): what
    case .notSaved(let problem):
      "the change is applied but not stored yet, and would be lost if weftd stopped now: \(problem)"
    case .host(let error): error.description
    case .engine(let failure): failure.description
    case .tablesFull: "the forwarding tables are full; detach a container first"
    case .mesh(let problem):
      "cannot open the mesh sockets: \(problem); set [mesh] port to a free port, the same on every "
        + "host"
    case .tracing: "another trace is under way; wait until it ends, which takes a minute at most"
    case .noMesh:
      "this weftd has no mesh; add a [mesh] section to its configuration and restart it"
    case .stopping: "weftd is stopping"
    }
  }
}

extension [String] {
  /// The first few as one text for a problem, and how many more there are; nil without any.
  package var abridged: String? {
    let shown: ArraySlice<String> = prefix(8)
    let rest: String = count > shown.count ? " and \(count - shown.count) more" : ""
    return isEmpty ? nil : shown.joined(separator: ", ") + rest
  }
}
