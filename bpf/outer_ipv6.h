// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// IPv6 outer headers and their mandatory UDP checksum (RFC 8200, section 8.1).
//
// BPF cannot request a per-segment outer checksum for GSO packets, but the kernel's VXLAN driver
// can. GSO packets therefore pass through the encap device, a VXLAN interface in the decap device's
// namespace, and return in `leave_encap_device`.

#pragma once

#include "flow_hash.h"
#include "switch.h"
#include "traffic_class.h"

/// The outer headers, padded so that the IPv6 header is 8-byte aligned.
struct __attribute__((aligned(8))) ipv6_outer {
  __u16 unused;
  __u16 ethernet[7];
  struct ipv6hdr ip;
  struct udphdr udp;
  __be32 flags;
  __be32 network;
};

enum {
  LOST = -2,
  IPV6_HEADERS_LENGTH = ETH_HLEN + sizeof(struct ipv6hdr),
  /// The step size and length limit of `sum_between`, in bytes.
  SUM_STEP = 64,
  SUM_LENGTH_MAX = 1 << 14,
  /// Within the encap device, the flow label holds this marker bit, ECN and the destination
  /// location.
  LABEL_MARK = 1 << 19,
  LABEL_ECN_SHIFT = 17,
  LABEL_LOCATION = (1 << LABEL_ECN_SHIFT) - 1,
};

/// The time until which a TCP stream may have segments queued in the encap device, indexed by the
/// low bits of the outer source port.
MAP(encap_ends, BPF_MAP_TYPE_ARRAY, 0, 1024, __u32, __u64);

static __always_inline __u16 folded(__u64 sum) {
  sum = (sum & 0xffffffff) + (sum >> 32);
  sum = (sum & 0xffff) + (sum >> 16);
  sum = (sum & 0xffff) + (sum >> 16);
  return sum + (sum >> 16);
}

/// Returns the ones' complement sum (RFC 1071) of a byte range, or -1 on failure.
///
/// This and the following functions are global so that each is verified once.
__attribute__((noinline)) int sum_between(struct __sk_buff* buffer, __u32 start, __u32 end) {
  __u64 sum = 0;
  for (__u32 done = 0; done <= SUM_LENGTH_MAX; done += SUM_STEP) {
    __u32 words[SUM_STEP / 4] = {};
    __u64 count = end - start - done;
    int is_last = count <= SUM_STEP;
    count = is_last ? count - 1 : SUM_STEP - 1;
    // Keep the range visible to the verifier.
    barrier_var(count);
    if (bpf_skb_load_bytes(buffer, start + done, words, (count & (SUM_STEP - 1)) + 1))
      return -1;
#pragma unroll
    for (int index = 0; index < SUM_STEP / 4; index++)
      sum += words[index];
    if (is_last)
      return folded(sum);
  }
  return -1;
}

/// Returns the ones' complement sum of a frame, or of a full GSO segment, as it will be on the
/// wire.
///
/// With a partial checksum, the covered bytes will sum to the complement of the pseudo-header, so
/// the payload need not be read (local checksum offload).
static __always_inline int sum_on_wire(struct __sk_buff* buffer, const struct segments* frames,
                                       __u32 length) {
  __u8 first;
  __be16 field;
  int is_tcp = frames->protocol == IPPROTO_TCP;
  if ((!is_tcp && frames->protocol != IPPROTO_UDP) ||
      bpf_skb_load_bytes(buffer, ETH_HLEN, &first, sizeof first))
    return sum_between(buffer, 0, length);
  __u32 transport = frames->is_ipv6 ? IPV6_HEADERS_LENGTH : ETH_HLEN + (first & 15) * 4;
  int addresses = frames->is_ipv6 ? sum_between(buffer, ETH_HLEN + 8, IPV6_HEADERS_LENGTH)
                                  : sum_between(buffer, ETH_HLEN + 12, ETH_HLEN + 20);
  if (addresses < 0 ||
      bpf_skb_load_bytes(buffer, transport + (is_tcp ? 16 : 6), &field, sizeof field))
    return -1;
  __u16 pseudo = folded(addresses + bpf_htons(frames->protocol) + bpf_htons(length - transport));
  if (!buffer->gso_size && field != pseudo)
    return sum_between(buffer, 0, length);
  int headers = sum_between(buffer, 0, transport);
  // An IPv4 header sums to zero regardless of its length field.
  __u16 shortening = frames->is_ipv6 ? ~bpf_htons(buffer->len - length) : 0;
  return headers < 0 ? -1 : folded((__u64)headers + (__u16)~pseudo + shortening);
}

