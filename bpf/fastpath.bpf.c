// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// The fast path: frames between stations that the engine has found are carried by the kernel, with
// all their offloads (docs/dataplane.md).
//
// Each frame has one judge, the program at the ingress of its port. What that does not carry it
// punts: it sends it to an interface that the workers read, marked with the port's number. So
// whatever is in doubt is the workers', which learn, flood, answer and count drops.

#include <linux/if_packet.h>
#include <linux/pkt_cls.h>

#include "connections.h"
#include "flow_hash.h"
#include "isolation.h"
#include "punt.h"
#include "traffic_class.h"

/// The port of each interface that has one of these programs.
HASH(interfaces, CPROGRAMS_PORT_COUNT, __u32, __u32);
HASH(stations, 131072, __u64, struct cprograms_station);
/// The path to each endpoint, by its location.
HASH(ways, 8192, __u32, struct cprograms_path);
HASH(sources, 8192, struct cprograms_source_key, struct cprograms_source);
/// Where outer packets for us arrive; the values mean nothing.
HASH(addresses, CPROGRAMS_OVERLAY_ADDRESS_COUNT, struct cprograms_overlay_address, __u32);
HASH(associations, CPROGRAMS_SECURITY_ASSOCIATION_COUNT, struct cprograms_security_association,
     __u32);
MAP(guards, BPF_MAP_TYPE_ARRAY, 0, CPROGRAMS_PORT_COUNT, __u32, struct cprograms_guard);
MAP(guard_terms, BPF_MAP_TYPE_ARRAY, 0, 1, __u32, struct cprograms_guard_terms);
MAP(ports, BPF_MAP_TYPE_ARRAY, 0, CPROGRAMS_PORT_COUNT, __u32, struct cprograms_port);
MAP(counts, BPF_MAP_TYPE_PERCPU_ARRAY, 0, CPROGRAMS_PORT_COUNT, __u32, struct cprograms_counts);
/// Frames that `weft_opened` has seen.
MAP(opened, BPF_MAP_TYPE_PERCPU_ARRAY, 0, 1, __u32, __u64);
MAP(lease, BPF_MAP_TYPE_ARRAY, 0, 1, __u32, struct cprograms_lease);

/// The headers before an inner frame, with IPv4's at a multiple of four.
struct outer {
  __u16 unused;
  __u16 ethernet[7];
  union {
    struct iphdr ip;
    __u16 ip_words[10];
  };
  union {
    struct udphdr udp;
    /// The SPI of ESP, or both ports of UDP.
    __be32 security;
  };
  __be32 flags;
  __be32 network;
};

enum {
  /// Of a location.
  IS_ENDPOINT = 1u << 31,
  /// Bytes of the longest frame that one packet of IPv4 can hold.
  INNER_LENGTH_MAX = 65499,
  /// How long a source stays on a path that one packet needed, so that its frames keep their order.
  ORDER_NANOSECONDS = 1000000000,
  /// The same for a stream that has had a segment in a queue.
  QUEUE_NANOSECONDS = 100000000,
  /// Bytes of the shortest frame that GRO may merge with others (RFC 9293, section 3.7.1).
  GRO_LENGTH_MIN = 536,
  /// `BPF_F_ADJ_ROOM_DECAP_L4_UDP`; kernels that do not know it refuse it, and change nothing.
  ENDS_TUNNEL = 1 << 10,
  /// No verdict: the frame is as it was, and is the engine's.
  NOT_CARRIED = TC_ACT_UNSPEC,
};

/// The lease, as long as a daemon renews it.
static __always_inline struct cprograms_lease* valid_lease(__u64 now) {
  struct cprograms_lease* found = find(&lease, 0);
  return found && now < found->end ? found : 0;
}

/// Whether a station is where its frame came from; then it is seen.
static __always_inline int is_at(__u64 address, __u32 location) {
  struct cprograms_station* station = bpf_map_lookup_elem(&stations, &address);
  if (!station || station->location != location)
    return 0;
  // Other processors keep the line in their caches as long as nobody writes.
  if (!station->is_seen)
    station->is_seen = 1;
  return 1;
}

