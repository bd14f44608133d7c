/* Kills a preloaded program after its Nth rename, where N is $KILL_AT. */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

int rename(const char *from, const char *to) {
    static int count;
    int result = renameat(AT_FDCWD, from, AT_FDCWD, to);
    if (++count == atoi(getenv("KILL_AT"))) raise(SIGKILL);
    return result;
}