/// Writes outer IPv6 headers into space already reserved. Returns 0 on success.
///
/// `summed` holds the inner frame's sum in its high 16 bits and its length in the low 16.
__attribute__((noinline)) int write_ipv6_outer(struct __sk_buff* buffer, __u32 location,
                                               __u32 summed, __u32 source_port, __u32 class) {
  struct cprograms_ipv6_path* path = find(&ipv6_ways, location);
  if (!path)
    return 1;
  union {
    struct ipv6_outer outer;
    __u32 words[sizeof(struct ipv6_outer) / 4];
  } head;
  const __u16* common = (const __u16*)path->common.outer;
  __builtin_memcpy(head.outer.ethernet, common, ETH_HLEN);
  __builtin_memcpy(&head.outer.ip.saddr, path->addresses, sizeof path->addresses);
  __builtin_memcpy((__u16*)&head.outer.udp, common + 17, 16);
  barrier();
  head.words[4] = bpf_htonl(6 << 28 | (class & path->common.copied_class) << 20);
  head.outer.ip.nexthdr = IPPROTO_UDP;
  head.outer.ip.hop_limit = 64;
  head.outer.udp.source = bpf_htons(source_port);
  head.outer.udp.len = 0;
  barrier();
  __u64 sum = (summed >> 16) + bpf_htons(IPPROTO_UDP) + 2 * bpf_htons((summed & 0xffff) + 16);
#pragma unroll
  for (int index = 6; index < sizeof head / 4; index++)
    sum += head.words[index];
  barrier();
  head.outer.udp.check = (__u16)~folded(sum) ?: 0xffff;
  head.outer.ip.payload_len = head.outer.udp.len = bpf_htons(buffer->len - IPV6_HEADERS_LENGTH);
  return !!bpf_skb_store_bytes(buffer, 0, head.outer.ethernet, CPROGRAMS_IPV6_OUTER_LENGTH, 0);
}

/// Sets the tunnel key for the encap device. Returns 0 on success.
__attribute__((noinline)) int name_ipv6_outer(struct __sk_buff* buffer, __u32 location,
                                              __u32 source_port, __u32 class) {
  struct cprograms_ipv6_path* path = find(&ipv6_ways, location);
  if (!path)
    return 1;
  const __u8* network = path->common.outer + CPROGRAMS_OUTER_LENGTH - 4;
  class &= path->common.copied_class;
  struct bpf_tunnel_key key = {
      .tunnel_id = network[0] << 16 | network[1] << 8 | network[2],
      .tunnel_tos = class & ~ECN_MASK,
      .tunnel_ttl = 64,
      .tunnel_label =
          LABEL_MARK | (class & ECN_MASK) << LABEL_ECN_SHIFT | (location & LABEL_LOCATION),
  };
  __builtin_memcpy(key.local_ipv6, path->addresses, sizeof key.local_ipv6);
  __builtin_memcpy(key.remote_ipv6, path->addresses + 2, sizeof key.remote_ipv6);
  // VXLAN scales the high bits of the skb hash to its source port range, 0 to 65,534.
  bpf_set_hash(buffer, (source_port + (source_port < 0xffff)) << 16);
  return !!bpf_skb_set_tunnel_key(buffer, &key, sizeof key, BPF_F_TUNINFO_IPV6);
}

/// Prepares a frame for an IPv6 endpoint. Returns the encap device's ifindex if it must go there, 0
/// if encapsulated, `NOT_CARRIED` if unchanged (as for nested tunnels), or `LOST` if corrupted.
///
/// Without the device, as when no daemon runs, a GSO packet's checksum is correct only for full
/// segments. A receiver that verifies it drops a shorter last segment, which TCP retransmits alone.
__attribute__((noinline)) int send_over_ipv6(struct __sk_buff* buffer,
                                             const struct segments* frames, __u32 location) {
  struct cprograms_ipv6_path* path = find(&ipv6_ways, location);
  __u32 source_port = outer_source_port(buffer) & 0xffff;
  __u64* end = find(&encap_ends, source_port % 1024);
  if (!frames || !path || !end)
    return NOT_CARRIED;
  __u64 now = bpf_ktime_get_coarse_ns();
  int is_tcp = frames->protocol == IPPROTO_TCP;
  // This code cannot locate a partial checksum after extension headers.
  int is_plain = is_tcp || frames->protocol == IPPROTO_UDP || !frames->is_ipv6;
  if ((buffer->gso_size || (is_tcp && now < *end) || !is_plain || buffer->len > SUM_LENGTH_MAX) &&
      !is_gone(buffer, path->encap_device)) {
    if (buffer->gso_size)
      set_time(end, now + QUEUE_NANOSECONDS);
    return name_ipv6_outer(buffer, location, source_port, frames->traffic_class)
               ? NOT_CARRIED
               : path->encap_device;
  }
  __u16 inner[ETH_HLEN / 2];
  __u32 length = buffer->len;
  // Stop the compiler from merging loads from two pointer types, which the verifier rejects.
  barrier_var(length);
  if (buffer->gso_size)
    length = frames->longest;
  int sum = sum_on_wire(buffer, frames, length);
  if (sum < 0 || load(buffer, 0, inner, ETH_HLEN) || make_room(buffer, 1, 0))
    return NOT_CARRIED;
  if (bpf_skb_store_bytes(buffer, CPROGRAMS_IPV6_OUTER_LENGTH, inner, ETH_HLEN, 0))
    return LOST;
  return write_ipv6_outer(buffer, location, (__u32)sum << 16 | length, source_port,
                          frames->traffic_class)
             ? LOST
             : 0;
}

