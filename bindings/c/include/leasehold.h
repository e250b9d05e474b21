/* Generated from bindings/c/src by `make stubs`. Do not edit. bindings/c/README.md has the conventions. */

#ifndef LEASEHOLD_H
#define LEASEHOLD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

// Marks the functions that return an error. A caller that ignores one may go on without the lock.
#if defined(__GNUC__) || defined(__clang__)
#define LEASEHOLD_MUST_USE __attribute__((warn_unused_result))
#else
#define LEASEHOLD_MUST_USE
#endif

// The version of the functions and types in this header. It increases if one changes incompatibly.
#define LEASEHOLD_ABI_VERSION 1

// The result of a release.
enum LeaseholdReleaseStatus
#if defined(__cplusplus) || __STDC_VERSION__ >= 202311L
  : uint32_t
#endif // defined(__cplusplus) || __STDC_VERSION__ >= 202311L
 {
  // The store has released the lock.
  LEASEHOLD_RELEASED,
  // The store has not responded yet. The release goes on in the background.
  LEASEHOLD_PENDING,
  // The lease had been lost, so another holder may have overlapped.
  LEASEHOLD_LOST,
  // The lease had been released before.
  LEASEHOLD_ALREADY_RELEASED,
};
#ifndef __cplusplus
#if __STDC_VERSION__ >= 202311L
typedef enum LeaseholdReleaseStatus LeaseholdReleaseStatus;
#else
typedef uint32_t LeaseholdReleaseStatus;
#endif // __STDC_VERSION__ >= 202311L
#endif // __cplusplus

// A client, latch or other object, to which messages are sent.
typedef struct LeaseholdHandle LeaseholdHandle;

// A lease, or the leases of a multi-lock. It is renewed in the background.
typedef struct LeaseholdLease LeaseholdLease;

// A call in progress, or its result.
typedef struct LeaseholdOperation LeaseholdOperation;

// A queue of ids that the caller has chosen. One thread or event loop can wait for all operations with it.
typedef struct LeaseholdQueue LeaseholdQueue;

// A stream of events, such as the changes of an election's leader.
typedef struct LeaseholdSubscription LeaseholdSubscription;

// A result or an error. Read it, and pass it to `leasehold_buffer_free`.
typedef struct {
  // UTF-8, followed by a zero byte. It is JSON for a response, an event or an error.
  const char *text;
  // The length of `text`, without the zero byte.
  size_t text_len;
  // The byte strings, which the JSON refers to as `[start, end]`.
  const uint8_t *bytes;
  // The length of `bytes`.
  size_t bytes_len;
} LeaseholdBuffer;

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

// Returns the library's `LEASEHOLD_ABI_VERSION`. Compare it with the header's before any other call.
uint32_t leasehold_abi_version(void);

// Returns the release, such as "0.1.0", which determines the messages. Do not free it.
const char *leasehold_version(void);

// Frees a result or an error. It does nothing for null.
void leasehold_buffer_free(LeaseholdBuffer *buffer);

// Creates a queue.
LEASEHOLD_MUST_USE LeaseholdBuffer *leasehold_queue_new(LeaseholdQueue **result);

// Frees a queue.
void leasehold_queue_free(LeaseholdQueue *queue);

// Returns a file descriptor that is readable while there are ids, or -1 on Windows. Do not read or close it.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_queue_descriptor(const LeaseholdQueue *queue,
                                            int32_t *result);

// Blocks until there are ids, at most for `timeout_ms`. The result is whether there are any.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_queue_wait(const LeaseholdQueue *queue,
                                      uint64_t timeout_ms,
                                      bool *result);

// Takes all ids. The buffer's `bytes` has eight for each, in the machine's byte order.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_queue_drain(const LeaseholdQueue *queue,
                                       LeaseholdBuffer **result);

// Creates an empty handle, which accepts the messages that need no object, such as `Connect`.
LEASEHOLD_MUST_USE LeaseholdBuffer *leasehold_handle_new(LeaseholdHandle **result);

// Frees a handle. Its operations and leases go on.
void leasehold_handle_free(LeaseholdHandle *handle);

// Sends a message that opens another handle.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_handle_open(const LeaseholdHandle *handle,
                                       const char *name,
                                       size_t name_len,
                                       const char *json,
                                       size_t json_len,
                                       LeaseholdHandle **result);

// Starts a request, which ends with a response.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_handle_start(const LeaseholdHandle *handle,
                                        const char *name,
                                        size_t name_len,
                                        const char *json,
                                        size_t json_len,
                                        const uint8_t *bytes,
                                        size_t bytes_len,
                                        LeaseholdOperation **result);

// Starts an acquisition, which ends with a lease.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_handle_acquire(const LeaseholdHandle *handle,
                                          const char *name,
                                          size_t name_len,
                                          const char *json,
                                          size_t json_len,
                                          const uint8_t *bytes,
                                          size_t bytes_len,
                                          LeaseholdOperation **result);

// Starts to acquire the lock `name` of a client. `options` is from the message `ParseOptions`, or null.
// `owner` is an id in hexadecimal, and `wait` a duration such as "5s" that replaces that of the options.
// Both may be empty.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_handle_lock(const LeaseholdHandle *handle,
                                       const LeaseholdHandle *options,
                                       const char *name,
                                       size_t name_len,
                                       const char *owner,
                                       size_t owner_len,
                                       const char *wait,
                                       size_t wait_len,
                                       LeaseholdOperation **result);

