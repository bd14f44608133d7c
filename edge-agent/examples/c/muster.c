/* See muster.h. SPDX-License-Identifier: Apache-2.0 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include "muster.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#ifdef MUSTER_WITH_OPENSSL
#include <openssl/ecdsa.h>
#include <openssl/evp.h>
#include <openssl/x509.h>
#endif

#ifdef MUSTER_WITH_CURL
#include <curl/curl.h>
#endif

#define DEFAULT_SOCKET "/run/muster/license.sock"
#define DEFAULT_TIMEOUT_MS 6000
#define CONNECT_AGAIN_MS 10
/* Maximum line lengths, including the line feed. */
#define QUESTION_BYTES_MAX 256
#define ANSWER_BYTES_MAX 4096

#define URL_BYTES_MAX 512
#define SESSION_REQUEST_BYTES_MAX 2560
#define RESPONSE_BYTES_MAX 16384
#define RETRY_AFTER_SECONDS_MAX 3600
#define BACKOFF_FIRST_MS 2000
#define BACKOFF_MAX_MS 60000
/* After a burst, the agent gives each user one license token per second. */
#define AGENT_RATE_INTERVAL_MS 1000

/* JSON parsing. The input is NUL-terminated. A null pointer means "not found", and each function accepts it. */

static const char *skip_blanks(const char *at) { return at ? at + strspn(at, " \t\r") : NULL; }

static const char *skip_text(const char *at) {
    if (!at || *at != '"') return NULL;
    for (at++; *at != '"'; at++) {
        if (*at == '\\') at++;
        if (!*at) return NULL;
    }
    return at + 1;
}

/* Returns the comma or bracket after the value. */
static const char *skip_value(const char *at) {
    for (int depth = 0; at && *at;) {
        if (*at == '"') {
            at = skip_text(at);
            continue;
        }
        if (depth == 0 && strchr(",}]", *at)) return at;
        depth += (*at == '{' || *at == '[') - (*at == '}' || *at == ']');
        at++;
    }
    return NULL;
}

/* The value of `name` in `object`. Members of inner objects do not count. */
static const char *member(const char *object, const char *name) {
    const size_t length = strlen(name);
    const char *at = skip_blanks(object);
    for (char before = '{'; at && *at == before; before = ',') {
        const char *key = skip_blanks(at + 1), *end = skip_text(key), *colon = skip_blanks(end);
        if (!colon || *colon != ':') return NULL;
        const char *value = skip_blanks(colon + 1);
        at = skip_value(value);
        if (at && (size_t)(end - key) == length + 2 && memcmp(key + 1, name, length) == 0) return value;
    }
    return NULL;
}

static bool is(const char *value, const char *word) { return value && strncmp(value, word, strlen(word)) == 0; }

static uint64_t number(const char *value) {
    uint64_t result = 0;
    for (; value && *value >= '0' && *value <= '9'; value++) result = result * 10 + (uint64_t)(*value - '0');
    return result;
}

/* False if `value` is not a string, or was truncated. The agent uses \u only for control characters, which become spaces. */
static bool copy_text(const char *value, char *to, size_t size) {
    const char *end = skip_text(value);
    size_t length = 0;
    to[0] = 0;
    if (!end) return false;
    for (value++; value < end - 1; value++) {
        char byte = *value;
        if (byte == '\\') {
            byte = *++value;
            if (byte == 'u' && end - value > 5) value += 4;
            if (!strchr("\"\\/", byte)) byte = ' ';
        }
        if (length == size - 1) {
            /* Never truncate inside a UTF-8 character. */
            while (length > 0 && (byte & 0xc0) == 0x80) byte = to[--length];
            to[length] = 0;
            return false;
        }
        to[length++] = byte;
    }
    to[length] = 0;
    return true;
}

#define COPY_TEXT(object, name, field) copy_text(member(object, name), field, sizeof(field))

/* Writes `before`, `text` with JSON string escaping, and `after`. False if the line is too long. */
static bool write_question(char line[QUESTION_BYTES_MAX + 1], const char *before, const char *text, const char *after) {
    size_t length = strlen(before);
    memcpy(line, before, length);
    for (; text && *text; text++) {
        const bool is_escaped = *text == '"' || *text == '\\';
        if (length + is_escaped + 1 + strlen(after) > QUESTION_BYTES_MAX) return false;
        if (is_escaped) line[length++] = '\\';
        line[length++] = (unsigned char)*text < ' ' ? ' ' : *text;
    }
    memcpy(line + length, after, strlen(after) + 1);
    return true;
}

