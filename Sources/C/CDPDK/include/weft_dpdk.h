// SPDX-License-Identifier: Apache-2.0
//
// The ABI between weftd and libweft-dpdk.so (dpdk/). It uses no DPDK types, so one weftd binary
// works with any DPDK release, or without DPDK.

#pragma once

#include <stdbool.h>
#include <stdint.h>

/// The ABI version. Increment it on every change; weftd requires an exact match.
#define WEFT_DPDK_VERSION 2

/// The size of a chunk (frame buffer), and the headroom before an unencapsulated frame.
#define WEFT_DPDK_CHUNK_LENGTH 4096
#define WEFT_DPDK_HEADROOM 256
/// The maximum number of frames per call.
#define WEFT_DPDK_BATCH 64
#define WEFT_DPDK_FRAME_LENGTH_MAX 65549
/// The size of a message buffer, including the terminating NUL.
#define WEFT_DPDK_SENTENCE_LENGTH 768
#define WEFT_DPDK_MEMBER_COUNT_MAX 8
/// The most vhost-user ports. DPDK 22.11 and 24.11 have 1,024 entries for connections.
#define WEFT_DPDK_GUEST_COUNT_MAX 1000

/// A frame or one of its buffers, as an offset into worker memory and a length. Matches `Frame` in
/// Dataplane.
struct weft_dpdk_frame {
  uint32_t address, length;
};

/// A worker's `FrameMemory`, borrowed for one call so that the library can allocate and free
/// chunks.
struct weft_dpdk_chunks {
  uint8_t* base;
  /// A stack of free chunk indices.
  uint32_t* free;
  /// Per chunk: `slot` while DPDK owns it, otherwise UINT16_MAX.
  uint16_t* owners;
  /// Per chunk: the next chunk of a multi-buffer frame.
  uint32_t* successors;
  uint32_t free_count;
  uint16_t slot;
};

/// Offload metadata of a frame. Always implies a partial TCP or UDP checksum.
struct weft_dpdk_offload {
  /// Offsets of the start and (on TX only) the end of the TCP or UDP header.
  uint16_t transport, header_length;
  /// The GSO segment payload size, or 0 without GSO.
  uint16_t segment_size;
  bool is_udp, is_ipv6;
};

/// Metadata and counters from one `receive` call.
struct weft_dpdk_receipt {
  uint64_t bytes;
  /// A bitmask of the frames with offload metadata. A GSO packet is always returned alone.
  uint64_t offloaded_rows;
  /// Frames dropped for lack of a chunk, for their length, and for a bad outer UDP checksum.
  uint16_t homeless_count, too_long_count, damaged_count;
};

/// Options for the once-per-process initialisation of DPDK.
struct weft_dpdk_options {
  /// The worker cores, which DPDK's own threads avoid.
  const uint32_t* cores;
  uint32_t worker_count;
  /// Chunks per worker.
  uint32_t chunk_count;
  /// Space-separated names of the devices to be opened. PCI is scanned only if one is a NIC.
  const char* device_names;
  /// DPDK's heap size, or 0 to derive it from the devices.
  uint32_t memory_mebibytes;
  /// 1: use huge pages. 0: do not. -1: use them if a device benefits and enough are free.
  int huge_pages;
  /// Whether NICs may access the workers' chunks by DMA.
  bool allows_zero_copy;
  /// The number of devices in `device_names` that are members of a bond.
  uint32_t member_count;
};

/// Parameters for opening a port.
struct weft_dpdk_request {
  /// The device name, without and with its arguments.
  const char *name, *devargs;
  /// The base address of each worker's chunks.
  uint8_t* const* memories;
  /// Includes the Ethernet header.
  uint32_t frame_length_max;
  bool is_underlay;
  /// The underlay's MAC address (first byte most significant), or 0 for the NIC's own.
  uint64_t mac;
  /// The space-separated devargs of a bond's members, or NULL for a single device. A bond is opened
  /// if one of its members is, and ignores `devargs`.
  const char* members;
  /// Whether a bond uses LACP rather than one active member.
  bool uses_lacp;
  /// The VLAN on which a bond announces a change of its active member, or 0.
  uint16_t vlan;
};

