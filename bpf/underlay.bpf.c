// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// The XDP program on the underlay interface, which redirects only overlay traffic to AF_XDP.
//
// It redirects unfragmented UDP that matches `overlay_addresses` and unfragmented ESP that matches
// `security_associations`. Everything else goes to the host, including tagged, multicast and
// truncated frames, and datagrams too large for the socket. Fragments and IPv6 packets with
// extension headers reach the daemon's UDP sockets that way. Without an AF_XDP socket all frames
// pass, so the host is never cut off.
//
// Tags stripped by the NIC are invisible here, so RX VLAN offload must be off if VLANs share the
// interface.

#include "maps.h"
#include "parsing.h"

/// Outer addresses and ports of this host's overlay; a value is CPROGRAMS_OVERLAY_UDP.
struct {
  __uint(type, BPF_MAP_TYPE_HASH);
  __uint(max_entries, CPROGRAMS_OVERLAY_ADDRESS_COUNT);
  __type(key, struct cprograms_overlay_address);
  __type(value, __u32);
} overlay_addresses SEC(".maps");

/// The overlay's inbound ESP SAs. Values are CPROGRAMS_SECURITY_OURS.
struct {
  __uint(type, BPF_MAP_TYPE_HASH);
  __uint(max_entries, CPROGRAMS_SECURITY_ASSOCIATION_COUNT);
  __type(key, struct cprograms_security_association);
  __type(value, __u32);
} security_associations SEC(".maps");

/// The kernel's multi-buffer support (`cprograms_pieces`), set by the loader.
const volatile __u32 pieces = CPROGRAMS_PIECES_TAKEN;

/// Whether AF_XDP can receive the frame. Before Linux 6.6, redirected multi-buffer frames are
/// dropped without being counted.
static __always_inline int fits_socket(struct xdp_md* frame) {
  if (pieces == CPROGRAMS_PIECES_TAKEN)
    return 1;
  // These kernels lack the helper below, but the verifier skips unreachable code.
  if (pieces == CPROGRAMS_PIECES_UNKNOWN)
    return frame->data_end - frame->data <= CPROGRAMS_PIECE_LENGTH;
  __u64 length = bpf_xdp_get_buff_len(frame);
  return length <= CPROGRAMS_PIECE_LENGTH && length == frame->data_end - frame->data;
}

/// Redirects a frame to its queue's socket, or passes it to the host if there is none.
static __always_inline int give_to_socket(struct xdp_md* frame) {
  return bpf_redirect_map(&sockets, frame->rx_queue_index, XDP_PASS);
}

/// Redirects a UDP datagram if it is for an overlay address.
static __always_inline int judge_udp(struct xdp_md* frame, struct iphdr* ip, void* data_end) {
  struct cprograms_overlay_address destination;
  if (!find_destination(ip, data_end, &destination))
    return XDP_PASS;
  if (!bpf_map_lookup_elem(&overlay_addresses, &destination) || !fits_socket(frame))
    return XDP_PASS;
  return give_to_socket(frame);
}

/// Redirects an ESP packet if it belongs to an overlay SA.
static __always_inline int judge_esp(struct xdp_md* frame, struct iphdr* ip, void* data_end) {
  struct cprograms_security_association association;
  if (!find_association(ip, data_end, &association))
    return XDP_PASS;
  if (!bpf_map_lookup_elem(&security_associations, &association))
    return XDP_PASS;
  return give_to_socket(frame);
}

/// Redirects overlay UDP and ESP over IPv6.
static __always_inline int judge_ipv6(struct xdp_md* frame, void* data_end) {
  struct ethhdr* ethernet = (void*)(long)frame->data;
  struct ipv6hdr* ip = (void*)(ethernet + 1);
  // The ESP header has the same length.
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

// The loader enables multi-buffer XDP if the kernel supports it.
SEC("xdp")
int weft_underlay(struct xdp_md* frame) {
  void* data_end = (void*)(long)frame->data_end;
  struct iphdr* ip = find_ipv4((void*)(long)frame->data, data_end);
  if (!ip)
    return judge_ipv6(frame, data_end);
  // Keep the ESP check off the UDP path.
  if (__builtin_expect(ip->protocol == IPPROTO_UDP, 1))
    return judge_udp(frame, ip, data_end);
  if (ip->protocol == IPPROTO_ESP)
    return judge_esp(frame, ip, data_end);
  return XDP_PASS;
}

char program_license[] SEC("license") = "Dual BSD/GPL";