/* The connection. */

static muster_result fail(muster_client *client, muster_result result, const char *refused, const char *why) {
    snprintf(client->refused, sizeof client->refused, "%s", refused);
    snprintf(client->explained, sizeof client->explained, "%s", why);
    return result;
}

static muster_result no_agent(muster_client *client, const char *path) {
    snprintf(client->explained, sizeof client->explained,
             "cannot ask %.108s: %.60s; does the agent run, and does its config list a user?", path, strerror(errno));
    return MUSTER_NO_AGENT;
}

static muster_result too_late(muster_client *client) {
    return fail(client, MUSTER_TIMEOUT, "", "the agent did not answer in time");
}

static muster_result bad_answer(muster_client *client) {
    return fail(client, MUSTER_BAD_ANSWER, "", "the program that answered is not a muster agent");
}

static int64_t now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static muster_result talk(muster_client *client, int fd, const char *path, const char *question, char *answer) {
    const int64_t deadline = now_ms() + (client->timeout_ms > 0 ? client->timeout_ms : DEFAULT_TIMEOUT_MS);
    struct sockaddr_un address;
    memset(&address, 0, sizeof address);
    address.sun_family = AF_UNIX;
    if (strlen(path) >= sizeof address.sun_path) {
        errno = ENAMETOOLONG;
        return no_agent(client, path);
    }
    memcpy(address.sun_path, path, strlen(path));
    /* EAGAIN: the socket's listen backlog is full. */
    while (connect(fd, (const struct sockaddr *)&address, sizeof address) != 0) {
        if (errno != EAGAIN && errno != EINTR) return no_agent(client, path);
        if (now_ms() >= deadline) return too_late(client);
        poll(NULL, 0, CONNECT_AGAIN_MS);
    }
    /* The whole line fits into a new connection's send buffer. Ignore errors: an agent that refuses may already have
     * closed the connection, and its response can still be read. */
    (void)send(fd, question, strlen(question), MSG_NOSIGNAL);
    for (size_t length = 0; length < ANSWER_BYTES_MAX;) {
        struct pollfd wanted = {fd, POLLIN, 0};
        const int64_t left = deadline - now_ms();
        if (left <= 0) return too_late(client);
        poll(&wanted, 1, (int)left);
        const ssize_t got = recv(fd, answer + length, ANSWER_BYTES_MAX - length, 0);
        if (got < 0 && (errno == EAGAIN || errno == EINTR)) continue;
        if (got == 0) errno = ECONNRESET;
        if (got <= 0) return length == 0 ? no_agent(client, path) : bad_answer(client);
        char *end = (char *)memchr(answer + length, '\n', (size_t)got);
        if (end) {
            *end = 0;
            return MUSTER_OK;
        }
        length += (size_t)got;
    }
    return bad_answer(client);
}

/* Returns MUSTER_OK if the agent responded with a complete line that is not a refusal. */
static muster_result ask(muster_client *client, const char *question, char answer[ANSWER_BYTES_MAX]) {
    const char *path = client->socket ? client->socket : DEFAULT_SOCKET;
    client->refused[0] = client->explained[0] = 0;
    const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) return no_agent(client, path);
    const muster_result result = talk(client, fd, path, question, answer);
    close(fd);
    if (result != MUSTER_OK || !member(answer, "refused")) return result;
    COPY_TEXT(answer, "explained", client->explained);
    return COPY_TEXT(answer, "refused", client->refused) ? MUSTER_REFUSED : bad_answer(client);
}

/* Requests to the agent. */

