// SPDX-License-Identifier: Apache-2.0
//
// A tester (RFC 2544) on one port: what `pktbench send`, `sink` and `reflect` do for each frame.
// tester_wire.h has what two of them say to each other.
//
// One thread at a time uses a tester. Addresses are in host byte order, a MAC address with its
// first byte highest. Times are nanoseconds of CLOCK_MONOTONIC.

#pragma once

#include <stdbool.h>
#include <stdint.h>

/// Bytes of a frame, without frame check sequence.
#define TESTER_LENGTH_MIN 60
#define TESTER_LENGTH_MAX 1518
#define TESTER_FLOWS_MAX 1000000
/// Bytes of a buffer for a sentence, with its terminating zero.
#define TESTER_SENTENCE_LENGTH 768

/// A MAC address and an IPv4 address.
struct tester_station {
  uint64_t mac;
  uint32_t address;
};

/// What has arrived of one run.
struct tester_tally {
  /// Those that were intact, each once.
  uint64_t frames, bytes;
  /// Of these, the ones that came after a later one of their flow.
  uint64_t reordered;
  /// Neither is among `frames`.
  uint64_t duplicates, damaged;
  /// Frames of any kind for which the port had no room meanwhile.
  uint64_t port_drops;
  /// Those that a reflector has got rid of.
  uint64_t reflected;
  /// From the first to the last.
  uint64_t nanoseconds;
};

/// Who has answered a sender.
enum tester_peer {
  TESTER_NOBODY,
  TESTER_SINK,
  TESTER_REFLECTOR,
  /// Somebody who sends everything back unread, such as testpmd with macswap.
  TESTER_LOOP,
  /// A sink or a reflector that is in another sender's run.
  TESTER_BUSY,
};

/// Where a receiver is in a run.
enum tester_phase { TESTER_WAITING, TESTER_RUNNING, TESTER_ENDED, TESTER_CLOSED };

/// All that a tester knows.
struct tester_state {
  /// All frames of the port, also those that are no load.
  uint64_t port_received, port_sent, port_drops;
  /// Of the present run: the frames that the sender's port took, and those that it dropped then.
  uint64_t sent, unsent;
  /// Only a sender knows their bytes, and the time that it took.
  uint64_t sent_bytes, sending_nanoseconds;
  /// What has arrived here, and what a sender was told by its peer.
  struct tester_tally tally, reported;
  /// Answers to a sender's question for the tally.
  uint64_t report_count;
  /// When the last frame of the run arrived.
  uint64_t last_heard;
  /// The other end; a sender's has no MAC address until ARP has found it.
  struct tester_station other;
  enum tester_peer peer;
  enum tester_phase phase;
  /// Whether frames can leave; whether they never will again.
  bool is_up, is_gone;
};

/// What a sender is to do in one run.
struct tester_order {
  /// Tells its frames from those of other runs; 24 bits, not 0.
  uint32_t run;
  uint32_t flows;
  /// Frames a second; 0: as many as the port takes.
  double rate;
  /// It ends after so many frames or so much time.
  uint64_t count, nanoseconds;
  /// Frames by which it may be behind its pace and still catch up; 0: any number.
  uint64_t backlog;
};

/// What a sender says besides its load.
enum tester_message { TESTER_BEGIN = 1, TESTER_END, TESTER_CLOSE };

struct tester;

// Each gives null and says why in `sentence`, or else describes the port there.

/// All queues of an interface by AF_XDP; its XDP program goes with the process.
struct tester* tester_open_xdp(const char* interface, uint32_t queue_count, char* sentence);
/// A device of DPDK, by libweft-dpdk.so; once in a process.
struct tester* tester_open_dpdk(const char* name, const char* devargs, char* sentence);
/// As the client of a memif server; a failure to connect ends the process with a sentence.
struct tester* tester_open_memif(const char* socket, char* sentence);

void tester_close(struct tester*);

/// Has a NIC's filter pass frames for one more MAC address, until this process ends.
bool tester_admit_mac(int interface, uint64_t mac);

/// The port's own MAC address; 0 if it has none.
uint64_t tester_port_mac(const struct tester*);
/// Who it is. It answers ARP for that address.
void tester_set_station(struct tester*, struct tester_station);
struct tester_state tester_read(struct tester*);
/// Takes what arrives for so long, or until a receiver's run closes.
void tester_listen(struct tester*, uint64_t nanoseconds);

// A sender.

/// Whom it sends to, and from now on it is a sender.
void tester_aim(struct tester*, struct tester_station);
/// Asks by ARP; the answer becomes the MAC address of `other`.
void tester_resolve(struct tester*, uint32_t next_hop);
/// Appends to the frames that take turns: a datagram that is numbered, or a frame of a capture,
/// which gets our MAC addresses. All have to be of one kind. False if there is no memory, or if the
/// length is out of range.
bool tester_add_datagram(struct tester*, uint32_t length);
bool tester_add_captured(struct tester*, const uint8_t* bytes, uint32_t length);
/// Forgets the last run.
void tester_prepare(struct tester*, struct tester_order);
void tester_say(struct tester*, enum tester_message);
/// Sends for so long; returns whether more is to be sent.
bool tester_send(struct tester*, uint64_t nanoseconds);
/// Round trips of the run in a bucket of load.h, and the longest time in it; 0 past the last.
uint64_t tester_bucket_count(const struct tester*, uint32_t bucket);
uint64_t tester_bucket_limit(uint32_t bucket);

// A receiver.

/// Whether it sends back what is for its MAC address: a run's load, and any UDP over IPv4.
void tester_set_reflecting(struct tester*, bool);
/// Leaves the present run, and takes the next sender's.
void tester_await_run(struct tester*);
