// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Why an underlay socket runs in copy mode instead of zero-copy mode.
public enum CopyModeReason: Sendable, Equatable, CustomStringConvertible {
  /// Generic XDP cannot support zero-copy.
  case genericMode
  /// The zero-copy bind failed with errno `number`. `needsMultiBuffer` depends on the MTU.
  case refused(queue: Int, number: CInt, needsMultiBuffer: Bool)

  public var description: String {
    guard case .refused(let queue, let number, let needsMultiBuffer) = self else {
      return "no zero-copy, which needs native mode"
    }
    let which: String = queue == 0 ? "" : " on queue \(queue)"
    return
      "no zero-copy\(which), \(Self.explanation(of: number, needsMultiBuffer: needsMultiBuffer))"
  }

  private static func explanation(of number: CInt, needsMultiBuffer: Bool) -> String {
    switch number {
    case EOPNOTSUPP where needsMultiBuffer:
      """
      EOPNOTSUPP: the driver does not support it, at least not with multi-buffer frames; try an \
      MTU of 3000 or less
      """
    case EOPNOTSUPP:
      """
      EOPNOTSUPP: this kernel's driver does not support it, as no veth does; for a NIC, use a \
      newer kernel or another model
      """
    case EINVAL:
      "EINVAL: rejected by the driver; for virtio-net set iommu_platform=on in the hypervisor, for "
        + "other NICs use only combined queues (ethtool -L) and an MTU of 3000 or less"
    case ENOMEM: "ENOMEM: the frames cannot be mapped for DMA, so lower workers.frames"
    case ENOBUFS:
      "ENOBUFS: the frames cannot be locked once more, so give weftd CAP_IPC_LOCK or "
        + "LimitMEMLOCK=infinity"
    case EBUSY: "EBUSY: the queue was still bound to another socket; restart weftd"
    default: "errno \(number): \(errorText(number)); see the kernel log"
    }
  }
}
