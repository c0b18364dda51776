// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Connection tracking and NAT for connections that a worker's `Conntrack` has allowed. The fast
// path reads the workers' table and updates state marks, but never creates entries or evaluates
// rules.
#pragma once

#include "segments.h"
#include "tables.h"

/// The conntrack table. A restarted daemon reuses it by name; the suffix is the layout version.
MAP(connections_1, BPF_MAP_TYPE_ARRAY, BPF_F_MMAPABLE, CPROGRAMS_CONNECTION_COUNT + 4096, __u32,
    struct cprograms_connection);
MAP(tracking, BPF_MAP_TYPE_ARRAY, 0, 1, __u32, struct cprograms_tracking);
/// Per port: whether it has filter rules.
MAP(filtered, BPF_MAP_TYPE_ARRAY, 0, CPROGRAMS_PORT_COUNT, __u32, __u32);
/// The set of service frontends and replicas. Values are unused.
HASH(targets, CPROGRAMS_TARGET_COUNT, __u64, __u32);

/// Conntrack tag bits. Must match `ConntrackEntry.Flag`.
enum {
  EGRESS = 1 << 23,
  INGRESS = 1 << 22,
  TRANSLATED = 1 << 21,
  HAIRPIN = 1 << 20,
  OPENED_HERE = 1 << 19,
  STAMP = (1 << 19) - 1,
};

/// Must match `ConntrackEntry.Mark`.
enum { ANSWERED = 6, RESET = 32 };

/// Bits of `flow.flags` above the TCP flags.
enum {
  /// The flow key could not be parsed, so a worker must handle the frame.
  UNREAD = 1 << 8,
  /// Untracked IPv6: the cluster has no IPv6 prefix.
  IPV6 = 1 << 9,
  /// Already allowed on arrival, so only NAT remains.
  JUDGED = 1 << 10,
  /// The frame's DSCP is `RETURN_CODEPOINT`.
  ASKS_RETURN = 1 << 11,
  /// An ICMP echo request, which must come from the side that opened the connection.
  ECHO_REQUEST = 1 << 12,
};

/// Pseudo protocol numbers for IPv6 conntrack keys. Must match `IPv6ConntrackProtocol`.
enum { TCP_IPV6 = 240, UDP_IPV6 = 241, ICMP_IPV6 = 243, ALIAS = 246 };

/// The first 32-bit alias for an IPv6 address. Must match `ConntrackTable.aliasBase`.
static const __u32 ALIAS_BASE = 0xf0000000;

/// The DSCP that requests a symmetric return path. Must match `FilterTables.returnCodepoint`.
enum { RETURN_CODEPOINT = 59 };

/// Results of `track` other than the slot of a NAT entry.
enum { PASSES = -1, IS_FOR_WORKERS = -2 };

/// A frame's addresses and ports in host byte order, with the source in the high bits.
struct flow {
  __u64 addresses;
  __u32 ports;
  /// 0 while conntrack is disabled.
  __u32 flags;
};

/// Returns `entry` with an address dependency on `word`, which orders later loads after that one.
///
/// Workers write an entry's tag last, arm64 may reorder loads, and BPF has no load-acquire before
/// Linux 6.15.
static __always_inline volatile struct cprograms_connection*
after(volatile struct cprograms_connection* entry, __u64 word) {
  asm volatile("%1 &= 0; %0 += %1" : "+r"(entry), "+r"(word));
  return entry;
}

static __always_inline int has_return_path(__u64 tag) {
  return (tag & (TRANSLATED | HAIRPIN | OPENED_HERE)) == TRANSLATED;
}

/// Returns a connection's slot or -1, like `ConntrackTable.locate`. `tag` holds the ports, protocol
/// and direction. If `sender` is not 0, ignores return paths through other MAC addresses.
///
/// This function and `track` are global so that the verifier checks each only once.
__attribute__((noinline)) int locate(__u64 addresses, __u64 tag, __u64 seed, __u64 sender) {
  __u64 hash = (addresses ^ seed) * 0x9e3779b97f4a7c15;
  hash = (hash ^ hash >> 32 ^ tag >> 24) * 0xd6e8feb86659fd93;
  hash = (hash ^ hash >> 32) * 0x9e3779b97f4a7c15;
  // Volatile, or the compiler drops the constant loop bound that the Linux 6.1 verifier needs.
  volatile __u32 reach = 0;
  for (__u32 step = 0; step < 32 && step <= reach; step++) {
    __u32 slot = ((hash >> 46) + step * (hash >> 28 | 1)) % CPROGRAMS_CONNECTION_COUNT;
    volatile struct cprograms_connection* entry = find(&connections_1, slot);
    if (!entry)
      break;
    __u64 found = entry->tag;
    if ((found & (~0xffffffull | tag)) == tag && after(entry, found)->addresses == addresses &&
        (!sender || !has_return_path(found) || after(entry, found)->marks >> 16 == sender))
      return slot;
    if (!step)
      reach = entry->marks >> 8 & 31;
  }
  return -1;
}