/// Where a station is; nowhere that any map knows if it is not known.
static __always_inline __u32 location_of(__u64 address) {
  struct cprograms_station* station = bpf_map_lookup_elem(&stations, &address);
  return station ? station->location : ~0u;
}

/// The interface of a port that takes frames of a length; 0 if there is none.
static __always_inline __u32 interface_for(__u32 number, __u32 length) {
  struct cprograms_port* port = find(&ports, number);
  return port && length <= port->length_max ? port->interface : 0;
}

/// The same for a station, which also has to be allowed these frames of the port `from`.
static __always_inline __u32 container_for(__u32 number, __u32 from,
                                           const struct segments* frames) {
  return may_receive(find(&guards, number), find(&guard_terms, 0), from, frames)
             ? interface_for(number, frames->longest)
             : 0;
}

/// Hands a frame of a port to the engine; the mark is `PortIndex.mark` below `position`.
static __always_inline int punt(struct __sk_buff* buffer, __u32 port, __u32 position) {
  struct cprograms_lease* terms = find(&lease, 0);
  buffer->mark = position | (port + 1);
  return terms ? bpf_redirect(terms->punt_device, 0) : TC_ACT_SHOT;
}

/// Counts frames at the port they came from and the one they leave by, each with its outer bytes.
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

/// The sum of an IPv4 header (RFC 1071): 0xffff if its checksum is right.
static __always_inline __u16 sum_of(const struct outer* outer) {
  __u32 sum = 0;
  for (int index = 0; index < 10; index++)
    sum += outer->ip_words[index];
  sum = (sum & 0xffff) + (sum >> 16);
  return sum + (sum >> 16);
}

/// Hands a frame to the station behind the interface of a port; to a container without a queue in
/// between.
static __always_inline int deliver(struct __sk_buff* buffer, __u32 number, __u32 interface) {
  struct cprograms_port* port = find(&ports, number);
  // The interface that it came by took it for somebody else's.
  bpf_skb_change_type(buffer, PACKET_HOST);
  buffer->mark = 0;
  // The kernel takes the short way only into another namespace.
  return port && port->has_near_peer ? bpf_redirect(interface, 0) : bpf_redirect_peer(interface, 0);
}

/// Sends a frame to another host in VXLAN (RFC 7348), as `EncapsulateStage` does.
static __always_inline int encapsulate(struct __sk_buff* buffer, const struct segments* frames,
                                       const struct flow* flow, __u32 from, __u32 location,
                                       __u32 underlay) {
  struct cprograms_path* path = find(&ways, location);
  __u32 interface = interface_for(underlay, frames->longest + CPROGRAMS_OUTER_LENGTH);
  __u32 length = buffer->len;
  if (!path || !interface || frames->longest > path->length_max || length > INNER_LENGTH_MAX)
    return NOT_CARRIED;
  struct {
    struct outer outer;
    __u16 inner[ETH_HLEN / 2];
  } head;
  __builtin_memcpy(head.outer.ethernet, path->outer, CPROGRAMS_OUTER_LENGTH);
  head.outer.ip.tot_len = bpf_htons(bpf_ntohs(head.outer.ip.tot_len) + length);
  head.outer.ip.tos = frames->traffic_class & path->copied_class;
  head.outer.ip.check = 0;
  head.outer.ip.check = ~sum_of(&head.outer);
  head.outer.udp.len = bpf_htons(bpf_ntohs(head.outer.udp.len) + length);
  // So the kernel, or the NIC, knows where to cut a GSO packet.
  __u64 tunnel = BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_ENCAP_L3_IPV4 |
                 BPF_F_ADJ_ROOM_ENCAP_L4_UDP | BPF_F_ADJ_ROOM_ENCAP_L2_ETH |
                 BPF_F_ADJ_ROOM_ENCAP_L2(ETH_HLEN);
  if (translate(buffer, flow, frames))
    return miss(buffer, from);
  __u16 source_port = outer_source_port(buffer);
  head.outer.udp.source = bpf_htons(source_port);
  if (load(buffer, 0, head.inner, ETH_HLEN) ||
      bpf_skb_adjust_room(buffer, CPROGRAMS_OUTER_LENGTH, BPF_ADJ_ROOM_MAC, tunnel))
    return flow->flags & TRANSLATED ? miss(buffer, from) : NOT_CARRIED;
  if (bpf_skb_store_bytes(buffer, 0, head.outer.ethernet, CPROGRAMS_OUTER_LENGTH + ETH_HLEN, 0))
    return miss(buffer, from);
  count(frames, from, 0, underlay, CPROGRAMS_OUTER_LENGTH);
  // What the host has marked for its own firewall is not the outer packet.
  buffer->mark = 0;
  return bpf_redirect(interface, 0);
}

