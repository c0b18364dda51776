// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// The kernel fast path: forwards frames between learned MAC addresses, preserving offloads
// (docs/internals/dataplane.md).
//
// The program on the ingress port makes the only forwarding decision. It punts any frame that it
// cannot forward, by copying it into a worker's ring, or by redirecting it to an interface that the
// workers read. The workers handle learning, flooding, replies and drop accounting.

#include <linux/if_packet.h>

#include "connections.h"
#include "flow_hash.h"
#include "order.h"
#include "outer_ipv6.h"
#include "punt.h"
#include "switch.h"
#include "traffic_class.h"
#include "unattended.h"
#include "watch.h"

/// Returns `offloads_of` for a frame that may enter a ring.
///
/// The successor of a daemon that has ended puts its own punt device into the lease, but does not
/// read the rings.
static __always_inline int offloads_for_ring(struct __sk_buff* buffer) {
  struct cprograms_lease* terms = find(&lease_2, 0);
  struct queue_pair* first = find(&backlogs, 0);
  if (cost_of(buffer) > RING_COST_MAX || !terms || !first ||
      terms->punt_device != first->ring_device)
    return UNKNOWN_OFFLOADS;
  return offloads_of(buffer);
}

/// Punts a frame to the queue that `book` has chosen.
///
/// A sparse frame is complete once it is in the ring. Its skb goes on only to wake the worker, by
/// arriving at the doorbell socket.
static __always_inline int punt(struct __sk_buff* buffer, __u32 port, __u32 pair, __u32 mark,
                                __u32 cost, int offloads) {
  buffer->mark = mark | (port + 1);
  if (!(mark & BULK_BIT) && !enter_ring(buffer, pair, buffer->mark, cost, offloads))
    return TC_ACT_STOLEN;
  struct cprograms_lease* terms = find(&lease_2, 0);
  // The socket's index in the fanout group of its side.
  bpf_set_hash(buffer, (pair & ~1) | (mark & BULK_BIT ? 1 : DOORBELL_BIT));
  return terms ? bpf_redirect(terms->punt_device, 0) : TC_ACT_SHOT;
}

/// Updates the ingress and egress port counters, including outer header bytes.
static __always_inline void count(const struct segments* frames, __u32 from, __u32 outer_in,
                                  __u32 to, __u32 outer_out) {
  struct cprograms_counts *in = find(&counts, from), *out = find(&counts, to);
  if (!in || !out)
    return;
  in->received_frames += frames->count;
  in->received_bytes += frames->bytes + frames->count * outer_in;
  out->sent_frames += frames->count;
  out->sent_bytes += frames->bytes + frames->count * outer_out;
}

static __always_inline int miss(struct __sk_buff* buffer, __u32 port) {
  struct cprograms_counts* of_port = find(&counts, port);
  if (of_port)
    of_port->missed += buffer->gso_segs ?: 1;
  return TC_ACT_SHOT;
}

/// Redirects a frame to a local port, bypassing the backlog queue where possible.
static __always_inline int deliver(struct __sk_buff* buffer, __u32 from, __u32 number,
                                   __u32 interface) {
  struct cprograms_port *source = find(&ports, from), *port = find(&ports, number);
  // The ingress interface classified the frame as PACKET_OTHERHOST.
  bpf_skb_change_type(buffer, PACKET_HOST);
  buffer->mark = 0;
  // bpf_redirect_peer works only across namespaces. On older kernels it also keeps the outer flow's
  // conntrack entry, so the container's conntrack would skip the packet.
  if ((port && port->has_near_peer) || (source && source->is_behind_netfilter))
    return bpf_redirect(interface, 0);
  return bpf_redirect_peer(interface, 0);
}

/// Whether a container's frame must be punted to keep its flow in order.
static __always_inline int has_to_follow(struct __sk_buff* buffer, __u32 from, __u64 now) {
  return has_punted(from, now) && would_overtake(flow_at(from, outer_source_port(buffer)), now);
}