/// Maps the IPv6 address at offset `place` to its 32-bit key, like `ConntrackTable.shorten`.
__attribute__((noinline)) int shorten(struct __sk_buff* buffer, __u32 place) {
  struct cprograms_tracking* terms = find(&tracking, 0);
  __be64 halves[2];
  if (!terms || bpf_skb_load_bytes(buffer, place, halves, sizeof halves))
    return ~0;
  __u64 high = bpf_be64_to_cpu(halves[0]), low = bpf_be64_to_cpu(halves[1]);
  if (has_prefix(&terms->prefix, high, low) && (__u32)low < ALIAS_BASE)
    return low;
  __u64 tag = (high * terms->seed) >> 32 << 32 | (__u32)ALIAS << 24 | EGRESS;
  int slot = locate(low, tag, terms->seed, 0);
  volatile struct cprograms_connection* entry = find(&connections_1, slot);
  return entry && entry->translation == high ? ALIAS_BASE | slot : ~0;
}

static __always_inline struct flow flow_of_ipv6(struct __sk_buff* buffer, __u32 start,
                                                const struct segments* frames) {
  __u16 words[7] = {[6] = bpf_htons(16)};
  int is_tcp = frames->protocol == IPPROTO_TCP;
  if ((!is_tcp && frames->protocol != IPPROTO_UDP && !frames->is_echo) ||
      bpf_skb_load_bytes(buffer, start + 54, words, is_tcp ? sizeof words : 8))
    return (struct flow){.flags = UNREAD};
  __u32 transport = is_tcp ? TCP_IPV6 : frames->is_echo ? ICMP_IPV6 : UDP_IPV6;
  struct flow flow = {(__u64)shorten(buffer, start + 22) << 32 | (__u32)shorten(buffer, start + 38),
                      (__u32)bpf_ntohs(words[0]) << 16 | bpf_ntohs(words[1]),
                      transport << 24 | (bpf_ntohs(words[6]) & 0x17) |
                          (frames->traffic_class >> 2 == RETURN_CODEPOINT ? ASKS_RETURN : 0)};
  if (!frames->is_echo)
    return flow;
  __u32 asks = flow.ports >> 24 == 128, identifier = bpf_ntohs(words[2]);
  flow.ports = (identifier << 16 | identifier) ^ (asks ? 0xffff : 0xffff0000);
  flow.flags |= asks ? ECHO_REQUEST : 0;
  return flow;
}

static __always_inline struct flow flow_of(struct __sk_buff* buffer, __u32 start,
                                           const struct segments* frames) {
  struct cprograms_tracking* terms = find(&tracking, 0);
  if (!terms || !terms->seed)
    return (struct flow){};
  if (frames->is_ipv6)
    return terms->prefix.high ? flow_of_ipv6(buffer, start, frames) : (struct flow){.flags = IPV6};
  __u16 words[14], tcp = bpf_htons(16);
  int is_icmp = frames->protocol == IPPROTO_ICMP;
  if ((frames->protocol != IPPROTO_TCP && frames->protocol != IPPROTO_UDP && !is_icmp) ||
      bpf_skb_load_bytes(buffer, start + ETH_HLEN, words, sizeof words) ||
      bpf_ntohs(words[0]) >> 8 != 0x45 || words[3] & bpf_htons(0x3fff) ||
      (frames->protocol == IPPROTO_TCP && bpf_skb_load_bytes(buffer, start + 46, &tcp, sizeof tcp)))
    return (struct flow){.flags = UNREAD};
  struct flow flow = {station_at(&words[6]) << 16 | bpf_ntohs(words[9]),
                      (__u32)bpf_ntohs(words[10]) << 16 | bpf_ntohs(words[11]),
                      (__u32)frames->protocol << 24 | (bpf_ntohs(tcp) & 0x17) |
                          (frames->traffic_class >> 2 == RETURN_CODEPOINT ? ASKS_RETURN : 0)};
  if (!is_icmp)
    return flow;
  // As in `FlowTuple`, the requester's port is the echo ID and the responder's is its complement.
  __u32 type = flow.ports >> 24, identifier = bpf_ntohs(words[12]);
  if (type & ~8 || bpf_ntohs(words[1]) < sizeof words)
    return (struct flow){.flags = UNREAD};
  flow.ports = (identifier << 16 | identifier) ^ (type ? 0xffff : 0xffff0000);
  flow.flags |= type ? ECHO_REQUEST : 0;
  return flow;
}

