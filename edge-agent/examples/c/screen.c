/* A minimal terminal UI. It prompts for the activation code if needed, and then plays or explains why it cannot.
 *
 *     cc -o screen screen.c muster.c
 *     ./screen [SOCKET]
 *
 * Its user must be listed in `[license] may_activate` of the agent's config. It exits with status 0 if the
 * terminal may play.
 *
 * SPDX-License-Identifier: Apache-2.0 */
#include "muster.h"

#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

/* Returns false at the end of the input. */
static bool ask_for_code(muster_client *client, muster_state *state) {
    char code[128];
    if (state->code_refused[0]) printf("That code was refused (%s).\n", state->code_refused);
    puts("Please type your activation code:");
    fflush(stdout);
    if (!fgets(code, sizeof code, stdin)) return false;
    if (muster_activate(client, code, state) != MUSTER_OK) printf("%s: %s\n", client->refused, client->explained);
    return true;
}

int main(int argc, char **argv) {
    muster_client client = {.socket = argc > 1 ? argv[1] : NULL};
    muster_state state;
    for (;;) {
        if (muster_get_state(&client, &state) != MUSTER_OK) {
            fprintf(stderr, "screen: %s\n", client.explained);
            return 2;
        }
        if (state.code_pending || strcmp(state.why_not, "CONNECTING") == 0) {
            poll(NULL, 0, 200); /* A real screen shows "please wait", or "no network" unless state.connected. */
            continue;
        }
        if (state.case_number[0]) printf("Case %s: %s\n", state.case_number, state.case_reason);
        if (!state.ask_code || !ask_for_code(&client, &state)) break;
    }
    if (!state.play) {
        printf("Terminal %s cannot play: %s\n", state.device, state.why_not);
        if (state.reason[0]) printf("Reason: %s. Next step: %s.\n", state.reason, state.action);
        return 1;
    }
    printf("Playing, for %" PRIu64 " more hours without a network.\n", state.seconds_left / 3600);
    return 0;
}