/// Whether a frame is IP and not a SYN, whose flow waits for the reply.
static __always_inline int can_be_overtaken(const struct segments* frames) {
  return frames->bytes && !frames->is_syn;
}

/// Sends a frame to another host in VXLAN (RFC 7348), as `EncapsulateStage` does.
static __always_inline int encapsulate(struct __sk_buff* buffer, const struct segments* frames,
                                       const struct flow* flow, __u32 from, __u32 location,
                                       __u32 underlay, __u64 now) {
  struct cprograms_path* path = find(&ways, location);
  __u32 outer = CPROGRAMS_OUTER_LENGTH;
  if (!path) {
    struct cprograms_ipv6_path* other = find(&ipv6_ways, location);
    if (!other)
      return NOT_CARRIED;
    path = &other->common;
    outer = CPROGRAMS_IPV6_OUTER_LENGTH;
  }
  __u32 interface = interface_for(underlay, frames->longest + outer);
  __u32 length = buffer->len;
  if (!interface || frames->longest > path->length_max)
    return NOT_CARRIED;
  if (length > INNER_LENGTH_MAX && (outer != CPROGRAMS_OUTER_LENGTH || !tunnels_big_tcp())) {
    note_big_tcp(from, now);
    return NOT_CARRIED;
  }
  if (has_to_follow(buffer, from, now))
    return FOLLOWS;
  watch_arrival(buffer, frames, flow, from, location);
  if (translate(buffer, flow, frames))
    return miss(buffer, from);
  watch_departure(buffer, location);
  if (outer == CPROGRAMS_IPV6_OUTER_LENGTH) {
    int device = send_over_ipv6(buffer, frames, location);
    if (device < 0)
      return device == LOST || flow->flags & TRANSLATED ? miss(buffer, from) : NOT_CARRIED;
    count(frames, from, 0, underlay, CPROGRAMS_IPV6_OUTER_LENGTH);
    buffer->mark = 0;
    return bpf_redirect(device ?: interface, 0);
  }
  struct {
    struct outer outer;
    __u16 inner[ETH_HLEN / 2];
  } head;
  fill(&head.outer, path, length, frames->traffic_class);
  __u16 source_port = outer_source_port(buffer);
  head.outer.udp.source = bpf_htons(source_port);
  if (load(buffer, 0, head.inner, ETH_HLEN) || make_room(buffer, 0, 0))
    return flow->flags & TRANSLATED ? miss(buffer, from) : NOT_CARRIED;
  if (bpf_skb_store_bytes(buffer, 0, head.outer.ethernet, CPROGRAMS_OUTER_LENGTH + ETH_HLEN, 0))
    return miss(buffer, from);
  count(frames, from, 0, underlay, CPROGRAMS_OUTER_LENGTH);
  // The host's firewall mark must not apply to the outer packet.
  buffer->mark = 0;
  return bpf_redirect(interface, 0);
}

/// Tries to forward a container's frame. `frames->count` is 0 if parsing failed.
static __always_inline int carry(struct __sk_buff* buffer, struct segments* frames, __u32 from,
                                 __u32 length_max, __u64 now) {
  struct cprograms_lease* terms = valid_lease(now);
  if (!terms || terms->is_paused)
    return NOT_CARRIED;
  __u64 lapse = lapse_of(terms, now);
  if (lapse && (!frames->count || frames->protocol == IPPROTO_ICMPV6) &&
      switch_arp(buffer, from, terms->underlay, lapse))
    return TC_ACT_STOLEN;
  if (!frames->count) {
    // Older kernels put a hop-by-hop header before BIG TCP over IPv6.
    if (buffer->len > ETH_HLEN + sizeof(struct ipv6hdr) + 0xffff)
      note_big_tcp(from, now);
    return NOT_CARRIED;
  }
  frames->lapse = lapse;
  if (buffer->vlan_present || frames->longest > length_max ||
      !may_send(find(&guards, from), find(&guard_terms, 0), frames) || !is_at(frames, from))
    return NOT_CARRIED;
  struct flow flow = flow_of(buffer, 0, frames);
  if (!passes(&flow, frames, from, EGRESS))
    return NOT_CARRIED;
  __u32 to = receiver_of(frames);
  if (to & IS_ENDPOINT)
    return encapsulate(buffer, frames, &flow, from, to, terms->underlay, now);
  __u32 interface = container_for(to, from, frames);
  struct flow sent = flow;
  if (!interface || to == from || !passes(&flow, frames, to, INGRESS))
    return NOT_CARRIED;
  if (has_to_follow(buffer, from, now))
    return FOLLOWS;
  watch_arrival(buffer, frames, &sent, from, to);
  if (translate(buffer, &flow, frames))
    return miss(buffer, from);
  watch_departure(buffer, to);
  count(frames, from, 0, to, 0);
  return deliver(buffer, from, to, interface);
}

