// Adds to the wall clock the number of seconds to which the symbolic link $LEASEHOLD_CLOCK_SHIFT points.
// It is preloaded into a process. Reading a link needs no allocation and no file descriptor.
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now) {
  int status = syscall(SYS_clock_gettime, clock, now);
  const char *link = clock == CLOCK_REALTIME ? getenv("LEASEHOLD_CLOCK_SHIFT") : NULL;
  char seconds[32] = {0};
  if (link && readlink(link, seconds, sizeof seconds - 1) > 0) now->tv_sec += atol(seconds);
  return status;
}

int gettimeofday(struct timeval *now, void *zone) {
  struct timespec precise;
  int status = clock_gettime(CLOCK_REALTIME, &precise);
  now->tv_sec = precise.tv_sec;
  now->tv_usec = precise.tv_nsec / 1000;
  return status;
}

time_t time(time_t *result) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  if (result) *result = now.tv_sec;
  return now.tv_sec;
}
