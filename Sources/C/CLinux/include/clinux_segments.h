// SPDX-License-Identifier: Apache-2.0
//
// Packet sockets whose frames may be GSO packets (PACKET_VNET_HDR). Functions return 0 or more,
// or a negated errno, and never wait.

#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

/// Messages of one call at most.
#define CLINUX_SEGMENTS_MAX 64

/// Values of `clinux_offloads.kind`.
#define CLINUX_SEGMENTS_TCP4 1
#define CLINUX_SEGMENTS_TCP6 4
#define CLINUX_SEGMENTS_UDP 5

/// What is still to be done with a frame: `struct virtio_net_hdr` (virtio 1.2, section 5.1.6), in
/// the machine's byte order.
struct clinux_offloads {
  /// Bit 0: the checksum is unfinished.
  uint8_t flags;
  /// 0 unless it is a GSO packet; bit 7 is about ECN.
  uint8_t kind;
  uint16_t header_length;
  /// Bytes of data in each segment.
  uint16_t size;
  /// Where the bytes begin that the checksum covers, and its place among them.
  uint16_t checksum_start;
  uint16_t checksum_offset;
};

/// A frame that was received.
struct clinux_received_segment {
  struct clinux_offloads offloads;
  /// Bytes of the frame; 0 if it did not fit.
  uint32_t length;
  /// What a program of tc has marked it with.
  uint32_t mark;
};

/// A frame to be sent.
struct clinux_sent_segment {
  struct clinux_offloads offloads;
  /// Its vectors, of which the first is left free for `offloads`.
  uint32_t first_vector;
  uint32_t vector_count;
  /// Frames that it stands for.
  uint32_t frame_count;
};

/// Opens a socket for the frames at an interface that have `mark` in the lower 12 bits of theirs,
/// or with `is_inverse` any other but 0.
///
/// Sockets share frames by flow if `group` is not null: the first finds -1 there, and writes what
/// the others are given.
int clinux_open_segments(int interface_index, uint32_t mark, bool is_inverse, int* group);

/// The same for frames that arrive with the tag of a VLAN, but those for the interface's own
/// address. They are read without that tag.
int clinux_open_vlan(int interface_index, uint16_t number, int* group);

/// Has an interface take the frames for a station, or with 0 for all groups, while a packet socket
/// is open; or no longer.
int clinux_set_reception(int descriptor, int interface_index, uint64_t station, bool is_wanted);

/// Has a descriptor be another socket from now on, whoever uses it; `other` is closed.
int clinux_replace_socket(int descriptor, int other);

/// Whether the kernel takes GSO packets of UDP (Linux 6.2); tried with one without a mark.
bool clinux_takes_udp_segments(int descriptor, int interface_index);

/// Receives up to `count` frames, each into `stride` bytes of `buffers`.
int clinux_receive_segments(int descriptor, void* buffers, size_t stride,
                            struct clinux_received_segment* received, uint32_t count);

/// Sends frames out of an interface; returns how many of those they stand for were not taken.
uint32_t clinux_send_segments(int descriptor, int interface_index, struct iovec* vectors,
                              struct clinux_sent_segment* segments, uint32_t count);
