/* Kills a preloaded agent while it stores a trust bundle. If $POWER_CUT is "before", the new file is left incomplete.
 * Otherwise it is in place, and the agent has not acted on it. */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int rename(const char *from, const char *to) {
    if (!strstr(to, "trust")) return renameat(AT_FDCWD, from, AT_FDCWD, to);
    if (strcmp(getenv("POWER_CUT"), "before") == 0 ? truncate(from, 100) : renameat(AT_FDCWD, from, AT_FDCWD, to)) abort();
    return raise(SIGKILL);
}