/// Ingress of a container's host-side veth. Consumes every frame, even while no daemon runs.
SEC("tc")
int weft_station(struct __sk_buff* buffer) {
  __u32* number = find(&interfaces, buffer->ifindex);
  struct cprograms_port* port = number ? find(&ports, *number) : 0;
  if (!number || !port)
    return TC_ACT_SHOT;
  __u64 now = bpf_ktime_get_coarse_ns();
  struct segments frames = {};
  if (measure(buffer, 0, &frames) != SHAPE_KNOWN)
    frames.count = 0;
  int verdict = carry(buffer, &frames, *number, port->length_max, now);
  if (verdict != NOT_CARRIED && verdict != FOLLOWS)
    return verdict;
  __u16 receiver[ETH_ALEN / 2] = {};
  __u32 cost = cost_of(buffer);
  if (cost < FLOOD_COST &&
      (load(buffer, 0, receiver, ETH_ALEN) || entered_location(station_at(receiver)) == ~0u))
    cost = FLOOD_COST;
  __u32 hash = outer_source_port(buffer), flow = flow_at(*number, hash);
  int waits = verdict == FOLLOWS && frames.protocol != IPPROTO_TCP;
  if (waits && keep_waiting(flow, now))
    return miss(buffer, *number);
  __u32 pair = pair_for_flow(hash, cost);
  int offloads = offloads_for_ring(buffer);
  int is_udp_gso = buffer->gso_size && frames.protocol != IPPROTO_TCP;
  int mark = book(pair, flow, cost, properties_of(offloads, is_udp_gso), now);
  if (mark == -1) {
    if (waits)
      begin_draining(flow, now);
    count_refusal(*number);
    return miss(buffer, *number);
  }
  if (can_be_overtaken(&frames))
    note_punted(flow, pair, mark, verdict == FOLLOWS, now);
  return punt(buffer, *number, pair, mark, cost, offloads);
}

/// Consumes punted frames after the workers' packet sockets have received them.
SEC("tc")
int weft_detour(struct __sk_buff* buffer) { return TC_ACT_STOLEN; }

/// The result of `strip`.
enum stripping { STRIPPED, UNCHANGED, SPOILED };

/// Removes `start` bytes of outer headers. Returns UNCHANGED if the kernel cannot do so for a GSO
/// packet or for mixed IP versions.
static __always_inline enum stripping strip(struct __sk_buff* buffer, __u32 start, int is_ipv6) {
  __u16 inner[ETH_HLEN / 2];
  __u64 flags = buffer->gso_size ? ENDS_TUNNEL | BPF_F_ADJ_ROOM_FIXED_GSO : 0;
  if (is_ipv6 != (start == CPROGRAMS_IPV6_OUTER_LENGTH))
    flags |= is_ipv6 ? LEAVES_IPV6 : LEAVES_IPV4;
  if (load(buffer, start, inner, ETH_HLEN) ||
      bpf_skb_adjust_room(buffer, -start, BPF_ADJ_ROOM_MAC, flags))
    return UNCHANGED;
  return bpf_skb_store_bytes(buffer, 0, inner, ETH_HLEN, 0) ? SPOILED : STRIPPED;
}

