// SPDX-License-Identifier: Apache-2.0

#pragma once

#include <stddef.h>
#include <stdint.h>

/// Creates a close-on-exec memfd. Returns its descriptor or -errno.
int clinux_memory_file(const char* name);

/// Returns freed heap memory to the kernel; Swift does not import `malloc_trim`.
void clinux_trim_memory(void);

/// Resizes a memfd. Returns 0 or -errno. Exceeding RLIMIT_FSIZE gives -EFBIG instead of SIGXFSZ.
int clinux_set_memory_length(int descriptor, size_t length);

/// Pins the calling thread to one core. Returns 0 or -errno.
int clinux_pin_thread(unsigned core);

/// Lets a thread, and those it starts, run on `cores` only. `thread` is a kernel ID, or 0 for the
/// caller. Returns 0 or -errno.
int clinux_restrict_thread(int thread, const unsigned* cores, size_t count);

/// Writes up to `capacity` cores of the thread's affinity mask. Returns their total count or
/// -errno.
int clinux_allowed_cores(int thread, unsigned* cores, size_t capacity);

/// Disables core dumps, and memory access by processes without CAP_SYS_PTRACE. Returns 0 or -errno.
int clinux_forbid_dumps(void);

/// Starts a joinable thread running `body(context)`. `name` is truncated to 15 bytes. Returns 0 or
/// -errno.
int clinux_start_thread(const char* name, uint64_t* thread, void (*body)(void*), void* context);

/// Like `clinux_start_thread`, but pinned from the start. Returns -EINVAL if the core is not
/// allowed.
int clinux_start_pinned_thread(unsigned core, const char* name, uint64_t* thread,
                               void (*body)(void*), void* context);

/// Returns the calling thread's kernel ID.
int clinux_thread_identifier(void);

/// Returns the kernel ID of a `pthread_t`, even if the thread has not run yet. -1 if it has ended.
int clinux_identifier_of_thread(uint64_t thread);

/// Returns the processor time, in nanoseconds, of this process's thread with that kernel ID.
uint64_t clinux_thread_time(int thread);

int clinux_join_thread(uint64_t thread);

/// Lowers the calling thread's timer slack from the default of 50 µs to 1 µs, for short sleeps.
void clinux_request_precise_timers(void);

/// Sets the calling thread's scheduler slice, or restores the default for 0. Has no effect before
/// Linux 6.12, or under a policy other than SCHED_OTHER.
void clinux_request_time_slice(uint64_t nanoseconds);

/// Sleeps for less than a second, or until a signal arrives.
void clinux_sleep(uint64_t nanoseconds);

/// Returns CLOCK_MONOTONIC in nanoseconds, the clock of the tc programs.
uint64_t clinux_monotonic_time(void);

/// Offers the core to other threads. Returns the calling thread's total of involuntary context
/// switches, which includes an accepted offer.
uint64_t clinux_yield(void);

/// Creates a non-blocking, close-on-exec eventfd. Returns its descriptor or -errno.
int clinux_event(void);

/// Increments an eventfd.
void clinux_event_signal(int descriptor);

/// Resets an eventfd to zero.
void clinux_event_clear(int descriptor);

/// Creates a close-on-exec epoll instance. Returns its descriptor or -errno.
int clinux_poller(void);

/// Registers `descriptor` for EPOLLIN with the tag `number`. Returns 0 or -errno.
int clinux_poller_add(int poller, int descriptor, uint32_t number);

/// Likewise, but reports each arrival once, whether or not it is read (EPOLLET).
int clinux_poller_add_edge(int poller, int descriptor, uint32_t number);

/// Returns 0 or -errno.
int clinux_poller_remove(int poller, int descriptor);

/// Writes the tags of up to `capacity` (at most 64) readable descriptors, after waiting at most
/// `milliseconds` for one. Returns their count or -errno.
int clinux_poller_ready(int poller, uint32_t* numbers, int capacity, int milliseconds);

/// Locks `name` in this network namespace by binding an abstract Unix socket. Returns the
/// descriptor that holds the lock, or -errno (-EADDRINUSE if already held).
int clinux_claim_name(const char* name);
