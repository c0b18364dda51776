// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// On the outer network: takes what other peers sent us, and nothing else.
//
// A frame goes to the socket of its queue if it is a whole UDP datagram for one of the
// addresses in `overlay_addresses`, or a whole ESP packet of one of the associations in
// `security_associations`. All else is the host's: other traffic, ESP of its own associations, IP
// fragments and IPv6 with extension headers (the kernel hands their datagrams to our UDP sockets),
// tagged and multicast frames, and whatever is too short to tell. Without a socket everything is
// the host's: no state of ours cuts it off. And so is a datagram that no socket can take.
//
// A tag that the NIC took off the frame is not visible here: where VLANs share the interface with
// us, the NIC's VLAN receive offload must be off.

#include "maps.h"
#include "parsing.h"

/// Outer addresses and ports of this host's overlay; a value is CPROGRAMS_OVERLAY_UDP.
struct {
  __uint(type, BPF_MAP_TYPE_HASH);
  __uint(max_entries, CPROGRAMS_OVERLAY_ADDRESS_COUNT);
  __type(key, struct cprograms_overlay_address);
  __type(value, __u32);
} overlay_addresses SEC(".maps");

/// Associations of this host's overlay, for receiving; a value is CPROGRAMS_SECURITY_OURS.
struct {
  __uint(type, BPF_MAP_TYPE_HASH);
  __uint(max_entries, CPROGRAMS_SECURITY_ASSOCIATION_COUNT);
  __type(key, struct cprograms_security_association);
  __type(value, __u32);
} security_associations SEC(".maps");

/// What this kernel does with frames in several pieces; written before the program is loaded.
const volatile __u32 pieces = CPROGRAMS_PIECES_TAKEN;

/// Whether a frame is in one piece that fits a chunk, or sockets take others as well.
///
/// Before Linux 6.6 what is in several pieces is lost when it is redirected, and not counted.
static __always_inline int fits_socket(struct xdp_md* frame) {
  if (pieces == CPROGRAMS_PIECES_TAKEN)
    return 1;
  // Such a kernel lacks the helper below, and does not look at what cannot be reached.
  if (pieces == CPROGRAMS_PIECES_UNKNOWN)
    return frame->data_end - frame->data <= CPROGRAMS_PIECE_LENGTH;
  __u64 length = bpf_xdp_get_buff_len(frame);
  return length <= CPROGRAMS_PIECE_LENGTH && length == frame->data_end - frame->data;
}

/// Gives a frame to the socket of its queue, or to the host if there is none.
static __always_inline int give_to_socket(struct xdp_md* frame) {
  return bpf_redirect_map(&sockets, frame->rx_queue_index, XDP_PASS);
}

/// Takes a UDP datagram for one of the overlay's addresses.
static __always_inline int judge_udp(struct xdp_md* frame, struct iphdr* ip, void* data_end) {
  struct cprograms_overlay_address destination;
  if (!find_destination(ip, data_end, &destination))
    return XDP_PASS;
  if (!bpf_map_lookup_elem(&overlay_addresses, &destination) || !fits_socket(frame))
    return XDP_PASS;
  return give_to_socket(frame);
}

/// Takes an ESP packet of one of the overlay's associations.
static __always_inline int judge_esp(struct xdp_md* frame, struct iphdr* ip, void* data_end) {
  struct cprograms_security_association association;
  if (!find_association(ip, data_end, &association))
    return XDP_PASS;
  if (!bpf_map_lookup_elem(&security_associations, &association))
    return XDP_PASS;
  return give_to_socket(frame);
}

/// Takes the same over IPv6.
static __always_inline int judge_ipv6(struct xdp_md* frame, void* data_end) {
  struct ethhdr* ethernet = (void*)(long)frame->data;
  struct ipv6hdr* ip = (void*)(ethernet + 1);
  // ESP's header is as long.
  struct udphdr* udp = (void*)(ip + 1);
  if ((void*)(udp + 1) > data_end || ethernet->h_proto != bpf_htons(ETH_P_IPV6) ||
      ethernet->h_dest[0] & GROUP_BIT || ip->version != 6 ||
      bpf_ntohs(ip->payload_len) < sizeof *udp)
    return XDP_PASS;
  __be32 address = digest_of(&ip->daddr);
  if (ip->nexthdr == IPPROTO_ESP) {
    struct cprograms_security_association association = {address, ((struct ip_esp_hdr*)udp)->spi};
    return bpf_map_lookup_elem(&security_associations, &association) ? give_to_socket(frame)
                                                                     : XDP_PASS;
  }
  struct cprograms_overlay_address destination = {address, udp->dest, 0};
  if (ip->nexthdr != IPPROTO_UDP || !bpf_map_lookup_elem(&overlay_addresses, &destination) ||
      !fits_socket(frame))
    return XDP_PASS;
  return give_to_socket(frame);
}

// The loader asks for frames in several pieces where the kernel knows them.
SEC("xdp")
int weft_underlay(struct xdp_md* frame) {
  void* data_end = (void*)(long)frame->data_end;
  struct iphdr* ip = find_ipv4((void*)(long)frame->data, data_end);
  if (!ip)
    return judge_ipv6(frame, data_end);
  // Expected, so that a datagram pays nothing for ESP.
  if (__builtin_expect(ip->protocol == IPPROTO_UDP, 1))
    return judge_udp(frame, ip, data_end);
  if (ip->protocol == IPPROTO_ESP)
    return judge_esp(frame, ip, data_end);
  return XDP_PASS;
}

char program_license[] SEC("license") = "Dual BSD/GPL";
