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
#include "order.h"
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
HASH(tunnels, CPROGRAMS_TUNNEL_COUNT, __u32, struct cprograms_tunnel);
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
  /// How long a stream stays with the decap device that a packet of it needed, to keep its order.
  QUEUE_NANOSECONDS = 100000000,
  /// The first word of VXLAN's header (RFC 7348, section 5).
  VXLAN_FLAGS = 0x08000000,
  /// VLAN tags that a frame may have behind a tunnel socket.
  TAG_COUNT_MAX = 3,
  /// `BPF_F_ADJ_ROOM_DECAP_L4_UDP`; kernels that do not know it refuse it, and change nothing.
  ENDS_TUNNEL = 1 << 10,
  /// No verdict: the frame is as it was, and is the engine's.
  NOT_CARRIED = TC_ACT_UNSPEC,
  /// The same, but only as earlier frames of its flow are still with a worker.
  FOLLOWS = -2,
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
static __always_inline int deliver(struct __sk_buff* buffer, __u32 from, __u32 number,
                                   __u32 interface) {
  struct cprograms_port *source = find(&ports, from), *port = find(&ports, number);
  // The interface that it came by took it for somebody else's.
  bpf_skb_change_type(buffer, PACKET_HOST);
  buffer->mark = 0;
  // The kernel takes the short way only into another namespace. Older ones leave the packet its
  // entry of conntrack on it, which is the outer flow's, and the container's own would skip it.
  if ((port && port->has_near_peer) || (source && source->is_behind_netfilter))
    return bpf_redirect(interface, 0);
  return bpf_redirect_peer(interface, 0);
}

/// Whether a container's frame has to follow others through a worker.
static __always_inline int has_to_follow(struct __sk_buff* buffer, __u32 from, __u64 now) {
  return has_punted(from, now) && would_overtake(flow_at(from, outer_source_port(buffer)), now);
}

/// Makes room for outer headers and `tags` bytes, and tells the kernel, or the NIC, where to cut a
/// GSO packet; 0 if that is done.
static __always_inline int make_room(struct __sk_buff* buffer, __u32 tags) {
  __u64 flags = BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_ENCAP_L3_IPV4 |
                BPF_F_ADJ_ROOM_ENCAP_L4_UDP | BPF_F_ADJ_ROOM_ENCAP_L2_ETH |
                BPF_F_ADJ_ROOM_ENCAP_L2((ETH_HLEN + tags));
  return bpf_skb_adjust_room(buffer, CPROGRAMS_OUTER_LENGTH + tags, BPF_ADJ_ROOM_MAC, flags);
}

/// Sends a frame to another host in VXLAN (RFC 7348), as `EncapsulateStage` does.
static __always_inline int encapsulate(struct __sk_buff* buffer, const struct segments* frames,
                                       const struct flow* flow, __u32 from, __u32 location,
                                       __u32 underlay, __u64 now) {
  struct cprograms_path* path = find(&ways, location);
  __u32 interface = interface_for(underlay, frames->longest + CPROGRAMS_OUTER_LENGTH);
  __u32 length = buffer->len;
  if (!path || !interface || frames->longest > path->length_max || length > INNER_LENGTH_MAX)
    return NOT_CARRIED;
  if (has_to_follow(buffer, from, now))
    return FOLLOWS;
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
  if (translate(buffer, flow, frames))
    return miss(buffer, from);
  __u16 source_port = outer_source_port(buffer);
  head.outer.udp.source = bpf_htons(source_port);
  if (load(buffer, 0, head.inner, ETH_HLEN) || make_room(buffer, 0))
    return flow->flags & TRANSLATED ? miss(buffer, from) : NOT_CARRIED;
  if (bpf_skb_store_bytes(buffer, 0, head.outer.ethernet, CPROGRAMS_OUTER_LENGTH + ETH_HLEN, 0))
    return miss(buffer, from);
  count(frames, from, 0, underlay, CPROGRAMS_OUTER_LENGTH);
  // What the host has marked for its own firewall is not the outer packet.
  buffer->mark = 0;
  return bpf_redirect(interface, 0);
}

