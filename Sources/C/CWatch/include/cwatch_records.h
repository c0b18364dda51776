// SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-only OR BSD-2-Clause
//
// Flow and capture records, written by workers and tc programs and read by the daemon.
//
// - A location (`place`) is `Location.bits`.
// - An endpoint (`end`) is `address << 16 | port`. For IPv6, `address` is the last 32 bits, and the
//   top 16 bits are a nonzero hash of the rest.
// - A `drop` is 0, or `rule << 8 | (DropReason + 1)`.
#pragma once

#include <linux/types.h>

/// The destination location of a frame that is flooded, or dropped before lookup.
#define CWATCH_NOWHERE 0xffffffffu

/// The first 96 bits of an IPv6 address, in host byte order.
struct cwatch_prefix {
  __u32 words[3];
};

/// The flow information extracted from one frame or GSO packet.
struct cwatch_sighting {
  /// The endpoints after the sender's NAT and before the receiver's.
  __u64 source;
  __u64 destination;
  /// The original destination if it was translated, otherwise 0.
  __u64 service;
  __u32 frames;
  __u32 bytes;
  __u32 from;
  __u32 to;
  __u32 drop;
  /// The TCP sequence number.
  __u32 sequence;
  /// Scratch space for `cwatch_find`.
  __u32 slot;
  __u8 protocol;
  /// TCP flags. An ICMP echo request counts as SYN, and a reply as SYN-ACK.
  __u8 flags;
  __u8 has_data;
  __u8 is_in_kernel;
  /// IPv6 only.
  struct cwatch_prefix source_prefix, destination_prefix, service_prefix;
};

/// The bits of a flow's `marks`.
enum {
  /// The initial SYN was seen, or the flow is not TCP.
  CWATCH_OPENED = 1,
  CWATCH_RESET = 2,
  /// These three have a bit for each side.
  CWATCH_ACKNOWLEDGED = 4,
  CWATCH_FINISHED = 16,
  CWATCH_SENT_DATA = 64,
  CWATCH_BY_WORKER = 256,
  CWATCH_BY_KERNEL = 512,
};

/// A flow table entry. Two-element arrays are indexed by side; side 0 is the lower endpoint.
struct cwatch_flow {
  /// In nanoseconds of CLOCK_MONOTONIC; 0 until the flow is filled in.
  __u64 started;
  __u64 ends[2];
  __u64 service;
  /// Totals sent by each side, including drops.
  __u64 frames[2];
  __u64 bytes[2];
  __u64 dropped;
  __u32 places[2];
  /// The drop code of each side's latest frame.
  __u32 drops[2];
  __u32 marks;
  /// The SYN's sequence number.
  __u32 sequence;
  /// The index of the quota that this flow is charged to.
  __u16 holder;
  __u8 protocol;
  /// The side that opened the connection.
  __u8 client;
  /// The last reported state. Private to the sweep, as are the next two fields.
  __u32 told;
  /// When a sweep last saw new frames, and the frame count at that time.
  __u64 active;
  __u64 known_frames;
  __u64 unused;
  /// IPv6 only.
  struct cwatch_prefix prefixes[2], service_prefix;
  __u32 rest[7];
};

/// The header of a captured frame.
struct cwatch_record {
  /// In nanoseconds of CLOCK_MONOTONIC.
  __u64 time;
  __u32 length;
  /// The number of frame bytes after this header.
  __u32 captured;
  __u32 place;
  __u32 drop;
  /// 1 for egress at `place`, 0 for ingress.
  __u32 is_leaving;
  __u32 unused;
};

/// A classic BPF instruction, like `struct sock_filter`.
struct cwatch_instruction {
  __u16 code;
  __u8 if_true;
  __u8 if_false;
  __u32 constant;
};

/// The maximum number of instructions in a capture filter.
#define CWATCH_PROGRAM_LENGTH 512
/// The maximum number of locations in a capture.
#define CWATCH_PLACE_COUNT 16
