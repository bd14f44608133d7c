/* Replaces the kernel's clock status with the first letter of the file $KERNEL_CLOCK, so that a test does not depend on the
 * time service of its host: `s` for synchronized, `u` for unsynchronized, and `f` for a filter that kills the caller. */
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/timex.h>
#include <unistd.h>

int adjtimex(struct timex *status) {
    char state = 'u';
    int file = open(getenv("KERNEL_CLOCK"), O_RDONLY);
    if (read(file, &state, 1) == 1 && state == 'f') raise(SIGKILL);
    close(file);
    status->maxerror = state == 's' ? 1000 : 16000000;
    return state == 's' ? TIME_OK : TIME_ERROR;
}