static __always_inline int carry(struct __sk_buff* buffer, struct segments* frames, __u32 from,
                                 __u32 length_max, __u64 now) {
  struct cprograms_lease* terms = valid_lease(now);
  if (!terms || terms->is_paused || buffer->vlan_present || frames->longest > length_max ||
      !may_send(find(&guards, from), find(&guard_terms, 0), frames) || !is_at(frames->source, from))
    return NOT_CARRIED;
  struct flow flow = flow_of(buffer, 0, frames);
  if (!passes(&flow, frames, from, EGRESS))
    return NOT_CARRIED;
  __u32 to = location_of(frames->destination);
  if (to & IS_ENDPOINT)
    return encapsulate(buffer, frames, &flow, from, to, terms->underlay, now);
  __u32 interface = container_for(to, from, frames);
  if (!interface || to == from || !passes(&flow, frames, to, INGRESS))
    return NOT_CARRIED;
  if (has_to_follow(buffer, from, now))
    return FOLLOWS;
  if (translate(buffer, &flow, frames))
    return miss(buffer, from);
  count(frames, from, 0, to, 0);
  return deliver(buffer, from, to, interface);
}

/// On the switch's end of a station's pair: takes everything, also while no daemon runs.
SEC("tc")
int weft_station(struct __sk_buff* buffer) {
  __u32* number = find(&interfaces, buffer->ifindex);
  struct cprograms_port* port = number ? find(&ports, *number) : 0;
  if (!number || !port)
    return TC_ACT_SHOT;
  __u64 now = bpf_ktime_get_coarse_ns();
  struct segments frames = {};
  int verdict = measure(buffer, 0, &frames) == SHAPE_KNOWN
                    ? carry(buffer, &frames, *number, port->length_max, now)
                    : NOT_CARRIED;
  if (verdict != NOT_CARRIED && verdict != FOLLOWS)
    return verdict;
  __u16 receiver[ETH_ALEN / 2] = {};
  __u32 cost = buffer->len / 1024 + 1;
  if (cost < FLOOD_COST &&
      (load(buffer, 0, receiver, ETH_ALEN) || location_of(station_at(receiver)) == ~0u))
    cost = FLOOD_COST;
  __s64 position = book(*number, cost);
  if (position < 0)
    return miss(buffer, *number);
  // Nothing follows a SYN before it is answered.
  if (frames.protocol && !frames.is_syn)
    note_punted(flow_at(*number, outer_source_port(buffer)), position, verdict == FOLLOWS, now);
  return punt(buffer, *number, position);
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

/// Until when segments of a stream may wait in the decap device, by the end of its outer source
/// port.
MAP(queue_ends, BPF_MAP_TYPE_ARRAY, 0, 1024, __u32, __u64);

/// Writes once in a tick of the clock, so that other processors keep the line in their caches.
static __always_inline void set_time(__u64* place, __u64 time) {
  if (*place != time)
    *place = time;
}

static __always_inline int is_for_us(const struct outer* outer) {
  struct cprograms_overlay_address address = {outer->ip.daddr, outer->udp.dest, 0};
  return !!bpf_map_lookup_elem(&addresses, &address);
}

/// The flow of an outer packet: its source port follows the inner one.
static __always_inline __u32 outer_flow(const struct outer* outer, __u32 underlay) {
  return flow_at(underlay, (outer->ip.saddr * 0x9e3779b1 >> 16) ^ outer->udp.source);
}

/// Carries a packet that `DecapStage` would take and that is for a container.
static __always_inline int decapsulate(struct __sk_buff* buffer, const struct outer* outer,
                                       struct segments* frames, __u32 underlay, __u64 now) {
  __u32 length = buffer->len - ETH_HLEN;
  int class = class_behind(outer->ip.tos, frames->traffic_class);
  if (sum_of(outer) != 0xffff || bpf_ntohs(outer->ip.tot_len) != length ||
      bpf_ntohs(outer->udp.len) != length - sizeof outer->ip || class < 0)
    return NOT_CARRIED;
  struct cprograms_source_key key = {outer->ip.saddr, outer->network, outer->udp.dest, 0};
  struct cprograms_source* source = bpf_map_lookup_elem(&sources, &key);
  if (!source || !is_at(frames->source, source->location))
    return NOT_CARRIED;
  struct flow flow = flow_of(buffer, CPROGRAMS_OUTER_LENGTH, frames);
  __u32 to = location_of(frames->destination), interface = container_for(to, underlay, frames);
  __u64* queue_end = find(&queue_ends, bpf_ntohs(outer->udp.source) % 1024);
  if (!interface || !queue_end || !passes(&flow, frames, to, INGRESS))
    return NOT_CARRIED;
  if (has_punted(underlay, now) && would_overtake(outer_flow(outer, underlay), now))
    return FOLLOWS;
  int is_stream = frames->protocol == IPPROTO_TCP && !frames->is_ipv6;
  int waits = is_stream && !buffer->gso_size && now < *queue_end;
  // A packet that is stripped here stays one of IPv4 to the kernel.
  enum stripping result = waits || frames->is_ipv6 ? UNCHANGED : strip(buffer);
  if (is_stream)
    set_time(queue_end, result == UNCHANGED ? now + QUEUE_NANOSECONDS : 0);
  if (result == UNCHANGED) {
    struct cprograms_counts* of_underlay = find(&counts, underlay);
    if (of_underlay)
      of_underlay->queued += frames->count;
    // The decap device passes marks of congestion on by itself.
    return bpf_redirect_peer(source->decap_device, 0);
  }
  if (result == SPOILED || set_class(buffer, 0, frames, class) || translate(buffer, &flow, frames))
    return miss(buffer, underlay);
  count(frames, underlay, CPROGRAMS_OUTER_LENGTH, to, 0);
  return deliver(buffer, underlay, to, interface);
}

/// On the outer network: takes what other hosts sent us, and leaves all else to the next filter.
///
/// Packets with options, fragments and the like reach the engine through the host: by its UDP
/// sockets, or by a tunnel socket.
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
  if (!is_for_us(&outer))
    return TC_ACT_UNSPEC;
  __u32 underlay = terms->underlay;
  if (outer.flags != bpf_htonl(VXLAN_FLAGS))
    return punt(buffer, underlay, 0);
  struct segments frames = {};
  int is_known = measure(buffer, CPROGRAMS_OUTER_LENGTH, &frames) == SHAPE_KNOWN;
  int verdict = is_known && !terms->is_paused && port->length_max
                    ? decapsulate(buffer, &outer, &frames, underlay, now)
                    : NOT_CARRIED;
  if (verdict != NOT_CARRIED && verdict != FOLLOWS)
    return verdict;
  struct cprograms_backlog* backlog = find(&backlogs, underlay);
  if (!backlog || !frames.protocol || frames.is_syn)
    return punt(buffer, underlay, 0);
  __u32 position = advance(backlog, 1);
  note_punted(outer_flow(&outer, underlay), position, verdict == FOLLOWS, now);
  return punt(buffer, underlay, position);
}

