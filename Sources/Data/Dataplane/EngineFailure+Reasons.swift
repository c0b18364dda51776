// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Glibc
public import Inet
public import Tables
public import XDP

/// Data plane errors, each with advice for the user.
extension EngineFailure {
  public static func workerCount(_ count: Int) -> EngineFailure {
    EngineFailure(
      """
      invalid worker count \(count); list 1 to \(Engine.workerCountMax) cores under [workers] cores
      """)
  }

  public static func thread(core: Int, number: CInt) -> EngineFailure {
    let advice =
      switch number {
      case EINVAL: "; give cores under [workers] cores that weftd may run on"
      case EAGAIN: "; raise the limit of threads (TasksMax= in its unit, ulimit -u)"
      default: ""
      }
    return EngineFailure(
      "starting the worker of core \(core) failed: \(errorText(number))\(advice)")
  }

  public static func event(number: CInt) -> EngineFailure {
    EngineFailure("creating an eventfd failed: \(errorText(number))\(advice(number))")
  }

  /// Duplicating a file descriptor failed.
  static func descriptor(of what: String, number: CInt) -> EngineFailure {
    EngineFailure("\(what) cannot be kept open: \(errorText(number))\(advice(number))")
  }

  public static func memory(_ error: MemoryError) -> EngineFailure {
    EngineFailure(error.description, mayFollowAttach: true)
  }

  /// Opening an AF_XDP socket failed.
  public static func socket(_ error: XDPError) -> EngineFailure {
    EngineFailure(error.description, mayFollowAttach: true)
  }

  public static func datagramSocket(
    address: UnderlayAddress, udpPort: UInt16, number: CInt
  ) -> EngineFailure {
    EngineFailure(
      "UDP port \(udpPort) of \(address) cannot be bound: \(errorText(number))\(advice(number))")
  }

  public static func tooManyUDPPorts(limit: Int) -> EngineFailure {
    EngineFailure(
      "all \(limit) UDP ports of a port are in use; disconnect from peers with a port of their own")
  }

  /// Loading an XDP program or updating its maps failed.
  public static func program(_ error: ProgramError) -> EngineFailure {
    EngineFailure(error.description, mayFollowAttach: true)
  }

  public static func attach(_ error: AttachError) -> EngineFailure {
    EngineFailure(error.description)
  }

  /// Generic XDP was requested on an interface that requires native mode.
  public static func genericUnfit(interface: String) -> EngineFailure {
    EngineFailure(
      "generic XDP drops packets that kernel sockets send over a veth pair like \(interface); use "
        + "native mode or sockets")
  }

  public static func tooManyPorts(limit: Int) -> EngineFailure {
    EngineFailure("all \(limit) ports are in use; detach a container first", mayFollowAttach: true)
  }

  public static func tooFewChunks(portCount: Int, chunkCount: Int) -> EngineFailure {
    EngineFailure(
      "\(chunkCount) chunks per worker support at most \(portCount) ports; raise [workers] frames, "
        + "or detach a container first",
      mayFollowAttach: true)
  }

  /// The veth peer could not send self-test frames.
  public static func selfTest(interface: String, problem: String) -> EngineFailure {
    EngineFailure(
      "test frames to \(interface) cannot be sent: \(problem); both ends of the pair must be there"
        + " and up",
      mayFollowAttach: true)
  }

  /// The self-test failed in every XDP mode tried.
  public static func noModeCarries(interface: String, failures: String) -> EngineFailure {
    EngineFailure(
      "\(interface) does not carry test frames to AF_XDP sockets: \(failures); look for what else"
        + " takes or drops its frames (tc filter, nft, another XDP program), or update the kernel",
      mayFollowAttach: true)
  }

  /// The port cannot receive ESP, because it is closed or lacks the underlay's XDP program.
  public static func noProgramForESP(_ port: PortIndex) -> EngineFailure {
    EngineFailure(
      "port \(port.number) cannot receive ESP: only an open underlay with an XDP program can, and a"
        + " port of UDP sockets never")
  }

  public static func workerUnresponsive(_ worker: Int) -> EngineFailure {
    EngineFailure("worker \(worker) does not answer; restart weftd", mayFollowAttach: true)
  }

  /// Returns advice for an errno from binding a UDP port or opening a descriptor.
  private static func advice(_ number: CInt) -> String {
    switch number {
    case EADDRINUSE:
      "; it is in use, perhaps by another weftd or Weave's router: stop that process (see ss "
        + "-lunp), or configure another port"
    case EADDRNOTAVAIL: "; give an address of this host, or 0.0.0.0 for all of them"
    case EACCES: "; ports below 1024 need CAP_NET_BIND_SERVICE"
    case EMFILE, ENFILE: "; raise the limit of open files (LimitNOFILE= in its unit, ulimit -n)"
    default: ""
    }
  }
}
