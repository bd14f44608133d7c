#!/bin/sh
# Installs an update with RAUC (https://rauc.io) into the inactive slot, and restarts the terminal.
#
# agent.toml:   [update.install]
#               rauc = ["/usr/lib/muster/rauc.sh"]
#
# Before it runs this script, the agent verifies the offer's signature, lot and anti-rollback floor, and the size and digest of
# MUSTER_UPDATE_FILE. RAUC also verifies the bundle's own signature, against the keyring in its system.conf.
#
# Environment variables set by the agent:
#   MUSTER_UPDATE_FILE      the bundle            MUSTER_UPDATE_KIND     rauc
#   MUSTER_UPDATE_FIRMWARE  offered version       MUSTER_UPDATE_RUNNING  running version
#   MUSTER_UPDATE_ROLLOUT   rollout id            MUSTER_UPDATE_SIZE, MUSTER_UPDATE_SHA384
#
# Exit status 0 means that the update is installed, and the next boot starts it. Any other status is reported as HOOK_FAILED,
# and the terminal is unchanged. After a power cut, this script may run a second time for the same update.
# RAUC then rewrites the inactive slot from the start.
#
# The script runs as user muster inside the agent's sandbox, which cannot write to a slot. `rauc` must therefore be built with
# its D-Bus service (the default; on Debian, the rauc-service package). This script only sends the request, and rauc.service
# writes the slot as root.
#
# The default D-Bus policy, de.pengutronix.rauc.conf, lets every user send requests. Restrict it to muster and root, or any app
# on the terminal can bypass the anti-rollback floor and install an old bundle. Put
# `<deny send_destination="de.pengutronix.rauc"/>` under `<policy context="default">`, and the matching `<allow …/>` under
# `<policy user="muster">` and `<policy user="root">`.
set -eu

# RAUC changes the bundle's owner to root so that it cannot be modified, and keeps the group permissions. The agent must be able
# to read it again after a power cut. On that second run root already owns the file, so chmod may fail.
chmod g+r "$MUSTER_UPDATE_FILE" 2>/dev/null || true
# Some RAUC versions require a file name that ends in .raucb.
bundle="${MUSTER_UPDATE_FILE}.raucb"
ln -sf "$MUSTER_UPDATE_FILE" "$bundle"
trap 'rm -f "$bundle"' EXIT

rauc install "$bundle"

# The boot loader tries the new slot, and falls back automatically if it fails to boot (RAUC's boot attempts). Once the agent
# sends heartbeats from the new system, run `rauc status mark-good` there, as a user that the D-Bus policy allows.
#
# Request a restart. This example does so immediately; prefer a time when the terminal is not in use. muster-restart.path
# (edge-agent/systemd) watches for the file, and reboots as root. A failed request must not fail the update, because it is
# already installed, and the next boot starts it.
touch /run/muster/restart-wanted || echo "installed; restart the terminal by hand" >&2