/// On the decap device's VXLAN devices, which get only what `weft_outer` has judged.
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
  return deliver(buffer, terms->underlay, to, interface);
}

/// Behind a tunnel socket, which gets what has passed the host's stack and was judged by nobody:
/// puts back the outer headers that the kernel took off, and sends the packet to `weft_datagram`.
SEC("tc")
int weft_tunnel(struct __sk_buff* buffer) {
  struct cprograms_tunnel* tunnel = find(&tunnels, buffer->ifindex);
  struct cprograms_lease* terms = find(&lease, 0);
  struct bpf_tunnel_key key;
  if (!terms)
    return TC_ACT_SHOT;
  // The kernel tells no key of IPv6 unless it is asked for one.
  if (!tunnel || bpf_skb_get_tunnel_key(buffer, &key, sizeof key, 0))
    return miss(buffer, terms->sockets);
  struct {
    struct outer outer;
    __u16 stations[ETH_ALEN];
    __be16 tags[TAG_COUNT_MAX][2];
  } head = {};
  // The kernel keeps a frame's first tag beside it, and would put that before the outer header.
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
  // Room behind the Ethernet header is made only in packets of IP, which all GSO packets are.
  if (buffer->gso_size ? make_room(buffer, added)
                       : bpf_skb_change_head(buffer, CPROGRAMS_OUTER_LENGTH + added, 0))
    return miss(buffer, terms->sockets);
  // Linux 6.1 forgets the range of a number on the stack; the mask of 12 changes none of these.
  barrier_var(added);
  __u32 type_at = CPROGRAMS_OUTER_LENGTH + sizeof head.stations + (added & sizeof head.tags);
  if (bpf_skb_store_bytes(buffer, 0, head.outer.ethernet, type_at, 0) ||
      bpf_skb_store_bytes(buffer, type_at, &type, sizeof type, 0))
    return miss(buffer, terms->sockets);
  return bpf_redirect(tunnel->exit, 0);
}

/// On the host's end of the decap device: has a worker judge what `weft_tunnel` sends, as it does
/// what comes to its UDP sockets.
SEC("tc")
int weft_datagram(struct __sk_buff* buffer) {
  struct cprograms_lease* terms = find(&lease, 0);
  if (!terms)
    return TC_ACT_SHOT;
  __s64 position = book(terms->sockets, buffer->len / 1024 + 1);
  return position < 0 ? miss(buffer, terms->sockets) : punt(buffer, terms->sockets, position);
}

char program_license[] SEC("license") = "Dual BSD/GPL";
