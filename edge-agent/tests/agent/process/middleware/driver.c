/* Makes one call of the C library and prints its result as `name=value` lines.
 *
 *     driver SOCKET TIMEOUT_MS state | activate CODE | token APP NONCE_BYTE | late */
#define _GNU_SOURCE
#include "muster.h"

#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/types.h>

static bool is_late;

/* The linker substitutes this for `send`. A late client writes after the agent has closed the connection. */
ssize_t __real_send(int fd, const void *bytes, size_t count, int flags);
ssize_t __wrap_send(int fd, const void *bytes, size_t count, int flags) {
    struct pollfd closed = {fd, 0, 0};
    if (is_late) poll(&closed, 1, -1);
    return __real_send(fd, bytes, count, flags);
}

int main(int argc, char **argv) {
    static const char *const names[] = {"", "", "NO_AGENT", "TIMEOUT", "BAD_ANSWER", "BAD_PROOF"};
    muster_client client = {.socket = argv[1], .timeout_ms = atoi(argv[2])};
    muster_result result;
    is_late = strcmp(argv[3], "late") == 0;
    if (argc == 6) {
        uint8_t nonce[MUSTER_NONCE_BYTES];
        muster_token t;
        memset(nonce, atoi(argv[5]), sizeof nonce);
        result = muster_get_token(&client, argv[4], nonce, &t);
        printf("token=%s\ndevice_key=%s\nproof=%s\nat=%" PRIu64 "\nexpires=%" PRIu64 "\n", t.token, t.device_key, t.proof,
               t.at, t.expires);
    } else {
        muster_state s;
        result = argc == 5 ? muster_activate(&client, argv[4], &s) : muster_get_state(&client, &s);
        printf("play=%d\nuntil=%" PRIu64 "\nseconds_left=%" PRIu64 "\nwhy_not=%s\nask_code=%d\ncode_pending=%d\n", s.play,
               s.until, s.seconds_left, s.why_not, s.ask_code, s.code_pending);
        printf("code_refused=%s\ncase_number=%s\ncase_reason=%s\ncase_kind=%s\ncase_until=%" PRIu64 "\n", s.code_refused,
               s.case_number, s.case_reason, s.case_kind, s.case_until);
        printf("device=%s\nconnected=%d\n", s.device, s.connected);
        printf("reason=%s\naction=%s\nresumes_at=%" PRIu64 "\nplan=%s\nentitlements=", s.reason, s.action, s.resumes_at, s.plan);
        for (size_t at = 0; at < s.entitlement_count; at++) printf("%s%s", at ? "," : "", s.entitlements[at]);
        printf("\n");
    }
    printf("error=%s%s\nexplained=%s\n", names[result], client.refused, client.explained);
    return 0;
}
