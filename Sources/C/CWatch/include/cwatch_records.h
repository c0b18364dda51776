// SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-only OR BSD-2-Clause
//
// What workers and tc programs write of connections and frames, and the daemon reads. A place is
// `Location.bits`; an end is an address of IPv4 above 16 bits of port; a drop is 0, or one more
// than a `DropReason` below the number of the rule, which begins at bit 8. An end of IPv6 has the
// last 32 bits of its address there, and above them 16 that depend on the others and are not 0.
#pragma once

#include <linux/types.h>

/// The place of a frame that is flooded or dropped before its receiver is known.
#define CWATCH_NOWHERE 0xffffffffu

/// The first 96 bits of an address of IPv6, in the machine's byte order.
struct cwatch_prefix {
  __u32 words[3];
};

/// What one frame, or GSO packet, tells of its connection.
struct cwatch_sighting {
  /// As between the two containers' ports: behind the sender's NAT, and before the receiver's.
  __u64 source;
  __u64 destination;
  /// The end that the sender had asked for, if that is another one; else 0.
  __u64 service;
  __u32 frames;
  __u32 bytes;
  __u32 from;
  __u32 to;
  __u32 drop;
  /// The sequence number of TCP.
  __u32 sequence;
  /// Of `cwatch_count` alone.
  __u32 slot;
  __u8 protocol;
  /// Those of TCP; a request for an echo has SYN, and its reply SYN and ACK.
  __u8 flags;
  __u8 has_data;
  __u8 is_in_kernel;
  /// Only of IPv6.
  struct cwatch_prefix source_prefix, destination_prefix, service_prefix;
};

/// The bits of a flow's `marks`.
enum {
  /// Its first SYN was seen, or it is not TCP.
  CWATCH_OPENED = 1,
  CWATCH_RESET = 2,
  /// These three have a bit for each side.
  CWATCH_ACKNOWLEDGED = 4,
  CWATCH_FINISHED = 16,
  CWATCH_SENT_DATA = 64,
  CWATCH_BY_WORKER = 256,
  CWATCH_BY_KERNEL = 512,
};

/// A connection. Pairs are by side; side 0 is that of the lower end.
struct cwatch_flow {
  /// In nanoseconds of CLOCK_MONOTONIC; 0 until the flow is filled in.
  __u64 started;
  __u64 ends[2];
  __u64 service;
  /// What each side has sent, with what was dropped.
  __u64 frames[2];
  __u64 bytes[2];
  __u64 dropped;
  __u32 places[2];
  /// What became of each side's last frame.
  __u32 drops[2];
  __u32 marks;
  /// That of its SYN.
  __u32 sequence;
  /// Whose share of the table it takes.
  __u16 holder;
  __u8 protocol;
  /// The side that opened it.
  __u8 client;
  /// From here on the sweep's own: what it has last told of the flow.
  __u32 told;
  /// When it last found more frames, and how many.
  __u64 active;
  __u64 known_frames;
  __u64 unused;
  /// Only of IPv6, and not the sweep's.
  struct cwatch_prefix prefixes[2], service_prefix;
  __u32 rest[7];
};

/// What precedes the bytes of a captured frame.
struct cwatch_record {
  /// In nanoseconds of CLOCK_MONOTONIC.
  __u64 time;
  __u32 length;
  /// The bytes of it that follow.
  __u32 captured;
  __u32 place;
  __u32 drop;
  /// Whether it leaves at the place; else it came in there.
  __u32 is_leaving;
  __u32 unused;
};

/// An instruction of classic BPF, as `struct sock_filter`.
struct cwatch_instruction {
  __u16 code;
  __u8 if_true;
  __u8 if_false;
  __u32 constant;
};

/// Instructions of a capture's filter at most.
#define CWATCH_PROGRAM_LENGTH 512
/// Places that a capture can be about.
#define CWATCH_PLACE_COUNT 16