static muster_result ask_state(muster_client *client, const char *question, muster_state *state) {
    char answer[ANSWER_BYTES_MAX];
    memset(state, 0, sizeof *state);
    const muster_result result = ask(client, question, answer);
    if (result != MUSTER_OK) return result;
    const char *play = member(answer, "play"), *shown = member(answer, "case");
    const char *connected = member(answer, "connected");
    if (!(is(play, "true") || is(play, "false")) || !connected) return bad_answer(client);
    state->play = is(play, "true");
    state->until = number(member(answer, "until"));
    state->seconds_left = number(member(answer, "seconds_left"));
    COPY_TEXT(answer, "why_not", state->why_not);
    state->ask_code = is(member(answer, "ask_code"), "true");
    state->code_pending = is(member(answer, "code_pending"), "true");
    COPY_TEXT(answer, "code_refused", state->code_refused);
    COPY_TEXT(shown, "number", state->case_number);
    COPY_TEXT(shown, "reason", state->case_reason);
    COPY_TEXT(shown, "kind", state->case_kind);
    state->case_until = number(member(shown, "until"));
    COPY_TEXT(answer, "device", state->device);
    state->connected = is(connected, "true");
    COPY_TEXT(answer, "reason", state->reason);
    COPY_TEXT(answer, "action", state->action);
    state->resumes_at = number(member(answer, "resumes_at"));
    state->license_ends = number(member(answer, "license_ends"));
    COPY_TEXT(answer, "plan", state->plan);
    const char *at = member(answer, "entitlements");
    for (char before = '['; at && *at == before && state->entitlement_count < MUSTER_ENTITLEMENTS_MAX; before = ',') {
        const char *value = skip_blanks(at + 1);
        if (copy_text(value, state->entitlements[state->entitlement_count], sizeof state->entitlements[0]))
            state->entitlement_count++;
        at = skip_value(value);
    }
    return MUSTER_OK;
}

muster_result muster_get_state(muster_client *client, muster_state *state) {
    return ask_state(client, "{\"ask\":\"state\"}\n", state);
}

muster_result muster_activate(muster_client *client, const char *code, muster_state *state) {
    char question[QUESTION_BYTES_MAX + 1];
    memset(state, 0, sizeof *state);
    const muster_result result =
        write_question(question, "{\"ask\":\"activate\",\"code\":\"", code, "\"}\n")
            ? ask_state(client, question, state)
            : fail(client, MUSTER_REFUSED, "CODE_MISTYPED", "this is too long for an activation code");
    /* Erase the code. The compiler would optimize a memset away. */
    for (size_t at = 0; at < sizeof question; at++) ((volatile char *)question)[at] = 0;
    return result;
}

static bool from_hex(const char *text, uint8_t *bytes, size_t count) {
    if (strspn(text, "0123456789abcdef") != 2 * count || text[2 * count]) return false;
    for (size_t at = 0; at < count; at++) sscanf(text + 2 * at, "%2hhx", &bytes[at]);
    return true;
}

#ifdef MUSTER_WITH_OPENSSL
/* docs/internals/protocol.md 6.3 has the signed bytes. */
static bool proves(const muster_token *token, const char *app, const uint8_t *nonce) {
    static const char label[] = "muster v1 license proof";
    /* SubjectPublicKeyInfo of P-384 (RFC 5480). The 97 bytes of the point follow these 23. */
    uint8_t info[23 + 97] = {0x30, 0x76, 0x30, 0x10, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02,
                             0x01, 0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x22, 0x03, 0x62, 0x00};
    uint8_t proof[96], der[112], *der_end = der, message[sizeof label + 1 + 32 + MUSTER_NONCE_BYTES + 8 + 48];
    const uint8_t *info_at = info;
    size_t length = sizeof label;
    if (strlen(app) > 32 || !from_hex(token->device_key, info + 23, 97) || !from_hex(token->proof, proof, 96)) return false;
    memcpy(message, label, length);
    message[length++] = (uint8_t)strlen(app);
    while (*app) message[length++] = (uint8_t)*app++;
    memcpy(message + length, nonce, MUSTER_NONCE_BYTES);
    length += MUSTER_NONCE_BYTES;
    for (int shift = 0; shift < 64; shift += 8) message[length++] = (uint8_t)(token->at >> shift);

    EVP_PKEY *key = d2i_PUBKEY(NULL, &info_at, sizeof info);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    ECDSA_SIG *signature = ECDSA_SIG_new();
    const bool is_valid =
        key && context && signature &&
        ECDSA_SIG_set0(signature, BN_bin2bn(proof, 48, NULL), BN_bin2bn(proof + 48, 48, NULL)) == 1 &&
        i2d_ECDSA_SIG(signature, &der_end) > 0 &&
        EVP_Digest(token->token, strlen(token->token), message + length, NULL, EVP_sha384(), NULL) == 1 &&
        EVP_DigestVerifyInit(context, NULL, EVP_sha384(), NULL, key) == 1 &&
        EVP_DigestVerify(context, der, (size_t)(der_end - der), message, length + 48) == 1;
    ECDSA_SIG_free(signature);
    EVP_MD_CTX_free(context);
    EVP_PKEY_free(key);
    return is_valid;
}
#endif

