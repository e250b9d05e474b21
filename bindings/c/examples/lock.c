// Takes a lock, prints its fencing token, and releases it: ./lock redis://localhost
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "leasehold.h"

#define TEXT(string) string, strlen(string)

// Every function returns null, or an error as JSON.
static void check(LeaseholdBuffer *error) {
  if (error != NULL) {
    fprintf(stderr, "%s\n", error->text);
    leasehold_buffer_free(error);
    exit(EXIT_FAILURE);
  }
}

static void await(LeaseholdOperation *operation) {
  for (bool is_done = false; !is_done;) {
    check(leasehold_operation_wait(operation, 1000, &is_done));
  }
}

int main(int argc, char **argv) {
  if (leasehold_abi_version() != LEASEHOLD_ABI_VERSION) {
    fprintf(stderr, "the library and its header are from different releases\n");
    return EXIT_FAILURE;
  }

  // A real program must escape the URL, or use a JSON library.
  char message[4096];
  snprintf(message, sizeof message, "{\"url\": \"%s\", \"client\": {\"language\": \"c\"}}",
           argc > 1 ? argv[1] : "memory://");
  LeaseholdHandle *root, *client;
  check(leasehold_handle_new(&root));
  check(leasehold_handle_open(root, TEXT("Connect"), TEXT(message), &client));

  LeaseholdOperation *acquire;
  LeaseholdLease *lease;
  check(leasehold_handle_lock(client, NULL, TEXT("invoice:42"), TEXT(""), TEXT("5s"), &acquire));
  await(acquire);
  check(leasehold_operation_take_lease(acquire, &lease));
  leasehold_operation_free(acquire);

  uint64_t token;
  check(leasehold_lease_fencing_token(lease, &token));
  printf("holding invoice:42 with fencing token %" PRIu64 "\n", token);

  LeaseholdOperation *release;
  LeaseholdReleaseStatus status;
  check(leasehold_lease_release(lease, &release));
  await(release);
  check(leasehold_operation_take_status(release, &status));
  leasehold_operation_free(release);

  leasehold_lease_free(lease);
  leasehold_handle_free(client);
  leasehold_handle_free(root);
  return status == LEASEHOLD_LOST ? EXIT_FAILURE : EXIT_SUCCESS;
}