/// Decapsulates a packet when the decap device is gone. Returns 0 on success.
///
/// Older kernels leave a GSO packet flagged as tunnelled. Sockets accept that, but a container that
/// forwards the packet cannot segment it. Global so that it is verified once.
__attribute__((noinline)) int strip_anyway(struct __sk_buff* buffer, __u32 is_ipv6) {
  __u16 inner[ETH_HLEN / 2];
  // bpf_skb_change_proto resizes the outer IP header to match the inner IP version.
  int room = is_ipv6 ? -CPROGRAMS_IPV6_OUTER_LENGTH : -CPROGRAMS_OUTER_LENGTH;
  __be16 protocol = is_ipv6 ? bpf_htons(ETH_P_IPV6) : bpf_htons(ETH_P_IP);
  __u64 flags = BPF_F_ADJ_ROOM_FIXED_GSO;
  if (bpf_skb_load_bytes(buffer, outer_length(buffer), inner, ETH_HLEN) ||
      (buffer->protocol != protocol && bpf_skb_change_proto(buffer, protocol, 0)))
    return 1;
  if ((!buffer->gso_size ||
       bpf_skb_adjust_room(buffer, room, BPF_ADJ_ROOM_MAC, flags | ENDS_TUNNEL)) &&
      bpf_skb_adjust_room(buffer, room, BPF_ADJ_ROOM_MAC, flags))
    return 1;
  return !!bpf_skb_store_bytes(buffer, 0, inner, ETH_HLEN, 0);
}

/// Gives a marked outer header the ECN field that the inner one is to get. Returns 0 on success.
///
/// The decap device propagates ECN itself, but would apply a false mark, or drop the packet for it.
/// Global so that it is verified once.
__attribute__((noinline)) int set_outer_ecn(struct __sk_buff* buffer, __u32 old, __u32 inner) {
  struct segments outer = {.traffic_class = old,
                           .is_ipv6 = buffer->protocol == bpf_htons(ETH_P_IPV6)};
  return old & ECT_1 && set_class(buffer, 0, &outer, (old & ~ECN_MASK) | (inner & ECN_MASK));
}

/// The time until which a TCP stream may have segments queued in the decap device, indexed by the
/// low bits of the outer source port.
MAP(queue_ends, BPF_MAP_TYPE_ARRAY, 0, 1024, __u32, __u64);

static __always_inline int is_for_us(const struct outer* outer) {
  struct cprograms_overlay_address address = {outer->ip.daddr, outer->udp.dest, 0};
  return !!bpf_map_lookup_elem(&addresses, &address);
}

/// Returns an encapsulated packet's flow ID. The outer source port is a hash of the inner flow.
static __always_inline __u32 outer_flow(const struct outer* outer, __u32 underlay) {
  return flow_at(underlay, (outer->ip.saddr * 0x9e3779b1 >> 16) ^ outer->udp.source);
}

