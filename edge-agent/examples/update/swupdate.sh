#!/bin/sh
# Installs an update with SWUpdate (https://swupdate.org) into the inactive copy, and restarts the terminal.
#
# agent.toml:   [update.install]
#               swupdate = ["/usr/lib/muster/swupdate.sh"]
#
# Before it runs this script, the agent verifies the offer's signature, lot and anti-rollback floor, and the size and digest of
# MUSTER_UPDATE_FILE. SWUpdate also verifies the image's own signature, against the key that its daemon was started with (`-k`).
# The environment contains only the variables listed in rauc.sh.
#
# Exit status 0 means that the update is installed, and the next boot starts it. Any other status is reported as HOOK_FAILED,
# and the terminal is unchanged. After a power cut, this script may run a second time for the same update.
#
# The script runs as user muster inside the agent's sandbox, which cannot write to either copy. SWUpdate must therefore run as a
# daemon. This script sends the image to its control socket, and waits for the result. Set up the daemon as follows:
#
# - Put its sockets in /run/swupdate, because the agent has a private /tmp. Use `ListenStream=/run/swupdate/sockinstctrl` and
#   `/run/swupdate/swupdateprog` in swupdate.socket, or CONFIG_SOCKET_CTRL_PATH and CONFIG_SOCKET_PROGRESS_PATH at build time.
# - Add only user muster to the sockets' group (`SocketMode=0660` and `SocketGroup=swupdate`, and `SupplementaryGroups=swupdate`
#   in the agent's unit). Anyone who can write to the sockets can install any signed image, including an old one.
# - List the selections that it accepts over the socket. Since 2022.12, it otherwise rejects them all:
#   `swupdate -k … -q stable,copy-a -q stable,copy-b`.
set -eu

# The partition numbers of the two copies of the root file system. Labels are readable only by root or with udev, and the same
# eMMC may be mmcblk0 on one boot and mmcblk1 on the next.
copy_a=2
copy_b=3

# Select the inactive copy, by its name in sw-description.
root_device=$(awk '$5 == "/" { device = $3 } END { print device }' /proc/self/mountinfo)
case "$(cat "/sys/dev/block/$root_device/partition")" in
    "$copy_a") copy=copy-b ;;
    "$copy_b") copy=copy-a ;;
    *)
        echo "the root file system is on neither partition $copy_a nor $copy_b" >&2
        exit 1
        ;;
esac

# Where the client looks for the socket, unless its path was built in.
export TMPDIR=/run/swupdate
swupdate-client -v -e "stable,$copy" "$MUSTER_UPDATE_FILE"

# sw-description sets bootcount and upgrade_available, so that the boot loader falls back automatically. Once the agent sends
# heartbeats from the new system, clear them there with `fw_setenv upgrade_available 0`.
#
# Request a restart. This example does so immediately; prefer a time when the terminal is not in use. muster-restart.path
# (edge-agent/systemd) watches for the file, and reboots as root. A failed request must not fail the update, because it is
# already installed, and the next boot starts it.
touch /run/muster/restart-wanted || echo "installed; restart the terminal by hand" >&2
