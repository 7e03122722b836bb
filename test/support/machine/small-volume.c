/*
 * Preloaded into a server under test (LD_PRELOAD): puts the folder named by SMALL_VOLUME on a small volume, without root.
 * The file SMALL_VOLUME.size has two numbers: the bytes of the volume, and those that the folder may take.
 * statfs reports them. A sync while the folder is larger fails with ENOSPC, and creates SMALL_VOLUME.full.
 * LevelDB syncs each batch and each table, so no peak of its files escapes.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statfs.h>
#include <unistd.h>

static __thread long long used;

static int add(const char *path, const struct stat *file, int type, struct FTW *place) {
  if (type == FTW_F) used += file->st_size;
  return 0;
}

static FILE *open_beside(const char *suffix, const char *mode) {
  char path[PATH_MAX];
  snprintf(path, sizeof path, "%s.%s", getenv("SMALL_VOLUME"), suffix);
  FILE *file = fopen(path, mode);
  if (file == NULL) abort();
  return file;
}

/* Negative if the folder takes more than it may. */
static long long free_bytes(long long *total) {
  long long room;
  FILE *size = open_beside("size", "r");
  if (fscanf(size, "%lld %lld", total, &room) != 2) abort();
  fclose(size);
  used = 0;
  nftw(getenv("SMALL_VOLUME"), add, 4, FTW_PHYS);
  return room - used;
}

static int synced(const char *name, int file) {
  long long total;
  if (free_bytes(&total) >= 0) return ((int (*)(int))dlsym(RTLD_NEXT, name))(file);
  fclose(open_beside("full", "w"));
  errno = ENOSPC;
  return -1;
}

int fdatasync(int file) { return synced("fdatasync", file); }
int fsync(int file) { return synced("fsync", file); }

int statfs64(const char *path, struct statfs64 *volume) {
  int (*real)(const char *, struct statfs64 *) = dlsym(RTLD_NEXT, "statfs64");
  const char *folder = getenv("SMALL_VOLUME");
  if (real(path, volume) != 0) return -1;
  if (strncmp(path, folder, strlen(folder)) != 0) return 0;
  long long total, available = free_bytes(&total);
  volume->f_blocks = total / volume->f_bsize;
  volume->f_bfree = volume->f_bavail = available < 0 ? 0 : available / volume->f_bsize;
  return 0;
}