/* `before` is the part of the request that precedes the app name. */
static muster_result ask_token(muster_client *client, const char *before, const char *app, const uint8_t *nonce,
                               muster_token *token, char answer[ANSWER_BYTES_MAX]) {
    char question[QUESTION_BYTES_MAX + 1], after[96] = "\",\"nonce\":\"";
    memset(token, 0, sizeof *token);
    for (int at = 0; at < MUSTER_NONCE_BYTES; at++) snprintf(after + strlen(after), 3, "%02x", nonce[at]);
    memcpy(after + strlen(after), "\"}\n", 4);
    if (!write_question(question, before, app, after))
        return fail(client, MUSTER_REFUSED, "MALFORMED", "this is too long for the name of an app");
    muster_result result = ask(client, question, answer);
    if (result != MUSTER_OK) return result;
    token->at = number(member(answer, "at"));
    token->expires = number(member(answer, "expires"));
    if (!COPY_TEXT(answer, "token", token->token) || !COPY_TEXT(answer, "device_key", token->device_key) ||
        !COPY_TEXT(answer, "proof", token->proof) || !token->expires)
        result = bad_answer(client);
#ifdef MUSTER_WITH_OPENSSL
    else if (!proves(token, app, nonce))
        result = fail(client, MUSTER_BAD_PROOF, "", "the proof is not valid for this app and nonce");
#endif
    if (result != MUSTER_OK) memset(token, 0, sizeof *token);
    return result;
}

muster_result muster_get_token(muster_client *client, const char *app, const uint8_t nonce[MUSTER_NONCE_BYTES],
                               muster_token *token) {
    char answer[ANSWER_BYTES_MAX];
    return ask_token(client, "{\"app\":\"", app, nonce, token, answer);
}

muster_result muster_get_session_proof(muster_client *client, const char *app, const uint8_t nonce[MUSTER_NONCE_BYTES],
                                       muster_session_proof *proof) {
    char answer[ANSWER_BYTES_MAX];
    memset(proof, 0, sizeof *proof);
    const muster_result result = ask_token(client, "{\"ask\":\"session\",\"app\":\"", app, nonce, &proof->license, answer);
    /* Agents before 0.2.0 do not support this request. */
    if (result == MUSTER_REFUSED && strcmp(client->refused, "MALFORMED") == 0)
        return muster_get_token(client, app, nonce, &proof->license);
    if (result == MUSTER_OK) COPY_TEXT(answer, "hardware_proof", proof->hardware_proof);
    return result;
}

/* Access tokens. docs/reference/authorizer.md has the protocol. */

#ifdef MUSTER_WITH_CURL
static size_t collect_body(char *bytes, size_t size, size_t count, void *context) {
    muster_http_response *response = (muster_http_response *)context;
    const size_t length = size * count;
    if (response->length + length > response->capacity) {
        response->length = response->capacity + 1;
        return 0;
    }
    memcpy(response->body + response->length, bytes, length);
    response->length += length;
    return length;
}

