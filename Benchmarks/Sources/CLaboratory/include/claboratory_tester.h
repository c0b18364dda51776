// SPDX-License-Identifier: Apache-2.0
//
// A single-port RFC 2544 tester: the data path of `pktbench send`, `sink` and `reflect`. See
// tester_wire.h for the protocol.
//
// Not thread-safe. Addresses are in host byte order; a MAC address has its first byte most
// significant. Times are CLOCK_MONOTONIC nanoseconds.

#pragma once

#include <stdbool.h>
#include <stdint.h>

/// Frame length limits in bytes, excluding the FCS.
#define TESTER_LENGTH_MIN 60
#define TESTER_LENGTH_MAX 1518
#define TESTER_FLOWS_MAX 1000000
/// The size of a message buffer, including the terminating NUL.
#define TESTER_SENTENCE_LENGTH 768

/// A MAC address and an IPv4 address.
struct tester_station {
  uint64_t mac;
  uint32_t address;
};

/// Receive counters of one test run.
struct tester_tally {
  /// Intact frames, excluding duplicates.
  uint64_t frames, bytes;
  /// Intact frames that arrived out of order within their flow.
  uint64_t reordered;
  /// Not included in `frames`.
  uint64_t duplicates, damaged;
  /// Frames of any kind that the port dropped during the run.
  uint64_t port_drops;
  /// Frames sent back by a reflector.
  uint64_t reflected;
  /// The time between the first and the last frame.
  uint64_t nanoseconds;
};

/// The kind of peer that responded to a sender.
enum tester_peer {
  TESTER_NOBODY,
  TESTER_SINK,
  TESTER_REFLECTOR,
  /// A plain loopback, such as testpmd in macswap mode.
  TESTER_LOOP,
  /// A sink or reflector that is serving another sender.
  TESTER_BUSY,
};

/// The state of a test run at the receiver.
enum tester_phase { TESTER_WAITING, TESTER_RUNNING, TESTER_ENDED, TESTER_CLOSED };

/// A snapshot of a tester's counters and state.
struct tester_state {
  /// Port totals, including non-test traffic.
  uint64_t port_received, port_sent, port_drops;
  /// Frames of this run that the sender's port accepted, and how many of them it then dropped.
  uint64_t sent, unsent;
  /// Valid on the sender only.
  uint64_t sent_bytes, sending_nanoseconds;
  /// The local receive counters, and those that the peer reported to the sender.
  struct tester_tally tally, reported;
  /// The number of counter reports received from the peer.
  uint64_t report_count;
  /// When the last frame of the run arrived.
  uint64_t last_heard;
  /// The peer's addresses. On a sender, the MAC address is 0 until ARP resolves it.
  struct tester_station other;
  enum tester_peer peer;
  enum tester_phase phase;
  /// Whether the link is up, and whether it is permanently down.
  bool is_up, is_gone;
};

/// A sender's parameters for one test run.
struct tester_order {
  /// A nonzero 24-bit run ID, included in each frame.
  uint32_t run;
  uint32_t flows;
  /// Frames per second, or 0 for no limit.
  double rate;
  /// The run ends when either limit is reached.
  uint64_t count, nanoseconds;
  /// The maximum number of overdue frames to catch up on, or 0 for no limit.
  uint64_t backlog;
};

/// Control messages from the sender.
enum tester_message { TESTER_BEGIN = 1, TESTER_END, TESTER_CLOSE };

struct tester;

// The open functions write a port description to `sentence`, or an error if they return NULL.

/// Opens all queues of an interface with AF_XDP. The XDP program is detached on exit.
struct tester* tester_open_xdp(const char* interface, uint32_t queue_count, char* sentence);
/// Opens a DPDK device through libweft-dpdk.so. At most once per process.
struct tester* tester_open_dpdk(const char* name, const char* devargs, char* sentence);
/// Connects to a memif server. Exits the process if the connection fails.
struct tester* tester_open_memif(const char* socket, char* sentence);

void tester_close(struct tester*);

/// Adds a MAC address to a NIC's receive filter until the process exits.
bool tester_admit_mac(int interface, uint64_t mac);

/// The port's own MAC address; 0 if it has none.
uint64_t tester_port_mac(const struct tester*);
/// Sets the tester's own addresses, for which it answers ARP requests.
void tester_set_station(struct tester*, struct tester_station);
struct tester_state tester_read(struct tester*);
/// Receives until the timeout or, on a receiver, until the run closes.
void tester_listen(struct tester*, uint64_t nanoseconds);

// Sender functions.

/// Sets the destination and makes the tester a sender.
void tester_aim(struct tester*, struct tester_station);
/// Sends an ARP request. The reply sets the MAC address in `tester_state.other`.
void tester_resolve(struct tester*, uint32_t next_hop);
/// Adds a frame to the round-robin send list: a sequence-numbered datagram, or a captured frame
/// whose MAC addresses are rewritten. The kinds must not be mixed. Returns false if out of memory
/// or the length is out of range.
bool tester_add_datagram(struct tester*, uint32_t length);
bool tester_add_captured(struct tester*, const uint8_t* bytes, uint32_t length);
/// Resets the counters for a new run.
void tester_prepare(struct tester*, struct tester_order);
void tester_say(struct tester*, enum tester_message);
/// Sends for up to `nanoseconds`. Returns false once the run is complete.
bool tester_send(struct tester*, uint64_t nanoseconds);
/// The count and upper bound of an RTT histogram bucket (see load.h); 0 past the last bucket.
uint64_t tester_bucket_count(const struct tester*, uint32_t bucket);
uint64_t tester_bucket_limit(uint32_t bucket);

// Receiver functions.

/// Enables reflection of test frames and other IPv4 UDP sent to the tester's MAC address.
void tester_set_reflecting(struct tester*, bool);
/// Leaves the current run so that the next sender is accepted.
void tester_await_run(struct tester*);