/// Tries to decapsulate a packet and deliver it to a container, with the checks of `DecapStage`.
static __always_inline int decapsulate(struct __sk_buff* buffer, const struct outer* outer,
                                       struct segments* frames, __u32 underlay, __u64 now) {
  struct cprograms_source* source = source_of(buffer, outer);
  if (!source || !is_at(frames, source->location))
    return NOT_CARRIED;
  __u32 start = outer_length(buffer);
  struct flow flow = flow_of(buffer, start, frames);
  __u32 to = receiver_of(frames), interface = container_for(to, underlay, frames);
  __u64* queue_end = find(&queue_ends, bpf_ntohs(outer->udp.source) % 1024);
  if (!interface || !queue_end || !passes(&flow, frames, to, INGRESS))
    return NOT_CARRIED;
  if (has_punted(underlay, now) && would_overtake(outer_flow(outer, underlay), now))
    return FOLLOWS;
  __u8 class = class_behind(source->ignores_marks ? NOT_ECT : outer->ip.tos, frames->traffic_class);
  int is_stream = frames->protocol == IPPROTO_TCP;
  int waits = is_stream && !buffer->gso_size && now < *queue_end;
  enum stripping result = waits ? UNCHANGED : strip(buffer, start, frames->is_ipv6);
  if (is_stream)
    set_time(queue_end, result == UNCHANGED ? now + QUEUE_NANOSECONDS : 0);
  if (result == UNCHANGED && is_gone(buffer, source->decap_device))
    result = strip_anyway(buffer, frames->is_ipv6) ? SPOILED : STRIPPED;
  if (result == UNCHANGED) {
    if (set_outer_ecn(buffer, outer->ip.tos, class))
      return miss(buffer, underlay);
    struct cprograms_counts* of_underlay = find(&counts, underlay);
    if (of_underlay)
      of_underlay->queued += frames->count;
    return bpf_redirect_peer(source->decap_device, 0);
  }
  if (result == SPOILED || set_class(buffer, 0, frames, class))
    return miss(buffer, underlay);
  watch_arrival(buffer, frames, &(struct flow){}, source->location, to);
  if (translate(buffer, &flow, frames))
    return miss(buffer, underlay);
  watch_departure(buffer, to);
  count(frames, underlay, start, to, 0);
  return deliver(buffer, underlay, to, interface);
}

/// Handles encapsulated probes, ARP and NDP from endpoint `origin` while no daemon runs.
__attribute__((noinline)) int stand_in(struct __sk_buff* buffer, __u32 origin) {
  struct cprograms_lease* terms = find(&lease_2, 0);
  __u64 lapse = terms ? lapse_of(terms, bpf_ktime_get_coarse_ns()) : 0;
  if (!terms || !lapse)
    return TC_ACT_UNSPEC;
  if (answer_probe(buffer, origin))
    return bpf_redirect(buffer->ifindex, 0);
  return switch_arp(buffer, origin, terms->underlay, lapse) ? TC_ACT_STOLEN : TC_ACT_UNSPEC;
}

/// Reads the outer headers. Returns false for truncated packets, IPv4 fragments and IPv4 options.
static __always_inline int read_outer(struct __sk_buff* buffer, struct outer* outer) {
  if (buffer->protocol != bpf_htons(ETH_P_IP))
    return buffer->protocol == bpf_htons(ETH_P_IPV6) && read_ipv6_outer(buffer, outer);
  if (load(buffer, 0, outer->ethernet, CPROGRAMS_OUTER_LENGTH))
    return 0;
  barrier();
  return outer->ip.version == 4 && outer->ip.ihl == 5 && !(outer->ip.frag_off & bpf_htons(0x3fff));
}

/// `Lane.firstPort` and `Lane.count`.
enum { FIRST_LANE_PORT = 62223, LANE_COUNT = 64 };

/// Whether the fast path may forward later packets of a punted packet's flow.
enum ordering { NEVER_CARRIED, LEADS, FOLLOWS_BRIEFLY, FOLLOWS_UNTIL_SENT };

/// Punts a packet from the underlay. Each source address has a share, and each lane is a flow.
///
/// The sum of source port and TTL spreads a peer's lanes evenly over the workers. A lane keeps its
/// queue when the other field begins to mark it. In ESP, the port's place holds the half of the SPI
/// that a rekey does not change.
static __always_inline int punt_outer(struct __sk_buff* buffer, const struct outer* outer,
                                      __u32 underlay, enum ordering ordering, __u64 now) {
  __u32 flow = outer_flow(outer, underlay);
  if (ordering == FOLLOWS_UNTIL_SENT && keep_waiting(flow, now))
    return miss(buffer, underlay);
  __u32 peer = bpf_ntohl(outer->ip.saddr) * 0x9e3779b1;
  __u32 lane = bpf_ntohs(outer->udp.source);
  if (outer->ip.protocol == IPPROTO_UDP && lane - FIRST_LANE_PORT < LANE_COUNT)
    lane += bpf_ntohs(outer->udp.dest) - FIRST_LANE_PORT;
  lane += outer->ip.ttl;
  // The packet sockets' filters count the port of the UDP sockets as an access port.
  struct cprograms_lease* terms = find(&lease_2, 0);
  enum side side = terms && underlay == terms->sockets ? FROM_ACCESS_PORTS : FROM_UNDERLAY;
  __u32 pair = pair_for_lane(side, peer >> 16, lane, buffer->len / 1024);
  int offloads = offloads_for_ring(buffer);
  int mark = book(pair, flow_at(peer >> 21, lane & 0xffff), cost_of(buffer),
                  properties_of(offloads, buffer->gso_size), now);
  if (mark == -1) {
    if (ordering == FOLLOWS_UNTIL_SENT)
      begin_draining(flow, now);
    return miss(buffer, underlay);
  }
  if (ordering != NEVER_CARRIED)
    note_punted(flow, pair, mark, ordering != LEADS, now);
  return punt(buffer, underlay, pair, mark, cost_of(buffer), offloads);
}