static muster_result post_with_curl(void *context, const muster_http_request *request, muster_http_response *response) {
    CURL *curl = curl_easy_init();
    struct curl_slist *headers = curl_slist_append(NULL, "Content-Type: application/json");
    CURLcode code = curl && headers && curl_slist_append(headers, "Expect:") ? CURLE_OK : CURLE_OUT_OF_MEMORY;
    long status = 0;
    curl_off_t retry_after = 0;
    (void)context;
#define SET(option, value) code = code == CURLE_OK ? curl_easy_setopt(curl, option, value) : code
    SET(CURLOPT_URL, request->url);
    SET(CURLOPT_POSTFIELDS, request->body);
    SET(CURLOPT_HTTPHEADER, headers);
    SET(CURLOPT_USERAGENT, "muster-c");
    SET(CURLOPT_TIMEOUT_MS, (long)request->timeout_ms);
    SET(CURLOPT_NOSIGNAL, 1L);
    SET(CURLOPT_WRITEFUNCTION, collect_body);
    SET(CURLOPT_WRITEDATA, (void *)response);
    if (request->bearer) {
        SET(CURLOPT_HTTPAUTH, (long)CURLAUTH_BEARER);
        SET(CURLOPT_XOAUTH2_BEARER, request->bearer);
    }
    if (request->ca_file) {
        SET(CURLOPT_CAINFO, request->ca_file);
        /* Otherwise the system's certificates stay trusted. Some TLS back ends do not have this option. */
        if (code == CURLE_OK) (void)curl_easy_setopt(curl, CURLOPT_CAPATH, (char *)NULL);
    }
#undef SET
    if (code == CURLE_OK) {
        code = curl_easy_perform(curl);
        curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
        curl_easy_getinfo(curl, CURLINFO_RETRY_AFTER, &retry_after);
    }
    curl_easy_cleanup(curl);
    curl_slist_free_all(headers);
    response->status = (int)status;
    response->retry_after = (long)(retry_after < RETRY_AFTER_SECONDS_MAX ? retry_after : RETRY_AFTER_SECONDS_MAX);
    if (code == CURLE_OK || response->length > response->capacity) return MUSTER_OK;
    snprintf(response->error, sizeof response->error, "%s", curl_easy_strerror(code));
    return code == CURLE_OPERATION_TIMEDOUT ? MUSTER_TIMEOUT : MUSTER_NO_SERVER;
}
#define DEFAULT_POST post_with_curl
#else
#define DEFAULT_POST NULL
#endif

/* The state of one renewal. */
typedef struct {
    muster_client *client;
    muster_session *session;
    muster_http_post post;
    int url_length; /* Without a trailing "/" or "/muster". */
    int64_t deadline;
    long retry_after;
    char response[RESPONSE_BYTES_MAX + 1];
} exchange;

/* Unlike the wall clock, it cannot be set. Unlike now_ms, it counts during suspend. */
static int64_t boot_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_BOOTTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* The nanoseconds since boot differ between terminals, which is enough jitter to spread their retries. */
static int64_t jitter_ms(int64_t bound) {
    struct timespec now;
    clock_gettime(CLOCK_BOOTTIME, &now);
    return (int64_t)(((uint32_t)now.tv_nsec * 2654435761u) >> 8) % bound;
}

static bool consists_of(const char *text, const char *letters) { return *text && !text[strspn(text, letters)]; }

/* Converts a number of seconds to milliseconds, at least 1000. False if `value` is not such a number. */
static bool read_seconds(const char *value, int64_t *ms) {
    const size_t digits = value ? strspn(value, "0123456789") : 0;
    if (digits == 0 || digits > 9) return false;
    *ms = number(value) ? (int64_t)number(value) * 1000 : 1000;
    return true;
}

static muster_result out_of_time(exchange *x) { return fail(x->client, MUSTER_TIMEOUT, "", "no access token in time"); }

static muster_result bad_response(exchange *x, int status) {
    x->client->refused[0] = 0;
    snprintf(x->client->explained, sizeof x->client->explained,
             "the response (HTTP %d) is not from a muster authorizer; check the URL, and that the proxy forwards /muster/",
             status);
    return MUSTER_BAD_ANSWER;
}

static muster_result read_refusal(exchange *x, const muster_http_response *response) {
    muster_client *client = x->client;
    if (response->status >= 400 && COPY_TEXT(x->response, "error", client->refused) &&
        consists_of(client->refused, "abcdefghijklmnopqrstuvwxyz0123456789_"))
        COPY_TEXT(x->response, "message", client->explained);
    else if (response->status == 429 || response->status >= 500)
        fail(client, MUSTER_REFUSED, "unavailable", "the server cannot handle the request now");
    else
        return bad_response(x, response->status);
    x->session->renewal.http_status = response->status;
    x->retry_after = response->retry_after < RETRY_AFTER_SECONDS_MAX ? response->retry_after : RETRY_AFTER_SECONDS_MAX;
    return MUSTER_REFUSED;
}

