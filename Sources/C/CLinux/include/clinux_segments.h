// SPDX-License-Identifier: Apache-2.0
//
// Packet sockets whose frames may be GSO packets (PACKET_VNET_HDR). Functions return 0 or more,
// or a negated errno, and never wait.

#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

/// The maximum number of messages per call.
#define CLINUX_SEGMENTS_MAX 64

/// Values of `clinux_offloads.kind`.
#define CLINUX_SEGMENTS_TCP4 1
#define CLINUX_SEGMENTS_TCP6 4
#define CLINUX_SEGMENTS_UDP 5

/// A frame's pending offloads: `struct virtio_net_hdr` (virtio 1.2, section 5.1.6), in host byte
/// order.
struct clinux_offloads {
  /// Bit 0: the checksum is partial.
  uint8_t flags;
  /// The GSO type, or 0. Bit 7 is the ECN flag.
  uint8_t kind;
  uint16_t header_length;
  /// The GSO segment payload size.
  uint16_t size;
  /// The start of the checksummed bytes, and the checksum field's offset from there.
  uint16_t checksum_start;
  uint16_t checksum_offset;
};

struct clinux_received_segment {
  struct clinux_offloads offloads;
  /// The frame length, or 0 if the frame was truncated.
  uint32_t length;
  /// The skb mark set by a tc program.
  uint32_t mark;
};

struct clinux_sent_segment {
  struct clinux_offloads offloads;
  /// The frame's range in the iovec array. The first entry is reserved for `offloads`.
  uint32_t first_vector;
  uint32_t vector_count;
  /// The number of frames after segmentation.
  uint32_t frame_count;
  /// The socket that sends the frame.
  int descriptor;
};

/// Opens a punt socket that receives nothing before `clinux_admit_segments`. Between binding and
/// joining its group, the socket would otherwise get a copy of every frame.
///
/// Joins a fanout group, in which the skb hash is the index of a frame's socket. If `*group` is -1,
/// creates a group and stores its ID.
int clinux_open_segments(int interface_index, int* group);

/// Admits the frames whose skb mark has `mark` in its low 12 bits or, with `is_inverse`, any other
/// value. Frames with 0 there are never admitted.
int clinux_admit_segments(int descriptor, uint32_t mark, bool is_inverse);

/// Opens a packet socket that only sends.
int clinux_open_segment_sender(void);

/// Returns the memory, in bytes, of a socket's packets that a qdisc or driver still holds.
uint32_t clinux_unsent_length(int descriptor);

/// Like `clinux_open_segments`, for one VLAN's incoming frames, with the tag stripped. Excludes
/// frames for the interface's own MAC address. The kernel's flow hash selects the socket, and
/// `group` may be NULL.
int clinux_open_vlan(int interface_index, uint16_t number, int* group);

/// Adds or drops the socket's membership for a unicast MAC address, or for all multicast if
/// `station` is 0.
int clinux_set_reception(int descriptor, int interface_index, uint64_t station, bool is_wanted);

/// Atomically makes `descriptor` refer to the socket `other`, and closes `other`.
int clinux_replace_socket(int descriptor, int other);

/// Probes for UDP GSO on packet sockets (Linux 6.2) by sending an unmarked packet.
bool clinux_takes_udp_segments(int descriptor, int interface_index);

/// Receives up to `count` frames, each into `stride` bytes of `buffers`.
int clinux_receive_segments(int descriptor, void* buffers, size_t stride,
                            struct clinux_received_segment* received, uint32_t count);

/// Discards up to `CLINUX_SEGMENTS_MAX` received frames. Returns false if more may be left.
bool clinux_discard_segments(int descriptor);

/// Sends frames on an interface. Returns the number dropped, counting each GSO segment.
uint32_t clinux_send_segments(int interface_index, struct iovec* vectors,
                              struct clinux_sent_segment* segments, uint32_t count);
