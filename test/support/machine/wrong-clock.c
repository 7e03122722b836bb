/*
 * Preloaded into a server under test (LD_PRELOAD): its machine's clock is off by as many seconds as the file named by
 * WRONG_CLOCK holds, as a native 64-bit integer. The file is mapped, so that the clock of a running server jumps at once.
 * Monotonic clocks are left alone.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *seconds_off;
static int (*real_gettime)(clockid_t, struct timespec *);
static int (*real_gettimeofday)(struct timeval *, void *);

__attribute__((constructor)) static void open_clock(void) {
  static const int64_t right = 0;
  seconds_off = &right;
  real_gettime = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
  real_gettimeofday = (int (*)(struct timeval *, void *))dlsym(RTLD_NEXT, "gettimeofday");
  const char *path = getenv("WRONG_CLOCK");
  int file = path == NULL ? -1 : open(path, O_RDONLY);
  if (file < 0) return;
  void *mapped = mmap(NULL, sizeof(int64_t), PROT_READ, MAP_SHARED, file, 0);
  close(file);
  if (mapped != MAP_FAILED) seconds_off = mapped;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
  if (real_gettime == NULL) open_clock();
  int result = real_gettime(clock, time);
  if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) time->tv_sec += *seconds_off;
  return result;
}

int gettimeofday(struct timeval *time, void *zone) {
  if (real_gettimeofday == NULL) open_clock();
  int result = real_gettimeofday(time, zone);
  if (result == 0) time->tv_sec += *seconds_off;
  return result;
}