/* MUSTER_OK if the status is 200. `x->response` is then one line, which is empty unless it ends like a JSON object. */
static muster_result post_to(exchange *x, const char *route, const char *bearer, const char *body) {
    char url[URL_BYTES_MAX + sizeof "/muster/session"];
    snprintf(url, sizeof url, "%.*s/muster/%s", x->url_length, x->session->url, route);
    const muster_http_request request = {url, bearer, body, x->session->ca_file, (int)(x->deadline - now_ms())};
    muster_http_response response = {0, 0, x->response, RESPONSE_BYTES_MAX, 0, ""};
    if (request.timeout_ms <= 0) return out_of_time(x);
    const muster_result result = x->post(x->session->context, &request, &response);
    if (result == MUSTER_TIMEOUT) return out_of_time(x);
    if (result != MUSTER_OK) {
        snprintf(x->client->explained, sizeof x->client->explained, "request to %.100s failed: %.127s", url, response.error);
        return MUSTER_NO_SERVER;
    }
    size_t length = response.length <= RESPONSE_BYTES_MAX ? response.length : 0;
    for (size_t at = 0; at < length; at++)
        if ((unsigned char)x->response[at] < ' ') x->response[at] = ' ';
    while (length > 0 && x->response[length - 1] == ' ') length--;
    x->response[length > 0 && x->response[length - 1] == '}' ? length : 0] = 0;
    return response.status == 200 ? MUSTER_OK : read_refusal(x, &response);
}

static muster_result ask_agent(exchange *x, const char *app, const uint8_t *nonce, muster_session_proof *proof) {
    const int timeout_ms = x->client->timeout_ms;
    const int64_t left = x->deadline - now_ms();
    if (left <= 0) return out_of_time(x);
    x->client->timeout_ms = (int)left;
    const muster_result result = muster_get_session_proof(x->client, app, nonce, proof);
    x->client->timeout_ms = timeout_ms;
    return result;
}

/* Whether the hardware key is not answering, but its grace period has not ended. */
static bool is_key_busy(const exchange *x) {
    char answer[ANSWER_BYTES_MAX];
    muster_client client = *x->client;
    client.timeout_ms = (int)(x->deadline - now_ms());
    return client.timeout_ms > 0 && ask(&client, "{\"ask\":\"state\"}\n", answer) == MUSTER_OK &&
           is(member(answer, "hardware_key_retrying"), "true");
}

