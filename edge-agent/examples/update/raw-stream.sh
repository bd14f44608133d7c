#!/bin/sh
# Writes a raw image into the inactive slot while the agent downloads it. The state partition needs no room for it.
#
# agent.toml:   [update.install]
#               raw = ["/usr/lib/muster/raw-stream.sh", "/dev/spare-slot", "/usr/lib/vendor/boot-spare-slot"]
#               [update.delivery]
#               raw = "stream"
#
# The first argument is the block device of the slot. The others are the command that tells the boot loader to try it. User
# muster must be allowed to use both.
#
# MUSTER_UPDATE_FILE is a named pipe. The agent has verified every byte in it against the signed offer.
set -eu

slot=$1
shift

# The pipe closes early if the agent is killed, so count the bytes. Flash may report an error only on flush, and `sync` would not
# report it, so `dd` does the flush. If `dd` fails, "failed" is added to the count, so that the comparison fails.
write_slot() { dd of="$slot" bs=64k conv=fsync || echo failed >&3; }
count=$({ { tee /proc/self/fd/4 <"$MUSTER_UPDATE_FILE" | write_slot; } 4>&1 | wc -c; } 3>&1)
if [ "$count" != "$MUSTER_UPDATE_SIZE" ]; then
    echo "$slot did not get the whole image" >&2
    exit 1
fi
"$@"

touch /run/muster/restart-wanted || echo "installed; restart the terminal by hand" >&2
