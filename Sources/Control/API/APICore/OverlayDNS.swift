// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The constants of Weft's DNS that attachments and the firewall need too.
package enum OverlayDNS {
  /// 169.254.87.53, the resolver address on every host. It is link-local (RFC 3927) and not used by
  /// cloud providers.
  package static let resolverAddress = IPv4Address(bits: 0xA9FE_5735)
  /// The four addresses on which the resolver answers on the overlay, for runtimes that need one
  /// per network.
  package static let resolverAddresses = IPv4Prefix(
    IPv4Address(bits: 0xA9FE_5734), clamping: 30)
  /// 169.254.87.55, the second server of proxied containers, which the host's kernel leads to an
  /// upstream server. It is one of `resolverAddresses`, so that no version of weftd forwards to it.
  package static let fallbackAddress = IPv4Address(bits: 0xA9FE_5737)
  /// The part of `resolverAddresses` that Docker's containers reach over the overlay.
  package static let dockerResolverAddresses = IPv4Prefix(resolverAddresses.network, clamping: 31)
  /// The limit for the names or addresses in one request.
  package static let countMax: Int = 64
  /// Describes a hostname in error messages.
  package static let acceptedHostname: String = "a name like c1, or c1.weave.local"
}
