/* Simulates bad flash for a preloaded process. The file $FLASH_FILE has the seconds that each fsync takes, or -1 if it fails. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int fsync(int descriptor) {
    int seconds = 0;
    FILE *file = fopen(getenv("FLASH_FILE"), "r");
    if (fscanf(file, "%d", &seconds) != 1) seconds = 0;
    fclose(file);
    if (seconds < 0) {
        errno = EIO;
        return -1;
    }
    sleep(seconds);
    return (int)syscall(SYS_fsync, descriptor);
}