/* Changes the session's token and times only if it succeeds. */
static muster_result attempt(exchange *x) {
    muster_session *session = x->session;
    const char *app = session->app ? session->app : "player";
    char nonce_hex[2 * MUSTER_NONCE_BYTES + 1], body[SESSION_REQUEST_BYTES_MAX], granted[sizeof session->access_token];
    uint8_t nonce[MUSTER_NONCE_BYTES];
    muster_session_proof proof;
    const muster_token *token = &proof.license;
    int64_t expires_in, renew_in;
    x->client->refused[0] = x->client->explained[0] = 0;
    x->retry_after = session->renewal.http_status = 0;

    muster_result result = post_to(x, "nonce", session->access_token[0] ? session->access_token : NULL, "");
    if (result != MUSTER_OK) return result;
    if (!COPY_TEXT(x->response, "nonce", nonce_hex) || !from_hex(nonce_hex, nonce, sizeof nonce)) return bad_response(x, 200);

    result = ask_agent(x, app, nonce, &proof);
    if (strcmp(x->client->refused, "RATE_EXCEEDED") == 0 && x->deadline - now_ms() > AGENT_RATE_INTERVAL_MS) {
        poll(NULL, 0, AGENT_RATE_INTERVAL_MS);
        result = ask_agent(x, app, nonce, &proof);
    }
    if (result != MUSTER_OK) return result;

    /* The agent accepted the name of the app, so it needs no escaping. */
    snprintf(body, sizeof body,
             "{\"app\":\"%.64s\",\"nonce\":\"%s\",\"token\":\"%s\",\"device_key\":\"%s\",\"at\":%llu,\"proof\":\"%s\","
             "\"hardware_proof\":\"%s\"}",
             app, nonce_hex, token->token, token->device_key, (unsigned long long)token->at, token->proof,
             proof.hardware_proof);
    const bool awaits_key = !proof.hardware_proof[0] && is_key_busy(x);
    result = post_to(x, "session", NULL, body);
    if (awaits_key && strcmp(x->client->refused, "hardware_key") == 0) {
        session->renewal.http_status = 0;
        return fail(x->client, MUSTER_REFUSED, "UNAVAILABLE", "the hardware key is not ready yet; try again");
    }
    if (result != MUSTER_OK) return result;
    /* The token goes into headers and URLs, so it may contain only the characters of a JWT. */
    if (!COPY_TEXT(x->response, "access_token", granted) ||
        !consists_of(granted, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.") ||
        !read_seconds(member(x->response, "expires_in"), &expires_in) ||
        !read_seconds(member(x->response, "renew_in"), &renew_in))
        return bad_response(x, 200);
    const int64_t now = boot_ms();
    memcpy(session->access_token, granted, strlen(granted) + 1);
    session->expires_at = now + expires_in;
    session->due_at = now + (renew_in < expires_in ? renew_in : expires_in);
    return MUSTER_OK;
}

static void schedule_retry(muster_session *session, long retry_after) {
    int64_t backoff = (int64_t)BACKOFF_FIRST_MS << (session->failures < 16 ? session->failures : 16);
    if (backoff > BACKOFF_MAX_MS) backoff = BACKOFF_MAX_MS;
    const int64_t half = backoff / 2, asked = (int64_t)retry_after * 1000;
    session->due_at = boot_ms() + (asked > half ? asked : half) + jitter_ms(half);
    session->failures++;
}

/* The length of `url` without a trailing "/" or "/muster". 0 if it is not usable. */
static int site_length(const char *url) {
    const size_t host = is(url, "https://") ? 8 : is(url, "http://") ? 7 : 0, suffix = strlen("/muster");
    size_t length = host ? strlen(url) : 0;
    if (!host || length > URL_BYTES_MAX || strchr("/:", url[host]) || strpbrk(url, "@?# \t\r\n")) return 0;
    while (url[length - 1] == '/') length--;
    if (length > host + suffix && is(url + length - suffix, "/muster")) length -= suffix;
    return (int)length;
}

static muster_result renew(muster_client *client, muster_session *session) {
    exchange x;
    x.client = client;
    x.session = session;
    x.post = session->post;
    if (!x.post) x.post = DEFAULT_POST;
    x.url_length = site_length(session->url);
    x.deadline = now_ms() + (client->timeout_ms > 0 ? client->timeout_ms : DEFAULT_TIMEOUT_MS);
    if (!x.url_length)
        return fail(client, MUSTER_BAD_SESSION, "", "expected a url such as https://tv.example, without a login or query");
    if (!x.post) return fail(client, MUSTER_BAD_SESSION, "", "set `post`, or compile with -DMUSTER_WITH_CURL");

    muster_result result = attempt(&x);
    if (!strcmp(client->refused, "invalid_nonce") || !strcmp(client->refused, "nonce_expired") ||
        !strcmp(client->refused, "nonce_used"))
        result = attempt(&x);
    if (session->renewal.http_status == 403) session->expires_at = 0;
    if (result == MUSTER_OK)
        session->failures = 0;
    else
        schedule_retry(session, x.retry_after);
    return result;
}

muster_result muster_get_access_token(muster_client *client, muster_session *session) {
    if (boot_ms() >= session->due_at) {
        session->renewal.result = renew(client, session);
        memcpy(session->renewal.refused, client->refused, sizeof client->refused);
        memcpy(session->renewal.explained, client->explained, sizeof client->explained);
    }
    if (session->renewal.result == MUSTER_OK || boot_ms() < session->expires_at) return fail(client, MUSTER_OK, "", "");
    return fail(client, session->renewal.result, session->renewal.refused, session->renewal.explained);
}

muster_result muster_renew_access_token(muster_client *client, muster_session *session) {
    session->expires_at = 0;
    if (session->failures == 0) session->due_at = 0;
    return muster_get_access_token(client, session);
}