/// Looks up a frame's connection at a port and updates its state marks. Returns PASSES,
/// IS_FOR_WORKERS or the slot of a NAT entry.
__attribute__((noinline)) int track(__u64 addresses, __u64 tag, __u32 flags, __u32 port,
                                    __u64 sender) {
  struct cprograms_tracking* terms = find(&tracking, 0);
  __u32* has_rules = find(&filtered, port);
  if (!terms || !has_rules)
    return IS_FOR_WORKERS;
  int needs_entry = *has_rules && !(flags & JUDGED);
  // On a filtered port, NAT continues after the last service is removed.
  if ((!*has_rules && !terms->target_count) || (!needs_entry && flags & IPV6))
    return PASSES;
  if (flags & (UNREAD | IPV6))
    return flags & JUDGED ? PASSES : IS_FOR_WORKERS;
  int slot = locate(addresses, tag, terms->seed, 0);
  struct cprograms_connection* entry = find(&connections_1, slot);
  if (entry && tag & INGRESS && has_return_path(entry->tag) && entry->marks >> 16 != sender) {
    // The client may use the same source port through several gateways.
    slot = locate(addresses, tag, terms->seed, sender);
    entry = find(&connections_1, slot);
    if (!entry)
      return IS_FOR_WORKERS;
  }
  if ((flags & (ASKS_RETURN | JUDGED)) == ASKS_RETURN && tag & INGRESS &&
      !(entry && entry->tag & TRANSLATED))
    return IS_FOR_WORKERS;
  if (!entry) {
    __u64 target = addresses << 32 | (tag >> 16 & 0xffff0000) | (tag >> 16 & 0xff00) | 1;
    if (tag & EGRESS &&
        (terms->target_count > CPROGRAMS_TARGET_COUNT || bpf_map_lookup_elem(&targets, &target) ||
         locate(addresses, tag ^ (EGRESS | INGRESS), terms->seed, 0) >= 0))
      return IS_FOR_WORKERS;
    return needs_entry ? IS_FOR_WORKERS : PASSES;
  }
  __u64 found = entry->tag, stamp = (terms->version + port * 324027) & STAMP;
  if (!(flags & JUDGED) && ((found & (STAMP | HAIRPIN)) != stamp || (flags & 0x12) == 2))
    return IS_FOR_WORKERS;
  // A first TCP reply without SYN or RST needs `Conntrack.repairReturnPath`.
  if (tag & EGRESS && has_return_path(found) && !(entry->marks & ANSWERED) && !(flags & 6) &&
      (flags >> 24 == IPPROTO_TCP || flags >> 24 == TCP_IPV6))
    return IS_FOR_WORKERS;
  // `translate` supports only TCP and UDP.
  if ((flags >> 24 == IPPROTO_ICMP || flags >> 24 == ICMP_IPV6) && found & TRANSLATED)
    return flags & JUDGED ? PASSES : IS_FOR_WORKERS;
  if ((flags & (ECHO_REQUEST | JUDGED)) == ECHO_REQUEST &&
      !(found & OPENED_HERE) != !(tag & EGRESS))
    return IS_FOR_WORKERS;
  // Must match `ConntrackEntry.Mark.of`.
  __u64 marks = 1 | ((flags & 16) >> 3 | (flags & 1) << 3) << !(tag & EGRESS) | (flags & 4) << 3;
  if (entry->marks & ~marks & RESET)
    __sync_fetch_and_and(&entry->marks, ~(__u64)RESET);
  if (~entry->marks & marks)
    __sync_fetch_and_or(&entry->marks, marks);
  return found & TRANSLATED ? slot : PASSES;
}

static __always_inline struct flow reversed(struct flow flow) {
  return (struct flow){flow.addresses << 32 | flow.addresses >> 32,
                       flow.ports << 16 | flow.ports >> 16, flow.flags};
}

/// Whether conntrack allows a frame through a port. If so, applies any NAT to `flow` and
/// `frames->destination`, but not to the packet.
static __always_inline int passes(struct flow* flow, struct segments* frames, __u32 port,
                                  __u32 direction) {
  if (!flow->flags)
    return 1;
  struct flow key = direction == EGRESS ? *flow : reversed(*flow);
  __u64 tag = (__u64)key.ports << 32 | (key.flags & 0xff000000) | direction;
  int slot = track(key.addresses, tag, key.flags, port, frames->source);
  volatile struct cprograms_connection* entry = find(&connections_1, slot);
  if (!entry)
    return slot == PASSES;
  entry = after(entry, entry->tag);
  __u64 other = entry->translation, receiver = entry->marks >> 16;
  // The slot may have been reused meanwhile.
  entry = after(entry, other | receiver);
  if (entry->addresses != key.addresses || (entry->tag ^ tag) >> 24)
    return 0;
  key =
      (struct flow){key.addresses >> 32 << 32 | (__u32)other, other >> 32, key.flags | TRANSLATED};
  *flow = direction == EGRESS ? key : reversed(key);
  if (direction == EGRESS)
    frames->destination = receiver;
  return 1;
}

