// SPDX-License-Identifier: Apache-2.0

public import Forwarding

extension Engine {
  /// Closes a memif port without disconnecting its client, so that another engine can open it with
  /// `PortRequest.memifClient`. Does nothing and returns nil for any other port.
  public func releaseMemifPort(_ port: PortIndex) -> ReleasedMemifPort? {
    let open: (any PortDevice)? = device(of: port)
    guard let memif = ((open as? UserspaceUnderlayDevice)?.underlay ?? open) as? MemifDevice else {
      return nil
    }
    defer { closePort(port) }
    return memif.release()
  }
}