static __always_inline int carry(struct __sk_buff* buffer, __u32 from, __u32 length_max) {
  struct cprograms_lease* terms = valid_lease(bpf_ktime_get_coarse_ns());
  struct segments frames;
  if (!terms || terms->is_paused || buffer->vlan_present ||
      measure(buffer, 0, &frames) != SHAPE_KNOWN || frames.longest > length_max ||
      !may_send(find(&guards, from), find(&guard_terms, 0), &frames) || !is_at(frames.source, from))
    return NOT_CARRIED;
  struct flow flow = flow_of(buffer, 0, &frames);
  if (!passes(&flow, &frames, from, EGRESS))
    return NOT_CARRIED;
  __u32 to = location_of(frames.destination);
  if (to & IS_ENDPOINT)
    return encapsulate(buffer, &frames, &flow, from, to, terms->underlay);
  __u32 interface = container_for(to, from, &frames);
  if (!interface || to == from || !passes(&flow, &frames, to, INGRESS))
    return NOT_CARRIED;
  if (translate(buffer, &flow, &frames))
    return miss(buffer, from);
  count(&frames, from, 0, to, 0);
  return deliver(buffer, to, interface);
}

/// On the switch's end of a station's pair: takes everything, also while no daemon runs.
SEC("tc")
int weft_station(struct __sk_buff* buffer) {
  __u32* number = find(&interfaces, buffer->ifindex);
  struct cprograms_port* port = number ? find(&ports, *number) : 0;
  if (!number || !port)
    return TC_ACT_SHOT;
  int verdict = carry(buffer, *number, port->length_max);
  if (verdict != NOT_CARRIED)
    return verdict;
  __u16 receiver[ETH_ALEN / 2] = {};
  __u32 cost = buffer->len / 1024 + 1;
  if (cost < FLOOD_COST &&
      (load(buffer, 0, receiver, ETH_ALEN) || location_of(station_at(receiver)) == ~0u))
    cost = FLOOD_COST;
  __s64 position = book(*number, cost);
  return position < 0 ? miss(buffer, *number) : punt(buffer, *number, position);
}

/// At the end of the punt path, when the engine has seen a frame.
SEC("tc")
int weft_detour(struct __sk_buff* buffer) { return TC_ACT_STOLEN; }

/// What `strip` has made of a packet.
enum stripping { STRIPPED, UNCHANGED, SPOILED };

/// Takes the outer headers off a packet; off a GSO packet only where the kernel can.
static __always_inline enum stripping strip(struct __sk_buff* buffer) {
  __u16 inner[ETH_HLEN / 2];
  __u64 flags = buffer->gso_size ? ENDS_TUNNEL | BPF_F_ADJ_ROOM_FIXED_GSO : 0;
  if (load(buffer, CPROGRAMS_OUTER_LENGTH, inner, ETH_HLEN) ||
      bpf_skb_adjust_room(buffer, -CPROGRAMS_OUTER_LENGTH, BPF_ADJ_ROOM_MAC, flags))
    return UNCHANGED;
  return bpf_skb_store_bytes(buffer, 0, inner, ETH_HLEN, 0) ? SPOILED : STRIPPED;
}

/// Counts frames that `weft_opened` is to see.
static __always_inline void expect(const struct segments* frames, __u32 underlay) {
  struct cprograms_counts* of_underlay = find(&counts, underlay);
  if (of_underlay)
    of_underlay->queued += frames->count;
}