/// Returns the verdict of `weft_outer`, or the location to pass to `stand_in`. Calling `stand_in`
/// from here would exceed the BPF stack limit.
__attribute__((noinline)) int judge_outer(struct __sk_buff* buffer) {
  struct outer outer = {};
  if (buffer->pkt_type != PACKET_HOST || buffer->vlan_present || !read_outer(buffer, &outer) ||
      (outer.ip.protocol != IPPROTO_UDP && outer.ip.protocol != IPPROTO_ESP))
    return TC_ACT_UNSPEC;
  __u64 now = bpf_ktime_get_coarse_ns();
  struct cprograms_lease* terms = valid_lease(now);
  struct cprograms_port* port = terms ? find(&ports, terms->underlay) : 0;
  if (!terms || !port || port->interface != buffer->ifindex)
    return TC_ACT_UNSPEC;
  if (outer.ip.protocol == IPPROTO_ESP) {
    struct cprograms_security_association association = {outer.ip.daddr, outer.security};
    return bpf_map_lookup_elem(&associations, &association)
               ? punt_outer(buffer, &outer, terms->underlay, NEVER_CARRIED, now)
               : TC_ACT_UNSPEC;
  }
  if (!is_for_us(&outer))
    return TC_ACT_UNSPEC;
  __u32 underlay = terms->underlay;
  __u64 lapse = lapse_of(terms, now);
  if (outer.flags != bpf_htonl(VXLAN_FLAGS))
    return lapse ? TC_ACT_UNSPEC : punt_outer(buffer, &outer, underlay, NEVER_CARRIED, now);
  struct segments frames = {};
  int is_known = measure(buffer, outer_length(buffer), &frames) == SHAPE_KNOWN;
  int is_carrying = !terms->is_paused && port->length_max;
  frames.lapse = lapse;
  int verdict =
      is_known && is_carrying ? decapsulate(buffer, &outer, &frames, underlay, now) : NOT_CARRIED;
  if (verdict != NOT_CARRIED && verdict != FOLLOWS)
    return verdict;
  if (lapse) {
    struct cprograms_source* source = is_carrying ? source_of(buffer, &outer) : 0;
    return source ? source->location : TC_ACT_UNSPEC;
  }
  enum ordering ordering = !can_be_overtaken(&frames)       ? NEVER_CARRIED
                           : verdict != FOLLOWS             ? LEADS
                           : frames.protocol == IPPROTO_TCP ? FOLLOWS_BRIEFLY
                                                            : FOLLOWS_UNTIL_SENT;
  return punt_outer(buffer, &outer, underlay, ordering, now);
}

/// Ingress of the underlay interface. Handles overlay traffic and passes the rest to the next
/// filter.
///
/// Fragments and packets with options reach the workers through the host stack, by UDP or tunnel
/// sockets. While no daemon runs, packets that are not forwarded also go to the stack, since
/// another process may have bound the ports.
SEC("tc")
int weft_outer(struct __sk_buff* buffer) {
  int verdict = judge_outer(buffer);
  return verdict < FOLLOWS ? stand_in(buffer, verdict) : verdict;
}

