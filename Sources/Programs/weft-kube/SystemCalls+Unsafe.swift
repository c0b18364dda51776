// SPDX-License-Identifier: Apache-2.0

import CCurl
import FoundationEssentials
import Glibc
import Inet
import Reports
import Synchronization

/// What is asked of the kernel.
///
/// Sound: texts and bytes are lent for the length of a call. The list of interfaces is read before
/// it is freed, and an address is read as one of IPv4 only if its family says so. The
/// arguments of a program are freed after it is started.
enum SystemCalls {
  private static let isStopRequested: Atomic<Bool> = Atomic(false)

  /// Whether SIGTERM or SIGINT has come since `delayEndOnSignals`.
  static var isEnding: Bool { isStopRequested.load(ordering: .relaxed) }

  /// Has SIGTERM and SIGINT end the process, also the first one of a container.
  ///
  /// There is nothing to save: all that it knows it can ask for again.
  static func endOnSignals() {
    for number in [SIGTERM, SIGINT] { signal(number) { _exit(128 + $0) } }
    signal(SIGPIPE, SIG_IGN)
  }

  /// Leaves the process 5 s after these signals for its last words.
  static func delayEndOnSignals() {
    // A handler must not be the one that makes it.
    isStopRequested.store(false, ordering: .relaxed)
    signal(SIGALRM) { _ in _exit(128 + SIGTERM) }
    for number in [SIGTERM, SIGINT] {
      signal(number) { _ in
        SystemCalls.isStopRequested.store(true, ordering: .relaxed)
        alarm(5)
      }
    }
  }

  /// Starts a program of the `PATH`; returns its process.
  static func start(_ words: [String]) throws(KubeError) -> pid_t {
    let arguments: [UnsafeMutablePointer<CChar>?] = unsafe words.map { unsafe strdup($0) } + [nil]
    defer { for index in words.indices { unsafe free(arguments[index]) } }
    var process: pid_t = 0
    let code: Int32 = unsafe posix_spawnp(&process, words[0], nil, nil, arguments, [nil])
    guard code == 0 else {
      throw KubeError("\(words[0]) cannot be started: \(unsafe String(cString: strerror(code)))")
    }
    return process
  }

  /// Ends a process of `start`; returns whether it ended well.
  static func end(_ process: pid_t) -> Bool {
    var status: Int32 = 0
    kill(process, SIGTERM)
    return unsafe waitpid(process, &status, 0) == process && status == 0
  }

  /// Opens a file for `flock`, until the process ends; nil if that cannot be done.
  static func openLock(_ path: String) -> Int32? {
    let file: Int32 = unsafe open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    return file >= 0 ? file : nil
  }

  /// Locks such a file; false if another process is in the way.
  static func lock(_ file: Int32, isShared: Bool = false) -> Bool {
    flock(file, (isShared ? LOCK_SH : LOCK_EX) | LOCK_NB) == 0 || errno != EWOULDBLOCK
  }

  /// Gives the kernel the memory that is free.
  static func trimMemory() { ccurl_trim_memory() }

  /// Removes a file, or a folder with all in it, if it is there.
  static func remove(_ path: String) throws(KubeError) {
    guard identity(ofFile: path) != nil else { return }
    do { try FileManager.default.removeItem(atPath: path) } catch { throw failure("removed", path) }
    Log.info("removed \(path)")
  }

  /// Writes a line to standard error.
  static func logError(_ text: String) {
    let shown: String = TerminalSanitiser.lines(text) + "\n"
    _ = unsafe write(STDERR_FILENO, shown, shown.utf8.count)
  }

  /// Does nothing for a while.
  static func sleep(_ time: Duration) { usleep(UInt32(clamping: Int(time / .microseconds(1)))) }

  /// What differs once a file is made anew; nil if there is none.
  static func identity(ofFile path: String) -> [Int]? {
    var facts = stat()
    guard unsafe stat(path, &facts) == 0 else { return nil }
    return [Int(truncatingIfNeeded: facts.st_ino), facts.st_ctim.tv_sec, facts.st_ctim.tv_nsec]
  }

  /// All of a file.
  static func read(_ path: String) throws(KubeError) -> Data {
    guard unsafe access(path, R_OK) == 0, let data = try? Data(contentsOf: URL(filePath: path))
    else { throw failure("read", path) }
    return data
  }

  /// Writes a file so that others see the old one or all of the new one, also after a crash.
  static func replace(_ path: String, with contents: Data, mode: UInt32) throws(KubeError) {
    let draft = path + ".new"
    unsafe unlink(draft)
    let file = unsafe open(draft, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw failure("written", path) }
    defer { unsafe unlink(draft) }
    do {
      // Before it has its name: a program cannot be started while it is open for writing.
      defer { close(file) }
      var rest = contents
      while !rest.isEmpty {
        let count = unsafe rest.withUnsafeBytes { unsafe write(file, $0.baseAddress, $0.count) }
        guard count > 0 else { throw failure("written", path) }
        rest = rest.dropFirst(count)
      }
      guard fchmod(file, mode) == 0, fsync(file) == 0 else { throw failure("written", path) }
    }
    guard unsafe rename(draft, path) == 0 else { throw failure("written", path) }
  }

  /// The interface that has an address; nil if none has, or the loopback.
  static func interface(with address: UnderlayAddress) -> String? {
    var first: UnsafeMutablePointer<ifaddrs>?
    guard unsafe getifaddrs(&first) == 0 else { return nil }
    defer { unsafe freeifaddrs(first) }
    var next = unsafe first
    while let entry = unsafe next?.pointee {
      unsafe next = entry.ifa_next
      guard let own = unsafe entry.ifa_addr,
        unsafe own.pointee.sa_family == (address.isIPv6 ? AF_INET6 : AF_INET),
        unsafe entry.ifa_flags & UInt32(IFF_LOOPBACK) == 0
      else { continue }
      // Where `sockaddr_in6` and `sockaddr_in` have it.
      let bytes = unsafe UnsafeRawBufferPointer(
        start: UnsafeRawPointer(own) + (address.isIPv6 ? 8 : 4), count: address.bytes.count)
      guard unsafe Array(bytes) == address.bytes else { continue }
      // After a colon comes the label of the address.
      let label = unsafe String(cString: entry.ifa_name)
      return String(label.prefix { $0 != ":" })
    }
    return nil
  }

  private static func failure(_ verb: String, _ path: String) -> KubeError {
    let reason = unsafe String(cString: strerror(errno))
    return KubeError("\(path) cannot be \(verb): \(reason); check the volumes of the pod")
  }
}
