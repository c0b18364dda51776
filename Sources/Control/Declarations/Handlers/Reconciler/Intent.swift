// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import DNSAPI
internal import HostAPI
internal import Inet

/// Something that is wanted on this host, with its source and its progress.
final class Intent {
  enum Content: Sendable {
    /// What both a file and a command can ask for, in the form of the file.
    case declarable(Declaration.Content)
    /// Several addresses of this host, of which it gets all or none.
    case hostAddresses(ExposeHostRequest)
    /// A DNS name for an external machine.
    case name(DNSRecordRequest)
    /// What the labels of a service, an import or a published port need.
    case address(for: AddressUser, in: IPv4Prefix)
  }

  enum Source {
    /// The intent lasts as long as its declaration, and is tried again after an error.
    case file(Declaration)
    /// The intent ends with its `outcome`. With `exists`, it changes or restores what is there.
    case command(exists: Bool)
    /// Like a command, from a label or another component.
    case component
  }

  let content: Content
  let source: Source
  /// The result of a command or a component's request: the addresses of the host, or the subnet of
  /// a network.
  var outcome: Result<[IPv4Prefix], ControlPlaneError>?

  /// What `outcome` has on success.
  var addresses: [IPv4Prefix] = []
  var orders: [AddressOrder] = []
  /// The value of `IntentLedger.seconds` at the last order.
  var orderedAt: Int?
  /// How many allocated addresses have turned out to be in use.
  var conflictCount: Int = 0
  /// The last lookup of an import's target, and the time at which a failed one is repeated.
  var lookup: (result: Result<IPv4Address, ControlPlaneError>, retryAt: Int)?
  /// When a command began to wait for the hosts to agree on a network.
  var agreementStart: Duration?
  /// Whether a declared name or host address has been set since the files were last read.
  var isConfirmed: Bool = false

  init(_ content: Content, from source: Source) {
    (self.content, self.source) = (content, source)
  }

  var declaration: Declaration? { if case .file(let one) = source { one } else { nil } }
  var isCommand: Bool { if case .command = source { true } else { false } }
  var exists: Bool { if case .command(exists: true) = source { true } else { false } }
}

/// How far an intent has come. The strings give the reason.
enum IntentState: Equatable, Sendable {
  case inEffect
  /// The intent is expected to take effect by itself.
  case waiting(String)
  /// Another host's definition, or another owner's claim, applies instead.
  case overruled(String)
  case withoutEffect(String)

  var reason: String? {
    switch self {
    case .inEffect: nil
    case .waiting(let reason), .overruled(let reason), .withoutEffect(let reason): reason
    }
  }

  var isWaiting: Bool { if case .waiting = self { true } else { false } }
}

extension ControlPlaneError {
  var awaitsAddress: Bool { if case .addressAwaited = self { true } else { false } }

  /// Whether the error is expected to pass by itself.
  var isWait: Bool { if case .pending = self { true } else { awaitsAddress } }
}