/// Ingress of an interface whose datagrams would reach the UDP sockets. Punts them under that port.
///
/// Workers rely on netfilter to have checked the reverse path there, so only known hosts match, and
/// only on the interfaces that lead to them.
SEC("tc")
int weft_uplink(struct __sk_buff* buffer) {
  struct outer outer = {};
  if (buffer->pkt_type != PACKET_HOST || buffer->vlan_present || !read_outer(buffer, &outer) ||
      outer.ip.protocol != IPPROTO_UDP)
    return TC_ACT_UNSPEC;
  struct cprograms_uplink_source source = {
      .remote[1] = bpf_cpu_to_be64(0xffffull << 32 | bpf_ntohl(outer.ip.saddr)),
      .local = {outer.ip.daddr, outer.udp.dest},
      .interface = buffer->ifindex,
      .is_ipv6 = buffer->protocol == bpf_htons(ETH_P_IPV6),
  };
  if (source.is_ipv6 && bpf_skb_load_bytes(buffer, ETH_HLEN + 8, source.remote, 16))
    return TC_ACT_UNSPEC;
  __u64 now = bpf_ktime_get_coarse_ns();
  struct cprograms_lease* terms = valid_lease(now);
  if (!terms || lapse_of(terms, now) || !bpf_map_lookup_elem(&uplink_sources, &source))
    return TC_ACT_UNSPEC;
  return punt_outer(buffer, &outer, terms->sockets, NEVER_CARRIED, now);
}

/// Delivers frames from the decap device's VXLAN interfaces, already checked by `weft_outer`.
SEC("tc")
int weft_opened(struct __sk_buff* buffer) {
  struct cprograms_lease* terms = find(&lease_2, 0);
  __u64* seen = find(&opened, 0);
  struct segments frames = {};
  if (!terms || !seen)
    return TC_ACT_SHOT;
  enum shape shape = measure(buffer, 0, &frames);
  *seen += shape == SHAPE_KNOWN ? frames.count : buffer->gso_segs ?: 1;
  if (shape != SHAPE_KNOWN)
    return miss(buffer, terms->underlay);
  frames.lapse = lapse_of(terms, bpf_ktime_get_coarse_ns());
  __u32 to = receiver_of(&frames), interface = container_for(to, terms->underlay, &frames);
  struct flow flow = flow_of(buffer, 0, &frames);
  if (flow.flags)
    flow.flags |= JUDGED;
  if (!interface || !passes(&flow, &frames, to, INGRESS))
    return miss(buffer, terms->underlay);
  if (is_watched())
    watch_arrival(buffer, &frames, &(struct flow){}, entered_location(frames.source), to);
  if (translate(buffer, &flow, &frames))
    return miss(buffer, terms->underlay);
  watch_departure(buffer, to);
  count(&frames, terms->underlay, CPROGRAMS_OUTER_LENGTH, to, 0);
  return deliver(buffer, terms->underlay, to, interface);
}