/// Redirects the encap device's output to the underlay. Returns `NOT_CARRIED` for other IPv6 UDP.
static __always_inline int leave_encap_device(struct __sk_buff* buffer, __u32 underlay) {
  struct {
    __u16 unused;
    __u16 ethernet[7];
    __be32 first;
    __be16 payload_length;
    __u8 next_header, hop_limit;
  } head;
  // Drop non-UDP traffic, which comes from that namespace's own stack.
  if (bpf_skb_load_bytes(buffer, 0, head.ethernet, ETH_HLEN + 8) || head.next_header != IPPROTO_UDP)
    return TC_ACT_SHOT;
  __u32 first = bpf_ntohl(head.first);
  if (!(first & LABEL_MARK))
    return NOT_CARRIED;
  struct cprograms_ipv6_path* path = find(&ipv6_ways, IS_ENDPOINT | (first & LABEL_LOCATION));
  struct cprograms_port* port = find(&ports, underlay);
  if (!path || !port)
    return TC_ACT_SHOT;
  __builtin_memcpy(head.ethernet, (const __u16*)path->common.outer, ETH_HLEN);
  head.first = bpf_htonl((first & 0xffc00000) | (first >> LABEL_ECN_SHIFT & ECN_MASK) << 20);
  return bpf_skb_store_bytes(buffer, 0, head.ethernet, ETH_HLEN + 4, 0)
             ? TC_ACT_SHOT
             : bpf_redirect(port->interface, 0);
}

/// Reads outer IPv6 headers into the IPv4 fields of `outer`. Returns whether it succeeded.
///
/// Addresses are replaced by their digests, and `tot_len` is the payload length.
__attribute__((noinline)) int read_ipv6_outer(struct __sk_buff* buffer, struct outer* outer) {
  struct ipv6_outer head;
  if (!outer || load(buffer, 0, head.ethernet, CPROGRAMS_IPV6_OUTER_LENGTH))
    return 0;
  barrier();
  outer->ip = (struct iphdr){
      .tos = head.ip.priority << 4 | head.ip.flow_lbl[0] >> 4,
      .tot_len = head.ip.payload_len,
      .ttl = head.ip.hop_limit,
      .protocol = head.ip.nexthdr,
      .saddr = digest_of(&head.ip.saddr),
      .daddr = digest_of(&head.ip.daddr),
  };
  outer->udp = head.udp;
  outer->flags = head.flags;
  outer->network = head.network;
  return head.ip.version == 6;
}

/// Restores the Ethernet and IPv6 headers of a packet from a tunnel socket. Returns 0 on success.
static __always_inline int restore_ipv6(struct __sk_buff* buffer,
                                        const struct bpf_tunnel_key* key) {
  struct ipv6_outer head = {
      .ethernet[6] = bpf_htons(ETH_P_IPV6),
      .ip = {.version = 6,
             .priority = key->tunnel_tos >> 4,
             .flow_lbl[0] = key->tunnel_tos << 4,
             .payload_len = bpf_htons(buffer->len - IPV6_HEADERS_LENGTH),
             .nexthdr = IPPROTO_UDP,
             .hop_limit = 1},
  };
  __builtin_memcpy(&head.ip.saddr, key->remote_ipv6, sizeof head.ip.saddr);
  __builtin_memcpy(&head.ip.daddr, key->local_ipv6, sizeof head.ip.daddr);
  return bpf_skb_store_bytes(buffer, 0, head.ethernet, IPV6_HEADERS_LENGTH, 0);
}