/// Sends a segment of TCP to the GRO device, which merges it with those that follow.
static __always_inline int send_to_gro(struct __sk_buff* buffer, const struct segments* frames,
                                       const struct cprograms_lease* terms) {
  if (strip(buffer) != STRIPPED)
    return miss(buffer, terms->underlay);
  expect(frames, terms->underlay);
  // Or the engine would take it as well.
  buffer->mark = 0;
  return bpf_redirect(terms->gro_device, 0);
}

/// All that decides about a segment for the GRO device, and when.
struct judged {
  __u64 words[9];
};

/// The last one that each processor sent to the GRO device. Dozens like it follow within a tick of
/// the clock and need no look-up: `weft_opened` finds their receiver anew.
MAP(last_joined, BPF_MAP_TYPE_PERCPU_ARRAY, 0, 1, __u32, struct judged);

/// Until when segments of a stream may wait in the decap or GRO device, by the end of its outer
/// source port.
MAP(queue_ends, BPF_MAP_TYPE_ARRAY, 0, 1024, __u32, __u64);

static __always_inline int is_same(const struct judged* left, const struct judged* right) {
  __u64 difference = 0;
  for (int index = 0; index < 9; index++)
    difference |= left->words[index] ^ right->words[index];
  return !difference;
}

/// Writes once in a tick of the clock, so that other processors keep the line in their caches.
static __always_inline void set_time(__u64* place, __u64 time) {
  if (*place != time)
    *place = time;
}

static __always_inline int is_for_us(const struct outer* outer) {
  struct cprograms_overlay_address address = {outer->ip.daddr, outer->udp.dest, 0};
  return !!bpf_map_lookup_elem(&addresses, &address);
}

/// Carries a packet that `DecapStage` would take and that is for a container.
static __always_inline int decapsulate(struct __sk_buff* buffer, const struct outer* outer,
                                       const struct cprograms_lease* terms, __u64 now) {
  __u32 length = buffer->len - ETH_HLEN;
  struct judged* last = find(&last_joined, 0);
  if (!last || outer->flags != bpf_htonl(0x08000000) || sum_of(outer) != 0xffff ||
      bpf_ntohs(outer->ip.tot_len) != length)
    return NOT_CARRIED;
  struct segments frames = {};
  enum shape shape = measure(buffer, CPROGRAMS_OUTER_LENGTH, &frames);
  int is_plain = shape == SHAPE_KNOWN && bpf_ntohs(outer->udp.len) == length - sizeof outer->ip;
  int is_segment = is_plain && frames.protocol == IPPROTO_TCP && !buffer->gso_size;
  struct flow flow = flow_of(buffer, CPROGRAMS_OUTER_LENGTH, &frames);
  struct judged this = {{now, (__u64)outer->ip.saddr << 32 | outer->ip.daddr,
                         (__u64)outer->network << 32 | outer->security, frames.source,
                         frames.destination, frames.sender, frames.longest << 1 | frames.is_ipv6,
                         flow.addresses, (__u64)flow.ports << 32 | flow.flags}};
  int class = class_behind(outer->ip.tos, frames.traffic_class);
  if (is_segment && class == frames.traffic_class && is_same(&this, last))
    return send_to_gro(buffer, &frames, terms);
  last->words[0] = 0;

  struct cprograms_source_key key = {outer->ip.saddr, outer->network, outer->udp.dest, 0};
  struct cprograms_source* source = bpf_map_lookup_elem(&sources, &key);
  if (!source || !is_for_us(outer))
    return NOT_CARRIED;
  if (shape == SHAPE_UDP_GSO)
    source->pause_end = now + ORDER_NANOSECONDS;
  if (!is_plain || class < 0 || now < source->pause_end || !is_at(frames.source, source->location))
    return NOT_CARRIED;
  __u32 to = location_of(frames.destination),
        interface = container_for(to, terms->underlay, &frames);
  if (!interface || !passes(&flow, &frames, to, INGRESS))
    return NOT_CARRIED;
  __u64* queue_end = find(&queue_ends, bpf_ntohs(outer->udp.source) % 1024);
  if (!queue_end)
    return NOT_CARRIED;
  // A source that sends GSO packets has merged what can be.
  if (buffer->gso_size)
    set_time(&source->gso_end, now + ORDER_NANOSECONDS);
  int may_merge = is_segment && now >= source->gso_end;
  int waits = is_segment && (now < *queue_end || (may_merge && frames.bytes >= GRO_LENGTH_MIN));
  // A packet that is stripped here stays one of IPv4 to the kernel.
  enum stripping result = waits || frames.is_ipv6 ? UNCHANGED : strip(buffer);
  if (frames.protocol == IPPROTO_TCP && !frames.is_ipv6)
    set_time(queue_end, result == UNCHANGED ? now + QUEUE_NANOSECONDS : 0);
  if (result == UNCHANGED && may_merge) {
    *last = this;
    return set_class(buffer, CPROGRAMS_OUTER_LENGTH, &frames, class)
               ? miss(buffer, terms->underlay)
               : send_to_gro(buffer, &frames, terms);
  }
  if (result == UNCHANGED) {
    // The decap device passes marks of congestion on by itself.
    expect(&frames, terms->underlay);
    return bpf_redirect_peer(source->decap_device, 0);
  }
  if (result == SPOILED || set_class(buffer, 0, &frames, class) ||
      translate(buffer, &flow, &frames))
    return miss(buffer, terms->underlay);
  count(&frames, terms->underlay, CPROGRAMS_OUTER_LENGTH, to, 0);
  return deliver(buffer, to, interface);
}