enum weft_dpdk_member_state {
  /// The device is not open.
  weft_dpdk_member_missing,
  weft_dpdk_member_down,
  /// The link is up, but LACP has not agreed on its use.
  weft_dpdk_member_negotiating,
  /// The link is up, and another member is active.
  weft_dpdk_member_backup,
  weft_dpdk_member_active,
};

/// The properties of an opened device.
struct weft_dpdk_device {
  /// Queue q is served by worker q modulo the worker count.
  uint32_t queue_count;
  /// Whether the device uses the workers' chunks directly.
  bool is_zero_copy;
  /// Whether the device's rings hold chunks. If so, workers must serve its queues from before
  /// `start` until `close`.
  bool keeps_chunks;
  /// The NIC's MAC address (first byte most significant), or 0 for a virtual device.
  uint64_t mac;
  /// A descriptor that becomes readable when `link` has a reset to report.
  int event;
};

/// The current link state of a port.
struct weft_dpdk_link {
  /// Changes whenever the device is reset or removed.
  uint32_t epoch;
  /// The number of usable TX queues, or 0 while the link is down.
  uint32_t sending_count;
  /// Whether the device has lost its rings, as a virtual function does when its NIC is reset.
  bool needs_reset;
};

/// Frames that a device has lost since it was started.
struct weft_dpdk_losses {
  uint64_t ring_full, no_buffer, receive_errors, transmit_errors;
};

struct weft_dpdk_guest_options {
  /// Whether QEMU listens, and the port connects.
  bool is_client;
  /// Whether the guest may send TCP GSO packets.
  bool offers_tso;
  bool supports_iommu, supports_postcopy;
  bool is_underlay;
};

/// Parameters for opening a vhost-user port.
struct weft_dpdk_guest_request {
  /// The device name and the socket.
  const char *name, *path;
  struct weft_dpdk_guest_options options;
};

/// What a guest has negotiated.
struct weft_dpdk_guest_link {
  /// Changes whenever the guest's driver starts or stops.
  uint32_t epoch;
  /// The number of queues to serve, or 0 while the link is down, and of those that can send.
  uint32_t queue_count, sending_count;
  /// Whether the socket is connected, even if the guest's driver does not run.
  bool is_connected;
  /// Whether the guest accepts TCP GSO packets.
  bool takes_gso;
  /// Whether the guest has a queue for which it does not kick.
  bool needs_polling;
};

struct weft_dpdk_guest;
struct weft_dpdk_port;
struct weft_dpdk_queue;

/// The function table exported as `weft_dpdk`, the library's only symbol. On failure, functions
/// write an error message to `sentence` and return false or NULL.
struct weft_dpdk {
  uint32_t version;

  // Control functions. Must not be called on a worker thread.

  /// Initialises DPDK if necessary. A failure is permanent.
  bool (*initialise)(const struct weft_dpdk_options*, char* sentence);
  /// Takes up to `size` bytes of DPDK's error messages without waiting, and returns their number.
  /// One thread must call this regularly, which also renews the quota of messages.
  uint32_t (*read_log)(char* text, uint32_t size);
  /// Opens a device. On success, `sentence` describes it, with any reason why zero-copy is off.
  struct weft_dpdk_port* (*open)(const struct weft_dpdk_request*, struct weft_dpdk_device*,
                                 char* sentence);
  struct weft_dpdk_queue* (*queue)(struct weft_dpdk_port*, uint32_t number);
  /// Sets up the rings. With `keeps_chunks`, `enter` must have been called for each queue.
  bool (*start)(struct weft_dpdk_port*, char* sentence);
  /// Undoes `start`, with the same pre- and postconditions as `close`. `start` may follow.
  bool (*reset)(struct weft_dpdk_port*, char* sentence);
  void (*link)(struct weft_dpdk_port*, struct weft_dpdk_link*);
  /// Enables or disables traffic. Traffic stops automatically when the link's epoch changes.
  void (*admit)(struct weft_dpdk_port*, uint32_t epoch, bool is_admitted);
  void (*losses)(struct weft_dpdk_port*, struct weft_dpdk_losses*);
  /// Returns the state of a bond's member, in the order of `members`. `sentence` says why the
  /// member is missing.
  enum weft_dpdk_member_state (*member)(struct weft_dpdk_port*, uint32_t number, char* sentence);
  /// Discards a queue's pending RX frames, and returns their number. No worker may be serving it.
  uint32_t (*drain)(struct weft_dpdk_queue*);
  /// Closes the device. No worker may be serving its queues. Afterwards, chunks still owned by the
  /// queues' slots can be reclaimed.
  void (*close)(struct weft_dpdk_port*);

