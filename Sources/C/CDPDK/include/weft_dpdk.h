// SPDX-License-Identifier: Apache-2.0
//
// What weftd and libweft-dpdk.so (dpdk/) know of each other. No type of DPDK is in it, so weftd is
// the same program with every release of DPDK, and without one.

#pragma once

#include <stdbool.h>
#include <stdint.h>

/// Raised with every change of this file; weftd takes only a library with its own.
#define WEFT_DPDK_VERSION 1

/// Bytes of a chunk, and where in it a frame begins unless it has outer headers.
#define WEFT_DPDK_CHUNK_LENGTH 4096
#define WEFT_DPDK_HEADROOM 256
/// Frames of one call at most.
#define WEFT_DPDK_BATCH 64
/// Bytes of the longest frame.
#define WEFT_DPDK_FRAME_LENGTH_MAX 65549
/// Bytes of a buffer for a sentence, with its terminating zero.
#define WEFT_DPDK_SENTENCE_LENGTH 768

/// A frame or a piece of one, as `Frame` in Dataplane: an offset into a worker's memory, and bytes.
struct weft_dpdk_frame {
  uint32_t address, length;
};

/// A worker's `FrameMemory`, lent for one call. The library takes and gives chunks by itself.
struct weft_dpdk_chunks {
  uint8_t* base;
  /// Numbers of free chunks; the last one is taken first.
  uint32_t* free;
  /// By chunk: `slot` while DPDK has it, else UINT16_MAX.
  uint16_t* owners;
  /// By chunk: the one with the frame's next piece.
  uint32_t* successors;
  uint32_t free_count;
  uint16_t slot;
};

/// What a sender has left to the NIC. The checksum of TCP or UDP is unfinished in any case.
struct weft_dpdk_offload {
  /// Where the header of TCP or UDP begins, and where it ends (only for sending).
  uint16_t transport, header_length;
  /// Bytes of data in each segment of a GSO packet; 0 for a frame that stands for itself.
  uint16_t segment_size;
  bool is_udp, is_ipv6;
};

/// What came of a call of `receive`, besides its frames.
struct weft_dpdk_receipt {
  uint64_t bytes;
  /// A bit for each frame that has an offload. A GSO packet is the only frame of its call.
  uint64_t offloaded_rows;
  /// Frames that found no chunk, that were too long, and whose outer checksum of UDP was wrong.
  uint16_t homeless_count, too_long_count, damaged_count;
};

/// How DPDK is started, which happens once in a process.
struct weft_dpdk_options {
  /// The cores of the workers, which DPDK's own threads keep off.
  const uint32_t* cores;
  uint32_t worker_count;
  /// Chunks of each worker.
  uint32_t chunk_count;
  /// Names of the devices to come, with blanks between. Without a NIC, the PCI bus is left alone.
  const char* device_names;
  /// DPDK's own memory; 0: what these devices need.
  uint32_t memory_mebibytes;
  /// Whether that is of huge pages: 1, 0, or -1 for where a device gains and there are enough.
  int huge_pages;
  /// Whether NICs may read and write the workers' chunks.
  bool allows_zero_copy;
};

/// A port, to be opened.
struct weft_dpdk_request {
  /// The device's name, and the same with its arguments.
  const char *name, *devargs;
  /// The socket that vhost-user is to listen at; null for all else.
  const char* listening_path;
  /// By worker: its chunks.
  uint8_t* const* memories;
  /// With the Ethernet header.
  uint32_t frame_length_max;
  bool is_underlay;
  /// The address that an underlay receives at, first byte highest; 0: the NIC's own.
  uint64_t mac;
};

/// What a device turned out to be.
struct weft_dpdk_device {
  /// Queue q is served by worker q modulo their number.
  uint32_t queue_count;
  /// Whether frames lie in the workers' chunks.
  bool is_zero_copy;
  /// Whether its rings hold chunks, so that its queues must be served from before `start` to
  /// `close`.
  bool keeps_chunks;
  /// A NIC's address, as in the request; 0 for a virtual device.
  uint64_t mac;
  /// Becomes readable when `link` has news of a guest or of a reset.
  int event;
};

/// The other end of a port, as it is now.
struct weft_dpdk_link {
  /// Changes whenever a guest comes or goes.
  uint32_t epoch;
  /// The first queues, by which frames can leave; 0 while the link is down.
  uint32_t sending_count;
  /// Whether it takes GSO packets of TCP.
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

/// The library's one symbol, `weft_dpdk`. Functions that take a `sentence` write there why they
/// failed, and return false or null.
struct weft_dpdk {
  uint32_t version;

  // On any thread but a worker's.

  /// Starts DPDK, unless that is done; a failure is final.
  bool (*initialise)(const struct weft_dpdk_options*, char* sentence);
  /// Takes a device. On success the sentence says what it is, and why it copies if it does.
  struct weft_dpdk_port* (*open)(const struct weft_dpdk_request*, struct weft_dpdk_device*,
                                 char* sentence);
  struct weft_dpdk_queue* (*queue)(struct weft_dpdk_port*, uint32_t number);
  /// Sets its rings up; if it keeps chunks, `enter` was called for each queue.
  bool (*start)(struct weft_dpdk_port*, char* sentence);
  /// Undoes `start`, with the conditions and the outcome of `close`; `start` may follow.
  bool (*reset)(struct weft_dpdk_port*, char* sentence);
  void (*link)(struct weft_dpdk_port*, struct weft_dpdk_link*);
  /// Lets frames pass, or no longer. They stop by themselves when the epoch is another one.
  void (*admit)(struct weft_dpdk_port*, uint32_t epoch, bool is_admitted);
  void (*losses)(struct weft_dpdk_port*, struct weft_dpdk_losses*);
  /// Forgets what a queue has received and not handed over; no worker serves it.
  void (*drain)(struct weft_dpdk_queue*);
  /// Gives the device up; no worker serves a queue of it. Then chunks with their slots as owners
  /// are in no use.
  void (*close)(struct weft_dpdk_port*);

  // On the thread of the worker that serves the queue.

  /// Before the others. If the device keeps chunks, takes those that its ring begins with.
  void (*enter)(struct weft_dpdk_queue*, struct weft_dpdk_chunks*);
  /// Returns the number of frames; both arrays have `WEFT_DPDK_BATCH` elements.
  uint32_t (*receive)(struct weft_dpdk_queue*, struct weft_dpdk_chunks*, struct weft_dpdk_frame*,
                      struct weft_dpdk_offload*, struct weft_dpdk_receipt*);
  /// Sends up to a batch of frames that are each in one chunk. Returns how many of the first it
  /// took, with their chunks; -1 if the link is down.
  int (*send)(struct weft_dpdk_queue*, struct weft_dpdk_chunks*, const struct weft_dpdk_frame*,
              uint32_t count);
  /// The same for one frame of up to a batch of pieces, each in a chunk of its own. `offload` is
  /// null, or that of a GSO packet of TCP without a tag, if the link takes such.
  int (*send_pieces)(struct weft_dpdk_queue*, struct weft_dpdk_chunks*,
                     const struct weft_dpdk_frame*, uint32_t count,
                     const struct weft_dpdk_offload* offload);
};
