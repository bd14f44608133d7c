/* The client of the muster agent's socket, for C99 and C++ on Linux. docs/middleware.md is its manual.
 *
 * Compile muster.c with your program. It needs only libc, allocates nothing, keeps no global state, raises no SIGPIPE,
 * and returns within the time limit. Give each thread a muster_client of its own.
 * -DMUSTER_WITH_CURL -lcurl adds an HTTP client for access tokens; libcurl has its own rules for memory and signals.
 *
 * SPDX-License-Identifier: Apache-2.0 */
#ifndef MUSTER_H
#define MUSTER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#define MUSTER_NONCE_BYTES 32
#define MUSTER_ENTITLEMENTS_MAX 32
#define MUSTER_ACCESS_TOKEN_BYTES_MAX 4096

typedef enum {
    MUSTER_OK = 0,
    MUSTER_REFUSED,    /* The agent or the authorizer said no; `refused` of the client names the reason. */
    MUSTER_NO_AGENT,   /* Nobody listens, or the agent ended before it answered. */
    MUSTER_TIMEOUT,    /* No answer within the time limit. */
    MUSTER_BAD_ANSWER, /* The program that answered is no muster agent, or no authorizer. */
    MUSTER_BAD_PROOF,  /* The proof is not valid for this app and nonce. Only with MUSTER_WITH_OPENSSL. */
    /* Only for access tokens: */
    MUSTER_NO_SERVER,  /* The HTTP request failed: name lookup, connection or TLS. */
    MUSTER_BAD_SESSION /* The muster_session has no usable `url`, or no `post`. */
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
    /* Agents before 0.2.0 leave the following fields empty. */
    char reason[32];     /* Why it may not play, in the words of the API, such as "paused". */
    char action[32];     /* "enter_code", "renew", "wait" or "contact_support" */
    uint64_t resumes_at; /* When the service returns by itself; 0 if it does not. */
    char plan[65];
    char entitlements[MUSTER_ENTITLEMENTS_MAX][65];
    size_t entitlement_count;
} muster_state;

/* For a server that checks them as docs/protocol.md 6.3 says. */
typedef struct {
    char token[1537];
    char device_key[195]; /* hexadecimal */
    char proof[193];      /* hexadecimal */
    uint64_t at;
    uint64_t expires;
} muster_token;

/* What `POST /muster/session` of an authorizer needs. */
typedef struct {
    muster_token license;
    char hardware_proof[129]; /* hexadecimal; empty if the terminal has no hardware key, or it failed */
} muster_session_proof;

/* A POST request with `Content-Type: application/json`. */
typedef struct {
    const char *url;
    const char *bearer;  /* If not NULL, send `Authorization: Bearer <bearer>`. */
    const char *body;    /* May be empty. */
    const char *ca_file; /* From the session. */
    int timeout_ms;      /* For the whole request. */
} muster_http_request;

typedef struct {
    int status;
    long retry_after; /* The header Retry-After in seconds, or 0. */
    char *body;       /* The library's buffer. Write at most `capacity` bytes. */
    size_t capacity;
    size_t length;   /* Set it above `capacity` if the body did not fit. */
    char error[128]; /* Optional: why the request failed. */
} muster_http_response;

/* Returns MUSTER_OK for a response with any status, otherwise MUSTER_TIMEOUT or MUSTER_NO_SERVER. It must verify the
 * server's certificate, and must not follow redirects. */
typedef muster_result (*muster_http_post)(void *context, const muster_http_request *request,
                                          muster_http_response *response);

/* A session at one site. Set it to zero, set `url`, and keep it while the player runs: a device has only two sessions
 * for each app. Threads that share it need a mutex. */
typedef struct {
    const char *url;       /* Such as "https://tv.example". */
    const char *app;       /* NULL: "player" */
    const char *ca_file;   /* NULL: the system's CA certificates */
    muster_http_post post; /* NULL: libcurl, if compiled with -DMUSTER_WITH_CURL */
    void *context;         /* Passed to `post`. */

    char access_token[MUSTER_ACCESS_TOKEN_BYTES_MAX + 1]; /* Use it only after MUSTER_OK. */

    /* The last renewal. It may have failed although the call returned MUSTER_OK with a token that is still valid. */
    struct {
        muster_result result;
        int http_status; /* Of a refusal by the server, otherwise 0. */
        char refused[32];
        char explained[256];
    } renewal;

    /* Private. Times are milliseconds of CLOCK_BOOTTIME. */
    int64_t expires_at, due_at;
    unsigned failures;
} muster_session;

/* May I play, until when, why not, and what does the screen show? After a failure `state` is zero, so `play` is false. */
muster_result muster_get_state(muster_client *client, muster_state *state);

/* Hands over the code that the customer typed. Call muster_get_state until `code_pending` is false. */
muster_result muster_activate(muster_client *client, const char *code, muster_state *state);

/* The license token for `app`, with a proof over `nonce`, which must be random and new. With -DMUSTER_WITH_OPENSSL and
 * -lcrypto this also checks the proof. */
muster_result muster_get_token(muster_client *client, const char *app, const uint8_t nonce[MUSTER_NONCE_BYTES],
                               muster_token *token);

/* The same with a proof by the hardware key, for an app that talks to an authorizer itself. It may take some seconds. */
muster_result muster_get_session_proof(muster_client *client, const char *app, const uint8_t nonce[MUSTER_NONCE_BYTES],
                                       muster_session_proof *proof);

/* Call this before each request to the site, and send `session->access_token`. It returns at once while the token is
 * fresh, and otherwise renews the session. If that fails, it returns the old token while that is valid, unless the
 * authorizer answered 403. Until the next retry is due, it repeats its result without a request. */
muster_result muster_get_access_token(muster_client *client, muster_session *session);

/* Call this after the site answered 401. It is muster_get_access_token, but never returns the rejected token. */
muster_result muster_renew_access_token(muster_client *client, muster_session *session);

#ifdef __cplusplus
}
#endif

#endif
