/* Keeps one session of the C library. For each input line, `get` or `renew`, it prints `ok TOKEN` or `ERROR MESSAGE`.
 * Without MUSTER_WITH_CURL it supplies a callback that can only reach http://127.0.0.1.
 *
 *     driver SOCKET TIMEOUT_MS URL [CA_FILE] */
#define _GNU_SOURCE
#include "muster.h"

#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#ifndef MUSTER_WITH_CURL
static muster_result post(void *context, const muster_http_request *request, muster_http_response *response) {
    static char text[1 << 17];
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    char *path;
    size_t length = 0;
    address.sin_port = htons((uint16_t)strtol(request->url + strlen("http://127.0.0.1:"), &path, 10));
    struct pollfd wanted = {socket(AF_INET, SOCK_STREAM, 0), POLLIN, 0};
    muster_result result = connect(wanted.fd, (struct sockaddr *)&address, sizeof address) ? MUSTER_NO_SERVER : MUSTER_OK;
    if (result == MUSTER_OK)
        dprintf(wanted.fd, "POST %s HTTP/1.1\r\nUser-Agent: %s\r\n%s%s\r\nContent-Length: %zu\r\n\r\n%s", path, (char *)context,
                request->bearer ? "Authorization: Bearer " : "Accept: */*", request->bearer ? request->bearer : "",
                strlen(request->body), request->body);
    for (ssize_t got = 1; result == MUSTER_OK && got > 0;) {
        if (poll(&wanted, 1, request->timeout_ms) == 0)
            result = MUSTER_TIMEOUT;
        else if ((got = read(wanted.fd, text + length, sizeof text - 1 - length)) > 0)
            length += (size_t)got;
    }
    close(wanted.fd);
    text[length] = 0;
    if (result != MUSTER_OK) return result;
    const char *body = strstr(text, "\r\n\r\n"), *retry_after = strstr(text, "Retry-After: ");
    if (!body) return MUSTER_NO_SERVER;
    response->status = atoi(text + strlen("HTTP/1.1 "));
    response->retry_after = retry_after ? atol(retry_after + strlen("Retry-After: ")) : 0;
    response->length = strlen(body + 4);
    if (response->length <= response->capacity) memcpy(response->body, body + 4, response->length);
    return MUSTER_OK;
}
#endif

int main(int argc, char **argv) {
    static const char *const names[] = {"ok", "", "NO_AGENT", "TIMEOUT", "BAD_ANSWER", "BAD_PROOF", "NO_SERVER", "BAD_SESSION"};
    muster_client client = {.socket = argv[1], .timeout_ms = atoi(argv[2])};
    muster_session session = {.url = argv[3], .ca_file = argc > 4 ? argv[4] : NULL};
#ifndef MUSTER_WITH_CURL
    session.post = post;
    session.context = "driver";
#endif
    for (char line[16]; fgets(line, sizeof line, stdin); fflush(stdout)) {
        const muster_result result = (line[0] == 'r' ? muster_renew_access_token : muster_get_access_token)(&client, &session);
        printf("%s%s %s\n", names[result], client.refused, result == MUSTER_OK ? session.access_token : client.explained);
    }
    return 0;
}
