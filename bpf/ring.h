// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// The ring in which a worker's sparse frames wait (`SparseRing`; docs/internals/queues.md).
//
// The ring has a slot for each KiB. A frame takes as many slots as its charge, and its record has
// the index of its first slot. Records lie apart from the frames, so that no frame's bytes can ever
// be taken for a record.
#pragma once

#include <linux/errno.h>

#include "tables.h"

enum {
  RING_SIZE = 512,
  /// The largest charge of a frame in the ring, in KiB.
  RING_COST_MAX = 17,
  /// `BorrowedBuffer.headroom`.
  RING_HEADROOM = 64,
  /// `VIRTIO_NET_HDR_GSO_TCPV4` and `VIRTIO_NET_HDR_GSO_UDP_L4`.
  GSO_TCP = 1,
  GSO_UDP = 5,
  /// The result of `offloads_of` for a frame that only a packet socket can describe.
  UNKNOWN_OFFLOADS = -1,
};

struct ring_record {
  /// The position after the frame. Written last, so that a worker then finds the frame complete.
  __u64 end;
  /// From the lowest bit: `PortIndex.mark` (12), the result of `offloads_of` (20), the frame's
  /// length (16) and the GSO segment size (16).
  __u64 frame;
};

struct sparse_ring {
  /// 0 while the worker is awake. Otherwise 1, or the time of the last attempt to wake the worker.
  __u64 sleep;
  __u64 padding[7];
  struct ring_record records[RING_SIZE];
  /// A frame in the last slots continues past them, instead of wrapping around.
  __u8 bytes[(RING_SIZE + RING_COST_MAX) << 10];
};

/// Whether the kernel has left a checksum for the NIC to complete.
///
/// No field of `__sk_buff` tells, but `bpf_l4_csum_replace` leaves such a packet unchanged. The
/// first two bytes serve as the checksum field of that test, and are restored.
static __always_inline int is_partial(struct __sk_buff* buffer) {
  __u16 before, after;
  if (bpf_skb_load_bytes(buffer, 0, &before, 2) || bpf_l4_csum_replace(buffer, 0, 0, 1, 2) ||
      bpf_skb_load_bytes(buffer, 0, &after, 2))
    return -1;
  if (after == before)
    return 1;
  return bpf_skb_store_bytes(buffer, 0, &before, 2, 0) ? -1 : 0;
}

/// Whether a UDP packet may be a tunnel's, whose offloads apply to its inner packet.
///
/// No field of `__sk_buff` tells. `bpf_skb_adjust_room` refuses such a packet with EALREADY, before
/// it refuses an inner MAC header that exceeds the room with EINVAL. Neither changes the packet.
static __always_inline int may_be_tunnel(struct __sk_buff* buffer) {
  __u64 flags =
      BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_ENCAP_L3_IPV4 | BPF_F_ADJ_ROOM_ENCAP_L2(1);
  return bpf_skb_adjust_room(buffer, 0, BPF_ADJ_ROOM_MAC, flags) != -EINVAL;
}

/// Whether a UDP checksum field holds the sum of the pseudo-header. The kernel does not know the
/// tunnels of a virtual machine, in which the partial checksum is the inner packet's.
static __always_inline int awaits_udp_checksum(struct __sk_buff* buffer, __u32 transport) {
  __u16 addresses[16] = {}, length_and_checksum[2];
  int is_failed = transport == ETH_HLEN + 40
                      ? bpf_skb_load_bytes(buffer, ETH_HLEN + 8, addresses, 32)
                      : bpf_skb_load_bytes(buffer, ETH_HLEN + 12, addresses, 8);
  if (is_failed || bpf_skb_load_bytes(buffer, transport + 4, length_and_checksum, 4))
    return 0;
  __u32 sum = bpf_htons(IPPROTO_UDP) + length_and_checksum[0];
#pragma unroll
  for (int index = 0; index < 16; index++)
    sum += addresses[index];
  sum = (sum & 0xffff) + (sum >> 16);
  return (__u16)(sum + (sum >> 16)) == length_and_checksum[1];
}

/// Returns a frame's pending offloads, as a packet socket would report them: from the lowest bit,
/// the GSO type (4), and the start (8) and the offset (8) of a partial checksum.
///
/// Global so that it is verified once.
__attribute__((noinline)) int offloads_of(struct __sk_buff* buffer) {
  int partial = buffer->vlan_present ? -1 : is_partial(buffer);
  if (partial < 0)
    return UNKNOWN_OFFLOADS;
  if (!partial && !buffer->gso_size)
    return 0;
  // From the EtherType to IPv4's protocol.
  __u8 head[12];
  if (bpf_skb_load_bytes(buffer, ETH_HLEN - 2, head, sizeof head))
    return UNKNOWN_OFFLOADS;
  __u32 type = head[0] << 8 | head[1], is_ipv6 = type == ETH_P_IPV6;
  if (!is_ipv6 && (type != ETH_P_IP || head[2] != 0x45))
    return UNKNOWN_OFFLOADS;
  __u32 transport = ETH_HLEN + (is_ipv6 ? 40 : 20), protocol = is_ipv6 ? head[8] : head[11];
  if (protocol == IPPROTO_TCP)
    return (buffer->gso_size ? GSO_TCP : 0) | (partial ? transport << 4 | 16 << 12 : 0);
  if (protocol != IPPROTO_UDP || may_be_tunnel(buffer) ||
      (!buffer->gso_size && !awaits_udp_checksum(buffer, transport)))
    return UNKNOWN_OFFLOADS;
  return (buffer->gso_size ? GSO_UDP : 0) | (partial ? transport << 4 | 6 << 12 : 0);
}

/// Copies a frame into the slots from `start` to `end`, which the caller has reserved.
static __always_inline void fill_slots(struct sparse_ring* ring, struct __sk_buff* buffer,
                                       __u64 start, __u64 end, __u32 port_and_offloads) {
  // The Linux 6.1 verifier learns no lower bound from a comparison with 0.
  __u64 slot = start % RING_SIZE, last = buffer->len - 1ull;
  barrier_var(last);
  // The worker counts a frame of length 0 as dropped.
  __u64 length = 0;
  if (last < (RING_COST_MAX << 10) - RING_HEADROOM) {
    barrier_var(last);
    if (!bpf_skb_load_bytes(buffer, 0, &ring->bytes[(slot << 10) + RING_HEADROOM], last + 1))
      length = last + 1;
  }
  struct ring_record* record = &ring->records[slot];
  record->frame = (__u64)buffer->gso_size << 48 | length << 32 | port_and_offloads;
  // A full barrier: either the worker sees this record, or `takes_wakeup` sees the worker asleep.
  __sync_lock_test_and_set(&record->end, end);
}

/// Whether the caller must wake the worker. That holds for one frame in each clock tick, so that a
/// lost wakeup is repeated.
static __always_inline int takes_wakeup(volatile struct sparse_ring* ring) {
  __u64 sleep = ring->sleep;
  if (!sleep)
    return 0;
  __u64 now = bpf_ktime_get_coarse_ns();
  return sleep != now && __sync_val_compare_and_swap(&ring->sleep, sleep, now) == sleep;
}
