// SPDX-License-Identifier: Apache-2.0
//
// The ABI between weftd and libweft-dpdk.so (dpdk/). It uses no DPDK types, so one weftd binary
// works with any DPDK release, or without DPDK.

#pragma once

#include <stdbool.h>
#include <stdint.h>

/// The ABI version. Increment it on every change; weftd requires an exact match.
#define WEFT_DPDK_VERSION 1

/// The size of a chunk (frame buffer), and the headroom before an unencapsulated frame.
#define WEFT_DPDK_CHUNK_LENGTH 4096
#define WEFT_DPDK_HEADROOM 256
/// The maximum number of frames per call.
#define WEFT_DPDK_BATCH 64
#define WEFT_DPDK_FRAME_LENGTH_MAX 65549
/// The size of a message buffer, including the terminating NUL.
#define WEFT_DPDK_SENTENCE_LENGTH 768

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
};

/// Parameters for opening a port.
struct weft_dpdk_request {
  /// The device name, without and with its arguments.
  const char *name, *devargs;
  /// The vhost-user server socket, or NULL for other devices.
  const char* listening_path;
  /// The base address of each worker's chunks.
  uint8_t* const* memories;
  /// Includes the Ethernet header.
  uint32_t frame_length_max;
  bool is_underlay;
  /// The underlay's MAC address (first byte most significant), or 0 for the NIC's own.
  uint64_t mac;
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
  /// A descriptor that becomes readable when `link` has a guest change or reset to report.
  int event;
};

/// The current link state of a port.
struct weft_dpdk_link {
  /// Changes whenever a vhost-user guest connects or disconnects.
  uint32_t epoch;
  /// The number of usable TX queues, or 0 while the link is down.
  uint32_t sending_count;
  /// Whether the link accepts TCP GSO packets.
  bool takes_gso;
  /// Whether the device has lost its rings, as a virtual function does when its NIC is reset.
  bool needs_reset;
};

/// Frames that a device has lost since it was started.
struct weft_dpdk_losses {
  uint64_t ring_full, no_buffer, receive_errors, transmit_errors;
};

struct weft_dpdk_port;
struct weft_dpdk_queue;

/// The function table exported as `weft_dpdk`, the library's only symbol. On failure, functions
/// write an error message to `sentence` and return false or NULL.
struct weft_dpdk {
  uint32_t version;

  // Control functions. Must not be called on a worker thread.

  /// Initialises DPDK if necessary. A failure is permanent.
  bool (*initialise)(const struct weft_dpdk_options*, char* sentence);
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
  /// Discards a queue's pending RX frames. No worker may be serving the queue.
  void (*drain)(struct weft_dpdk_queue*);
  /// Closes the device. No worker may be serving its queues. Afterwards, chunks still owned by the
  /// queues' slots can be reclaimed.
  void (*close)(struct weft_dpdk_port*);

  // Data path functions. Must be called by the worker that serves the queue.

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
};
