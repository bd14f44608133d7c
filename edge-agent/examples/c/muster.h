/* Client library for the muster agent's socket, for C99 and C++ on Linux. See docs/reference/agent.md.
 *
 * Compile muster.c into your program. It depends only on libc, allocates no memory, keeps no global state, and never
 * raises SIGPIPE. Every call returns within its timeout. Use a separate muster_client in each thread.
 *
 * Build with -DMUSTER_WITH_CURL -lcurl to add an HTTP client for access tokens. libcurl has its own rules for memory
 * and signals.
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
    MUSTER_REFUSED,    /* The agent or the authorizer refused the request. `client->refused` has the reason. */
    MUSTER_NO_AGENT,   /* Cannot connect to the agent, or it closed the connection without responding. */
    MUSTER_TIMEOUT,    /* No response within the timeout. */
    MUSTER_BAD_ANSWER, /* The response is not from a muster agent or authorizer. */
    MUSTER_BAD_PROOF,  /* The proof is not valid for this app and nonce. Only with MUSTER_WITH_OPENSSL. */
    /* Only for access tokens: */
    MUSTER_NO_SERVER,  /* The HTTP request failed: name lookup, connection or TLS. */
    MUSTER_BAD_SESSION /* The muster_session has no usable `url`, or no `post`. */
} muster_result;

/* Options and error details. Zero-initialize it to use the defaults. Each call opens its own connection. */
typedef struct {
    const char *socket;  /* The agent's socket. If NULL, /run/muster/license.sock. */
    int timeout_ms;      /* The timeout for a whole call. If 0, 6000. */
    char refused[32];    /* The reason for MUSTER_REFUSED, such as "NOT_ALLOWED" or "CODE_MISTYPED"; else empty. */
    char explained[256]; /* An error message for your log, set after every failure. */
} muster_client;

/* The terminal's state. Strings are UTF-8, and empty if they do not apply. Timestamps are Unix milliseconds. */
typedef struct {
    bool play;
    uint64_t until;        /* When the lease ends; 0 if `play` is false. */
    uint64_t seconds_left; /* Time left on the lease. Use it for timers: the terminal's clock may be wrong. */
    char why_not[32];      /* Why `play` is false, such as "NOT_ACTIVATED". Newer agents may add values. */
    bool ask_code;         /* If true, prompt the customer for the activation code. */
    bool code_pending;     /* A submitted code is waiting for the cluster's response. */
    char code_refused[32]; /* Why the cluster refused the last code. */
    char case_number[16];  /* Display this number, so that support can find the case. */
    char case_reason[256];
    char case_kind[32];
    uint64_t case_until; /* When the restriction ends; 0 if it is indefinite. */
    char device[48];
    bool connected;
    /* Agents before 0.2.0 leave the following fields empty. */
    char reason[32];     /* Why the terminal may not play, as in the HTTP API, such as "paused". */
    char action[32];     /* The customer's next step: "enter_code", "renew", "wait" or "contact_support" */
    uint64_t resumes_at; /* When service resumes automatically; 0 if it does not. */
    char plan[65];
    char entitlements[MUSTER_ENTITLEMENTS_MAX][65];
    size_t entitlement_count;
    uint64_t license_ends; /* When the subscription ends; 0 if it never does, or if that is unknown. */
} muster_state;

/* The license token and its proof. Your server verifies them as described in docs/internals/protocol.md, section 6.3. */
typedef struct {
    char token[1537];
    char device_key[195]; /* hexadecimal */
    char proof[193];      /* hexadecimal */
    uint64_t at;
    uint64_t expires;
} muster_token;

/* The credentials for an authorizer's `POST /muster/session` endpoint. */
typedef struct {
    muster_token license;
    char hardware_proof[129]; /* hexadecimal; empty if the terminal has no hardware key, or signing failed */
} muster_session_proof;

/* A POST request with `Content-Type: application/json`. */
typedef struct {
    const char *url;
    const char *bearer;  /* If not NULL, send `Authorization: Bearer <bearer>`. */
    const char *body;    /* May be empty. */
    const char *ca_file; /* The session's `ca_file`. */
    int timeout_ms;      /* The timeout for the whole request. */
} muster_http_request;

typedef struct {
    int status;
    long retry_after; /* The Retry-After header in seconds, or 0. */
    char *body;       /* A buffer that the library provides. Write at most `capacity` bytes. */
    size_t capacity;
    size_t length;   /* The length of the body. Set it above `capacity` if the body did not fit. */
    char error[128]; /* Optional: why the request failed. */
} muster_http_response;

/* A callback that sends an HTTP request. Return MUSTER_OK if there was a response, whatever its status. Otherwise return
 * MUSTER_TIMEOUT or MUSTER_NO_SERVER. The callback must verify the server's certificate, and must not follow redirects. */
typedef muster_result (*muster_http_post)(void *context, const muster_http_request *request,
                                          muster_http_response *response);

/* A session with one site. Zero-initialize it, set `url`, and reuse it for as long as the player runs, because a device
 * is limited to two sessions per app. Protect it with a mutex if threads share it. */
typedef struct {
    const char *url;       /* Such as "https://tv.example". */
    const char *app;       /* If NULL, "player". */
    const char *ca_file;   /* If NULL, the system's CA certificates are used. */
    muster_http_post post; /* If NULL, libcurl is used, which requires -DMUSTER_WITH_CURL. */
    void *context;         /* Passed to `post`. */

    char access_token[MUSTER_ACCESS_TOKEN_BYTES_MAX + 1]; /* Valid only after a call returns MUSTER_OK. */

    /* The result of the last renewal. A call can return MUSTER_OK after a failed renewal, if the old token is still valid. */
    struct {
        muster_result result;
        int http_status; /* The HTTP status if the server refused the renewal, otherwise 0. */
        char refused[32];
        char explained[256];
    } renewal;

    /* Private. Times are milliseconds of CLOCK_BOOTTIME. */
    int64_t expires_at, due_at;
    unsigned failures;
} muster_session;

/* Gets the terminal's state: whether it may play, until when, why not, and what to display. On failure, `state` is
 * zeroed, so `play` is false. */
muster_result muster_get_state(muster_client *client, muster_state *state);

/* Submits the activation code that the customer entered. Then poll muster_get_state until `code_pending` is false. */
muster_result muster_activate(muster_client *client, const char *code, muster_state *state);

/* Gets the license token for `app`, with a proof over `nonce`. The nonce must be random and never reused. If built with
 * -DMUSTER_WITH_OPENSSL -lcrypto, this function also verifies the proof. */
muster_result muster_get_token(muster_client *client, const char *app, const uint8_t nonce[MUSTER_NONCE_BYTES],
                               muster_token *token);

/* Like muster_get_token, but also gets a proof from the hardware key. Use it if your app calls an authorizer directly.
 * It may take a few seconds. */
muster_result muster_get_session_proof(muster_client *client, const char *app, const uint8_t nonce[MUSTER_NONCE_BYTES],
                                       muster_session_proof *proof);

/* Gets an access token. Call it before each request to the site, and send `session->access_token` with the request.
 *
 * It returns immediately while the token is fresh, and otherwise renews the session. If the renewal fails, it returns
 * the old token for as long as that is valid, unless the authorizer responded with 403. Until the next retry is due,
 * it sends no further request, and returns the old token or the same error. */
muster_result muster_get_access_token(muster_client *client, muster_session *session);

/* Like muster_get_access_token, but never returns the rejected token. Call it after the site responds with 401. */
muster_result muster_renew_access_token(muster_client *client, muster_session *session);

#ifdef __cplusplus
}
#endif

#endif