  // Control functions for vhost-user ports. One thread at a time may use a port.

  /// Opens a port. `event` becomes a descriptor that is readable when `serve_guest` is due.
  struct weft_dpdk_guest* (*open_guest)(const struct weft_dpdk_guest_request*, int* event,
                                        char* sentence);
  /// Serves the socket without blocking. `sentence` says why the last connection failed, or is
  /// empty. Returns the milliseconds after which the next call is due without an event, or -1.
  int (*serve_guest)(struct weft_dpdk_guest*, struct weft_dpdk_guest_link*, char* sentence);
  /// Prepares a queue that no worker serves. The queue carries traffic until the epoch changes.
  /// `descriptor` is for the worker to sleep on, and stays open until `close_guest`.
  struct weft_dpdk_queue* (*guest_queue)(struct weft_dpdk_guest*, uint32_t epoch, uint32_t number,
                                         int* descriptor, char* sentence);
  /// Lets the worker with these chunks serve guests' queues. Any thread but a worker may call this.
  bool (*prepare_worker)(uint32_t worker, uint8_t* base, char* sentence);
  /// No worker may be serving the port's queues.
  void (*close_guest)(struct weft_dpdk_guest*);

  // Data path functions. Must be called by the worker that serves the queue.

  /// Sets whether a guest's packets make the queue's descriptor readable.
  void (*ask_for_kicks)(struct weft_dpdk_queue*, bool wants_kicks);
  /// Makes the descriptor unreadable. `receive` must follow.
  void (*clear_kicks)(struct weft_dpdk_queue*);
  /// Whether a guest's queue is empty. Once it is, after `ask_for_kicks`, the worker may sleep.
  bool (*is_quiet)(struct weft_dpdk_queue*);
  /// Must be called first. With `keeps_chunks`, allocates the chunks for the initial RX ring.
  void (*enter)(struct weft_dpdk_queue*, struct weft_dpdk_chunks*);
  /// Returns the number of frames; both arrays have `WEFT_DPDK_BATCH` elements.
  uint32_t (*receive)(struct weft_dpdk_queue*, struct weft_dpdk_chunks*, struct weft_dpdk_frame*,
                      struct weft_dpdk_offload*, struct weft_dpdk_receipt*);
  /// Sends up to a batch of single-chunk frames. Returns the number accepted, whose chunks the
  /// library now owns, or -1 if the link is down.
  int (*send)(struct weft_dpdk_queue*, struct weft_dpdk_chunks*, const struct weft_dpdk_frame*,
              uint32_t count);
  /// Like `send`, for one multi-buffer frame of up to `WEFT_DPDK_BATCH` chunks. `offload` is NULL
  /// or, if the link has `takes_gso`, describes an untagged TCP GSO packet.
  int (*send_pieces)(struct weft_dpdk_queue*, struct weft_dpdk_chunks*,
                     const struct weft_dpdk_frame*, uint32_t count,
                     const struct weft_dpdk_offload* offload);
  /// Whether frames of the last burst are waiting. `receive` returns those before it reads more.
  bool (*holds_frames)(const struct weft_dpdk_queue*);
  /// Must be called last if another worker is going to `enter` the queue.
  void (*leave)(struct weft_dpdk_queue*);
};
