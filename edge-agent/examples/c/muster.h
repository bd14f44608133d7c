/* The client of the muster agent's socket, for C99 and C++ on Linux. docs/middleware.md is its manual.
 *
 * Compile muster.c with your program. It needs only libc, allocates nothing, keeps no global state, raises no SIGPIPE,
 * and returns within the time limit. Give each thread a muster_client of its own.
 *
 * SPDX-License-Identifier: Apache-2.0 */
#ifndef MUSTER_H
#define MUSTER_H

#include <stdbool.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#define MUSTER_NONCE_BYTES 32

typedef enum {
    MUSTER_OK = 0,
    MUSTER_REFUSED,    /* The agent said no; `refused` of the client names the reason. */
    MUSTER_NO_AGENT,   /* Nobody listens, or the agent ended before it answered. */
    MUSTER_TIMEOUT,    /* No answer within the time limit. */
    MUSTER_BAD_ANSWER, /* The program that answered is no muster agent. */
    MUSTER_BAD_PROOF   /* The proof is not valid for this app and nonce. Only with MUSTER_WITH_OPENSSL. */
} muster_result;

/* Set it to zero for the defaults. Each call is a connection of its own. */
typedef struct {
    const char *socket;  /* NULL: /run/muster/license.sock */
    int timeout_ms;      /* For a whole call. 0: 6000 */
    char refused[32];    /* After MUSTER_REFUSED, such as "NOT_ALLOWED" or "CODE_MISTYPED". Otherwise empty. */
    char explained[256]; /* After every failure: a sentence for the log. */
} muster_client;

/* Texts are UTF-8, and empty if they do not apply. Times are milliseconds since 1970. */
typedef struct {
    bool play;
    uint64_t until;        /* The end of the lease; 0 unless `play`. */
    uint64_t seconds_left; /* Use this for timers: the terminal's clock may be wrong. */
    char why_not[32];      /* Such as "NOT_ACTIVATED". Later agents may have more reasons. */
    bool ask_code;         /* Ask the customer for the activation code. */
    bool code_pending;     /* A code waits for the cluster's answer. */
    char code_refused[32]; /* Why the cluster refused the last code. */
    char case_number[16];  /* Show it: support finds the case by it. */
    char case_reason[256];
    char case_kind[32];
    uint64_t case_until; /* 0 without end. */
    char device[48];
    bool connected;
} muster_state;

/* For a server that checks them as docs/protocol.md 6.3 says. */
typedef struct {
    char token[1537];
    char device_key[195]; /* hexadecimal */
    char proof[193];      /* hexadecimal */
    uint64_t at;
    uint64_t expires;
} muster_token;

/* May I play, until when, why not, and what does the screen show? After a failure `state` is zero, so `play` is false. */
muster_result muster_get_state(muster_client *client, muster_state *state);

/* Hands over the code that the customer typed. Call muster_get_state until `code_pending` is false. */
muster_result muster_activate(muster_client *client, const char *code, muster_state *state);

/* The license token for `app`, with a proof over `nonce`, which must be random and new. With -DMUSTER_WITH_OPENSSL and
 * -lcrypto this also checks the proof. */
muster_result muster_get_token(muster_client *client, const char *app, const uint8_t nonce[MUSTER_NONCE_BYTES],
                               muster_token *token);

#ifdef __cplusplus
}
#endif

#endif