// Like `leasehold_handle_lock`, but the operation has no lease if the lock is busy.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_handle_try_lock(const LeaseholdHandle *handle,
                                           const LeaseholdHandle *options,
                                           const char *name,
                                           size_t name_len,
                                           const char *owner,
                                           size_t owner_len,
                                           LeaseholdOperation **result);

// Sends a message that opens a stream of events.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_handle_subscribe(const LeaseholdHandle *handle,
                                            const char *name,
                                            size_t name_len,
                                            const char *json,
                                            size_t json_len,
                                            LeaseholdSubscription **result);

// Creates a handle with the objects of both, for a message that needs two.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_handle_join(const LeaseholdHandle *handle,
                                       const LeaseholdHandle *other,
                                       LeaseholdHandle **result);

// Creates a handle for a caller that runs under `leases`. A closing client lets such work go on.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_handle_under(const LeaseholdHandle *handle,
                                        const LeaseholdLease *const *leases,
                                        size_t leases_len,
                                        LeaseholdHandle **result);

// Creates a handle whose acquisitions report their spans to `tracer`, which is from `OpenTracer`.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_handle_traced(const LeaseholdHandle *handle,
                                         const LeaseholdHandle *tracer,
                                         const char *traceparent,
                                         size_t traceparent_len,
                                         LeaseholdHandle **result);

// Frees a lease. That never releases its lock.
void leasehold_lease_free(LeaseholdLease *lease);

// Starts the release, which cannot be cancelled.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_lease_release(const LeaseholdLease *lease,
                                         LeaseholdOperation **result);

// Creates the handle for messages about this lease, such as `Extend`.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_lease_handle(const LeaseholdLease *lease,
                                        LeaseholdHandle **result);

// Returns the lease at `index` of a multi-lock, or null after the last.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_lease_part(const LeaseholdLease *lease,
                                      size_t index,
                                      LeaseholdLease **result);

// Returns the lock's name, or the names separated by commas.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_lease_name(const LeaseholdLease *lease,
                                      LeaseholdBuffer **result);

// Returns the fencing token. It fails with `UNSUPPORTED` if the lease has none.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_lease_fencing_token(const LeaseholdLease *lease,
                                               uint64_t *result);

// Returns whether all leases are held. It reads the clock, so it is right after a pause.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_lease_is_held(const LeaseholdLease *lease,
                                         bool *result);

// Returns whether at least one lease is held.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_lease_any_held(const LeaseholdLease *lease,
                                          bool *result);

// Returns how many nanoseconds all leases stay valid without a renewal.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_lease_remaining_ns(const LeaseholdLease *lease,
                                              uint64_t *result);

// Returns why a lease was lost, such as "expired", or null if none was.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_lease_lost_reason(const LeaseholdLease *lease,
                                             LeaseholdBuffer **result);

// Pushes `id` to `queue` when a lease is lost, or now if one is. Nothing is pushed after a release.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_lease_notify_lost(const LeaseholdLease *lease,
                                             const LeaseholdQueue *queue,
                                             uint64_t id);

// Declares that the work under this lease passes it to `leasehold_handle_under`.
LEASEHOLD_MUST_USE LeaseholdBuffer *leasehold_lease_set_scoped(const LeaseholdLease *lease);

// Frees an operation. That cancels it if it can be cancelled, and releases a lease that was never taken.
void leasehold_operation_free(LeaseholdOperation *operation);

// Blocks until the operation has finished, at most for `timeout_ms`. The result is whether it has.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_operation_wait(const LeaseholdOperation *operation,
                                          uint64_t timeout_ms,
                                          bool *result);

// Pushes `id` to `queue` when the operation finishes. The result is false, and nothing is pushed, if it has.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_operation_notify(const LeaseholdOperation *operation,
                                            const LeaseholdQueue *queue,
                                            uint64_t id,
                                            bool *result);

// Returns the response of a finished request, or its error.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_operation_take_response(const LeaseholdOperation *operation,
                                                   LeaseholdBuffer **result);

// Returns the lease of a finished acquisition, or its error. The lease is null if the lock is busy.
// From now on, it stays held until it is released or lost.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_operation_take_lease(const LeaseholdOperation *operation,
                                                LeaseholdLease **result);

// Returns the status of a finished release.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_operation_take_status(const LeaseholdOperation *operation,
                                                 LeaseholdReleaseStatus *result);

// Stops an operation that can be cancelled, or releases its lease even if that was taken.
LEASEHOLD_MUST_USE LeaseholdBuffer *leasehold_operation_cancel(const LeaseholdOperation *operation);

// Frees a subscription, which ends it.
void leasehold_subscription_free(LeaseholdSubscription *subscription);

// Starts to wait for an event. The response is `true` if there is one, and `false` at the end.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_subscription_ready(const LeaseholdSubscription *subscription,
                                              LeaseholdOperation **result);

// Takes the event that has been found, or returns null if another caller has taken it.
LEASEHOLD_MUST_USE
LeaseholdBuffer *leasehold_subscription_try_next(const LeaseholdSubscription *subscription,
                                                 LeaseholdBuffer **result);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus

#endif  /* LEASEHOLD_H */
