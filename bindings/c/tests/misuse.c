// Checks that invalid arguments are errors, and that each kind of object can be freed.
#undef NDEBUG
#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "leasehold.h"

#define TEXT(string) string, strlen(string)

static void expect(LeaseholdBuffer *error, const char *part) {
  assert(error != NULL && strlen(error->text) == error->text_len);
  if (strstr(error->text, part) == NULL) {
    fprintf(stderr, "expected %s in %s\n", part, error->text);
    assert(false);
  }
  leasehold_buffer_free(error);
}

int main(void) {
  LeaseholdHandle *root, *client;
  LeaseholdOperation *operation;
  LeaseholdLease *lease;
  bool flag = true;
  const char *connect = "{\"url\": \"memory://\", \"client\": {\"language\": \"c\"}}";
  assert(!leasehold_handle_new(&root));
  assert(!leasehold_handle_open(root, TEXT("Connect"), TEXT(connect), &client));

  expect(leasehold_handle_new(NULL), "the result is a null pointer");
  expect(leasehold_lease_is_held(NULL, &flag), "the lease is a null pointer");
  assert(!flag);
  expect(leasehold_handle_try_lock(client, NULL, NULL, 3, NULL, 0, &operation), "the name is a null pointer");
  expect(leasehold_handle_try_lock(client, NULL, TEXT("\xff"), NULL, 0, &operation), "not valid UTF-8");
  expect(leasehold_handle_try_lock(client, NULL, "a", (size_t)-1, NULL, 0, &operation), "too large");
  assert(operation == NULL);
  const LeaseholdLease *missing[] = {NULL};
  LeaseholdHandle *other;
  expect(leasehold_handle_under(client, missing, 1, &other), "the lease is a null pointer");
  expect(leasehold_handle_open(root, TEXT("Connect"), TEXT("{"), &other), "INVALID_INPUT");

  // An operation that is freed before its lease is taken releases the lock, and a freed lease does not.
  assert(!leasehold_handle_try_lock(client, NULL, TEXT("a"), NULL, 0, &operation));
  leasehold_operation_free(operation);
  assert(!leasehold_handle_lock(client, NULL, TEXT("a"), NULL, 0, TEXT("30s"), &operation));
  assert(!leasehold_operation_wait(operation, UINT64_MAX, &flag) && flag);
  LeaseholdReleaseStatus status;
  expect(leasehold_operation_take_status(operation, &status), "is an acquisition");
  assert(!leasehold_operation_take_lease(operation, &lease) && lease != NULL);
  leasehold_operation_free(operation);
  leasehold_lease_free(lease);
  assert(!leasehold_handle_try_lock(client, NULL, TEXT("a"), NULL, 0, &operation));
  assert(!leasehold_operation_wait(operation, UINT64_MAX, &flag) && flag);
  assert(!leasehold_operation_take_lease(operation, &lease) && lease == NULL);
  leasehold_operation_free(operation);

  LeaseholdQueue *queue;
  LeaseholdBuffer *ids;
  uint64_t id;
  assert(!leasehold_queue_new(&queue));
  assert(!leasehold_handle_lock(client, NULL, TEXT("a"), NULL, 0, TEXT("200ms"), &operation));
  assert(!leasehold_operation_notify(operation, queue, 42, &flag));
  if (flag) {
    assert(!leasehold_queue_wait(queue, UINT64_MAX, &flag) && flag);
    assert(!leasehold_queue_drain(queue, &ids) && ids->bytes_len == sizeof id);
    memcpy(&id, ids->bytes, sizeof id);
    assert(id == 42);
    leasehold_buffer_free(ids);
  }
  expect(leasehold_operation_take_lease(operation, &lease), "LOCK_TIMEOUT");
  leasehold_operation_free(operation);
  leasehold_queue_free(queue);

  leasehold_handle_free(client);
  leasehold_handle_free(root);
  leasehold_handle_free(NULL);
  leasehold_buffer_free(NULL);
  return 0;
}