/// Handles unchecked packets that reached a tunnel socket through the host stack: restores their
/// outer headers and sends them to `weft_datagram`.
SEC("tc")
int weft_tunnel(struct __sk_buff* buffer) {
  struct cprograms_tunnel* tunnel = find(&tunnels, buffer->ifindex);
  struct cprograms_lease* terms = find(&lease_2, 0);
  struct bpf_tunnel_key key;
  if (!terms)
    return TC_ACT_SHOT;
  // An IPv6 tunnel key is returned only with BPF_F_TUNINFO_IPV6.
  int is_ipv6 = !!bpf_skb_get_tunnel_key(buffer, &key, sizeof key, 0);
  if (!tunnel || (is_ipv6 && bpf_skb_get_tunnel_key(buffer, &key, sizeof key, BPF_F_TUNINFO_IPV6)))
    return miss(buffer, terms->sockets);
  struct {
    struct outer outer;
    __u16 stations[ETH_ALEN];
    __be16 tags[TAG_COUNT_MAX][2];
  } head = {};
  // The first VLAN tag is skb metadata and would otherwise end up on the outer header.
  __u32 added = 0;
#pragma unroll
  for (int index = 0; index < TAG_COUNT_MAX; index++) {
    if (!buffer->vlan_present)
      break;
    head.tags[index][0] = buffer->vlan_proto;
    head.tags[index][1] = bpf_htons(buffer->vlan_tci);
    added += sizeof *head.tags;
    if (bpf_skb_vlan_pop(buffer))
      return miss(buffer, terms->sockets);
  }
  __u32 length = buffer->len + added;
  __be16 type;
  if (buffer->vlan_present || length > INNER_LENGTH_MAX ||
      bpf_skb_load_bytes(buffer, 0, head.stations, sizeof head.stations) ||
      bpf_skb_load_bytes(buffer, sizeof head.stations, &type, sizeof type))
    return miss(buffer, terms->sockets);
  head.outer.ethernet[6] = bpf_htons(ETH_P_IP);
  head.outer.ip = (struct iphdr){
      .version = 4,
      .ihl = 5,
      .tos = key.tunnel_tos,
      .tot_len = bpf_htons(length + CPROGRAMS_OUTER_LENGTH - ETH_HLEN),
      .ttl = 1,
      .protocol = IPPROTO_UDP,
      .saddr = bpf_htonl(key.remote_ipv4),
      .daddr = bpf_htonl(key.local_ipv4),
  };
  head.outer.ip.check = ~sum_of(&head.outer);
  head.outer.udp = (struct udphdr){tunnel->port, tunnel->port, bpf_htons(length + 16)};
  head.outer.flags = bpf_htonl(VXLAN_FLAGS);
  head.outer.network = bpf_htonl(key.tunnel_id << 8);
  // bpf_skb_adjust_room works only on IP packets, which includes all GSO packets.
  __u32 extra = is_ipv6 ? CPROGRAMS_IPV6_OUTER_LENGTH - CPROGRAMS_OUTER_LENGTH : 0;
  if (buffer->gso_size ? make_room(buffer, is_ipv6, added)
                       : bpf_skb_change_head(buffer, CPROGRAMS_OUTER_LENGTH + extra + added, 0))
    return miss(buffer, terms->sockets);
  // The Linux 6.1 verifier loses the range of spilled values. Masking with 12 restores it.
  barrier_var(added);
  __u32 type_at = CPROGRAMS_OUTER_LENGTH + sizeof head.stations + (added & sizeof head.tags);
  if (bpf_skb_store_bytes(buffer, extra, head.outer.ethernet, type_at, 0) ||
      bpf_skb_store_bytes(buffer, extra + type_at, &type, sizeof type, 0) ||
      (is_ipv6 && restore_ipv6(buffer, &key)))
    return miss(buffer, terms->sockets);
  return bpf_redirect(tunnel->exit, 0);
}

/// Ingress of the decap device's host end. Punts packets from `weft_tunnel` as if they had arrived
/// on a UDP socket, and forwards the encap device's IPv6 output.
SEC("tc")
int weft_datagram(struct __sk_buff* buffer) {
  struct cprograms_lease* terms = find(&lease_2, 0);
  if (!terms)
    return TC_ACT_SHOT;
  int verdict = buffer->protocol == bpf_htons(ETH_P_IPV6)
                    ? leave_encap_device(buffer, terms->underlay)
                    : NOT_CARRIED;
  if (verdict != NOT_CARRIED)
    return verdict;
  __u32 hash = outer_source_port(buffer), pair = pair_for_flow(hash, buffer->len / 1024);
  int offloads = offloads_for_ring(buffer);
  int mark = book(pair, flow_at(terms->sockets, hash), cost_of(buffer),
                  properties_of(offloads, buffer->gso_size), bpf_ktime_get_coarse_ns());
  if (mark == -1)
    return miss(buffer, terms->sockets);
  return punt(buffer, terms->sockets, pair, mark, cost_of(buffer), offloads);
}

char program_license[] SEC("license") = "Dual BSD/GPL";
