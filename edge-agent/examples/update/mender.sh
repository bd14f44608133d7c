#!/bin/sh
# Installs and commits Mender updates.
#   mender.sh install [STATE_DIR RUN_DIR CONFIG]   the install program, for the delivery mode `url`
#   mender.sh commit [STATE_DIR RUN_DIR CONFIG]    the `full` hook
# New firmware is committed only if the hardware key that worked before still signs. Otherwise the hook fails, the agent
# retries it, and Mender rolls back at the next reboot.
set -eu

key_file=${2:-/var/lib/muster}/key-before-update
run=${3:-/run/muster}
config=${4:-/etc/muster/agent.toml}

public_key() { muster-agent --config "$config" hardware-key public; }

case $1 in
  install)
    # The chip may be busy. Status 2 means that the terminal has none.
    for _ in 1 2 3 4 5 6; do
      if key=$(public_key) || [ $? = 2 ]; then break; fi
      sleep 5
    done
    # If a key is recorded already, the running image is not committed, and may be the one that broke the chip.
    if [ ! -s "$key_file" ]; then
      printf %s "$key" >"$key_file"
      sync
      trap 'rm -f "$key_file"' EXIT
    fi
    mender-update install "$MUSTER_UPDATE_URL"
    trap - EXIT
    touch "$run/mender-installed" "$run/restart-wanted"
    ;;
  commit)
    # The old image is still running.
    [ ! -e "$run/mender-installed" ] || exit 0
    if [ -s "$key_file" ] && [ "$(public_key)" != "$(cat "$key_file")" ]; then
      echo "not committing: the hardware key does not sign as it did before the update" >&2
      exit 1
    fi
    # Status 2 means that there is nothing to commit.
    mender-update commit || [ $? = 2 ]
    rm -f "$key_file"
    ;;
  *) echo "unknown command: $1" >&2; exit 2 ;;
esac