/// Expands a 32-bit key to an IPv6 address, writes it at offset `place` and updates the checksum at
/// offset `sum`. Returns 0 on success. Global so that it is verified once.
__attribute__((noinline)) int expand(struct __sk_buff* buffer, __u32 place, __u32 address,
                                     __u32 sum, __u32 zero) {
  struct cprograms_tracking* terms = find(&tracking, 0);
  __be64 old[2], new[2];
  if (!terms || bpf_skb_load_bytes(buffer, place, old, sizeof old))
    return 1;
  new[0] = bpf_cpu_to_be64(terms->prefix.high);
  new[1] = bpf_cpu_to_be64(terms->prefix.low | address);
  if (address >= ALIAS_BASE) {
    volatile struct cprograms_connection* entry = find(&connections_1, address - ALIAS_BASE);
    if (!entry || (__u32)entry->tag >> 24 != ALIAS)
      return 1;
    new[0] = bpf_cpu_to_be64(entry->translation);
    new[1] = bpf_cpu_to_be64(entry->addresses);
  }
  if (old[0] == new[0] && old[1] == new[1])
    return 0;
  __u32 change = bpf_csum_diff((__be32*)old, sizeof old, (__be32*)new, sizeof new, 0);
  // The first call adjusts skb->csum as if an IPv4 header checksum offset the address change. The
  // second undoes that adjustment.
  return bpf_l4_csum_replace(buffer, sum, 0, change, zero | BPF_F_PSEUDO_HDR) ||
         bpf_skb_store_bytes(buffer, place, new, sizeof new, BPF_F_RECOMPUTE_CSUM);
}

/// `translate` for IPv6.
__attribute__((noinline)) int translate_ipv6(struct __sk_buff* buffer, __u64 addresses, __u32 ports,
                                             __u64 station, __u32 is_udp) {
  __be32 old, new = bpf_htonl(ports);
  __be64 receiver = bpf_cpu_to_be64(station << 16);
  __u32 sum = is_udp ? 60 : 70, zero = is_udp ? BPF_F_MARK_MANGLED_0 : 0;
  if (expand(buffer, 22, addresses >> 32, sum, zero) || expand(buffer, 38, addresses, sum, zero) ||
      bpf_skb_load_bytes(buffer, 54, &old, sizeof old) ||
      bpf_l4_csum_replace(buffer, sum, old, new, zero | 4))
    return 1;
  return bpf_skb_store_bytes(buffer, 54, &new, sizeof new, 0) ||
         bpf_skb_store_bytes(buffer, 0, &receiver, ETH_ALEN, 0);
}

/// Applies the NAT result of `passes` to an unencapsulated frame. Returns 0 on success.
static __always_inline int translate(struct __sk_buff* buffer, const struct flow* flow,
                                     const struct segments* frames) {
  if (!(flow->flags & TRANSLATED))
    return 0;
  if (frames->is_ipv6)
    return translate_ipv6(buffer, flow->addresses, flow->ports, frames->destination,
                          frames->protocol == IPPROTO_UDP);
  __be32 old[3], new[3] = {bpf_htonl(flow->addresses >> 32), bpf_htonl(flow->addresses),
                           bpf_htonl(flow->ports)};
  __be64 receiver = bpf_cpu_to_be64(frames->destination << 16);
  int is_udp = frames->protocol == IPPROTO_UDP;
  __u32 place = is_udp ? 40 : 50, zero = is_udp ? BPF_F_MARK_MANGLED_0 : 0;
  if (bpf_skb_load_bytes(buffer, 26, old, sizeof old))
    return 1;
  __u32 change = bpf_csum_diff(old, 8, new, 8, 0);
  return bpf_l4_csum_replace(buffer, place, 0, change, zero | BPF_F_PSEUDO_HDR) ||
         bpf_l4_csum_replace(buffer, place, old[2], new[2], zero | 4) ||
         bpf_l3_csum_replace(buffer, 24, 0, change, 0) ||
         bpf_skb_store_bytes(buffer, 26, new, sizeof new, 0) ||
         bpf_skb_store_bytes(buffer, 0, &receiver, ETH_ALEN, 0);
}
