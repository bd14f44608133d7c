/* Downloads files from a site that `muster authorizer` protects, and writes them to standard output.
 *
 *     cc -DMUSTER_WITH_CURL -o player player.c muster.c -lcurl
 *     ./player https://tv.example https://tv.example/live/1.ts https://tv.example/live/2.ts
 *
 * Its user must be listed for `player` in `[license.apps]` of the agent's config.
 *
 * SPDX-License-Identifier: Apache-2.0 */
#include "muster.h"

#include <curl/curl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

/* Returns the HTTP status, or 0 if the transfer failed. */
static long download(CURL *curl, const char *url, const char *access_token) {
    long status = 0;
    curl_easy_setopt(curl, CURLOPT_URL, url);
    curl_easy_setopt(curl, CURLOPT_FAILONERROR, 1L);
    curl_easy_setopt(curl, CURLOPT_HTTPAUTH, (long)CURLAUTH_BEARER);
    curl_easy_setopt(curl, CURLOPT_XOAUTH2_BEARER, access_token);
    const CURLcode code = curl_easy_perform(curl);
    if (code == CURLE_OK || code == CURLE_HTTP_RETURNED_ERROR) curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
    return status;
}

static bool play(muster_client *client, muster_session *session, CURL *curl, const char *url) {
    muster_result result = muster_get_access_token(client, session);
    long status = result == MUSTER_OK ? download(curl, url, session->access_token) : 0;
    if (status == 401) {
        result = muster_renew_access_token(client, session);
        if (result == MUSTER_OK) status = download(curl, url, session->access_token);
    }
    if (result != MUSTER_OK)
        fprintf(stderr, "player: no access token: %s %s\n", client->refused, client->explained);
    else if (status != 200)
        fprintf(stderr, "player: cannot download %s (HTTP status %ld)\n", url, status);
    return status == 200;
}

int main(int argc, char **argv) {
    if (argc < 3) {
        fputs("usage: player SITE URL...\n", stderr);
        return 2;
    }
    muster_client client = {.socket = getenv("MUSTER_LICENSE_SOCKET")};
    muster_session session = {.url = argv[1]};
    signal(SIGPIPE, SIG_IGN);
    curl_global_init(CURL_GLOBAL_DEFAULT);
    CURL *curl = curl_easy_init();
    bool is_playing = curl != NULL;
    for (int at = 2; is_playing && at < argc; at++) is_playing = play(&client, &session, curl, argv[at]);
    curl_easy_cleanup(curl);
    return is_playing ? 0 : 1;
}
