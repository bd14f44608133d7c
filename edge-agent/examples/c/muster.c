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

#define DEFAULT_SOCKET "/run/muster/license.sock"
#define DEFAULT_TIMEOUT_MS 6000
#define CONNECT_AGAIN_MS 10
/* The longest lines, with their line feed. */
#define QUESTION_BYTES_MAX 256
#define ANSWER_BYTES_MAX 4096

/* Reading JSON. The text ends with a zero byte. A null pointer means "not found", and each function accepts it. */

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

/* False if `value` is no text, or had to be cut. The agent writes \u only for control characters, which become blanks. */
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
            /* Never cut inside a character. */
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

/* Writes `before`, `text` as the inside of a JSON text, and `after`. False if the line is too long. */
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
    /* EAGAIN: the queue of the socket is full. */
    while (connect(fd, (const struct sockaddr *)&address, sizeof address) != 0) {
        if (errno != EAGAIN && errno != EINTR) return no_agent(client, path);
        if (now_ms() >= deadline) return too_late(client);
        poll(NULL, 0, CONNECT_AGAIN_MS);
    }
    /* A new connection takes the whole line at once. An agent that refuses may have closed it, and its answer can still
     * be read. */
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

/* MUSTER_OK if `answer` is a line, and no refusal. */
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

/* The questions. */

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
    /* The compiler would remove a memset. */
    for (size_t at = 0; at < sizeof question; at++) ((volatile char *)question)[at] = 0;
    return result;
}

#ifdef MUSTER_WITH_OPENSSL
static bool from_hex(const char *text, uint8_t *bytes, size_t count) {
    if (strspn(text, "0123456789abcdef") != 2 * count || text[2 * count]) return false;
    for (size_t at = 0; at < count; at++) sscanf(text + 2 * at, "%2hhx", &bytes[at]);
    return true;
}

/* docs/protocol.md 6.3 has the signed bytes. */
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

muster_result muster_get_token(muster_client *client, const char *app, const uint8_t nonce[MUSTER_NONCE_BYTES],
                               muster_token *token) {
    char question[QUESTION_BYTES_MAX + 1], answer[ANSWER_BYTES_MAX], after[96] = "\",\"nonce\":\"";
    memset(token, 0, sizeof *token);
    for (int at = 0; at < MUSTER_NONCE_BYTES; at++) snprintf(after + strlen(after), 3, "%02x", nonce[at]);
    memcpy(after + strlen(after), "\"}\n", 4);
    if (!write_question(question, "{\"app\":\"", app, after))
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