/// On the outer network: takes what other hosts sent us, and leaves all else to the next filter.
///
/// Packets with options, fragments and the like reach the engine's UDP sockets through the host.
SEC("tc")
int weft_outer(struct __sk_buff* buffer) {
  struct outer outer;
  if (buffer->protocol != bpf_htons(ETH_P_IP) || buffer->pkt_type != PACKET_HOST ||
      buffer->vlan_present || load(buffer, 0, outer.ethernet, CPROGRAMS_OUTER_LENGTH) ||
      (outer.ip.protocol != IPPROTO_UDP && outer.ip.protocol != IPPROTO_ESP) ||
      outer.ip.version != 4 || outer.ip.ihl != 5 || outer.ip.frag_off & bpf_htons(0x3fff))
    return TC_ACT_UNSPEC;
  __u64 now = bpf_ktime_get_coarse_ns();
  struct cprograms_lease* terms = valid_lease(now);
  struct cprograms_port* port = terms ? find(&ports, terms->underlay) : 0;
  if (!terms || !port || port->interface != buffer->ifindex)
    return TC_ACT_UNSPEC;
  if (outer.ip.protocol == IPPROTO_ESP) {
    struct cprograms_security_association association = {outer.ip.daddr, outer.security};
    return bpf_map_lookup_elem(&associations, &association) ? punt(buffer, terms->underlay, 0)
                                                            : TC_ACT_UNSPEC;
  }
  int verdict =
      terms->is_paused || !port->length_max ? NOT_CARRIED : decapsulate(buffer, &outer, terms, now);
  if (verdict != NOT_CARRIED)
    return verdict;
  return is_for_us(&outer) ? punt(buffer, terms->underlay, 0) : TC_ACT_UNSPEC;
}

/// On the kernel's VXLAN devices and behind the GRO device, which get only what `weft_outer` has
/// judged.
SEC("tc")
int weft_opened(struct __sk_buff* buffer) {
  struct cprograms_lease* terms = find(&lease, 0);
  __u64* seen = find(&opened, 0);
  struct segments frames;
  if (!terms || !seen)
    return TC_ACT_SHOT;
  enum shape shape = measure(buffer, 0, &frames);
  *seen += shape == SHAPE_KNOWN ? frames.count : buffer->gso_segs ?: 1;
  if (shape != SHAPE_KNOWN)
    return miss(buffer, terms->underlay);
  __u32 to = location_of(frames.destination),
        interface = container_for(to, terms->underlay, &frames);
  struct flow flow = flow_of(buffer, 0, &frames);
  if (flow.flags)
    flow.flags |= JUDGED;
  if (!interface || !passes(&flow, &frames, to, INGRESS) || translate(buffer, &flow, &frames))
    return miss(buffer, terms->underlay);
  count(&frames, terms->underlay, CPROGRAMS_OUTER_LENGTH, to, 0);
  return deliver(buffer, to, interface);
}

char program_license[] SEC("license") = "Dual BSD/GPL";
