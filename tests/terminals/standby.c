/* Simulates standby for a preloaded process. The test stops it, adds the seconds that have passed to the 64-bit counter in
 * the file $STANDBY_FILE, and continues it. CLOCK_MONOTONIC then lacks that time, and CLOCK_BOOTTIME does not. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *suspended_seconds;

__attribute__((constructor)) static void map_counter(void) {
    const int file = open(getenv("STANDBY_FILE"), O_RDONLY);
    suspended_seconds = mmap(NULL, sizeof *suspended_seconds, PROT_READ, MAP_SHARED, file, 0);
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    const int result = (int)syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_MONOTONIC && suspended_seconds) time->tv_sec -= *suspended_seconds;
    return result;
}
