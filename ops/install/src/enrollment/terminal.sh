# shellcheck shell=sh
# The commands that `muster device add` runs on a terminal, as root. Each request is this text and one call.
set -eu
cd /
PATH=$PATH:/usr/sbin:/usr/bin:/sbin:/bin
agent=/usr/bin/muster-agent
tpm=/dev/tpmrm0

has_systemd() { [ -d /run/systemd/system ]; }

# as_user USER WORD...
as_user() {
    user=$1
    shift
    words=
    for word; do words="$words '$(printf %s "$word" | tr -d "'")'"; done
    su -s /bin/sh -c "$words" "$user"
}

# Prints one fact on each line.
describe() {
    echo "uid $(id -u)"
    echo "name $(uname -n)"
    echo "machine $(uname -m)"
    player=$(sed -n 's/^PROXY_USER=//p' /etc/default/muster-proxy 2>/dev/null | tr -d "\"'" | tail -n 1)
    [ -z "$player" ] || echo "player $player"
    echo "login ${SUDO_USER:-root}"
    [ ! -x $agent ] || ! id muster >/dev/null 2>&1 || echo agent
    [ ! -d /var/lib/muster/nodes ] || echo node
    [ ! -e $tpm ] || echo tpm
    if has_systemd; then
        echo systemd
        [ ! -x /usr/share/muster-agent/install-package ] || ! command -v apt-get >/dev/null || echo packages
    elif [ -x /etc/init.d/S80muster-agent ]; then
        echo busybox
    fi
}

# Prints `CLASS PATH` for each file that may identify the hardware. Removable parts are left out.
list_sources() {
    echo soc /sys/devices/soc0/serial_number
    echo soc /sys/firmware/devicetree/base/serial-number
    echo serial /sys/class/dmi/id/board_serial
    echo serial /sys/class/dmi/id/product_serial
    echo uuid /sys/class/dmi/id/product_uuid
    for card in /sys/bus/mmc/devices/*; do
        [ "$(cat "$card/type" 2>/dev/null)" = MMC ] || continue
        path=$(readlink -f "$card")
        echo "emmc ${path%/mmc_host/*}/mmc_host/mmc*/mmc*/cid"
    done
    for interface in /sys/class/net/*; do
        [ -e "$interface/device" ] || continue
        # Interface names and virtio numbers can change with an upgrade.
        path=$(readlink -f "$interface/device" | sed 's/virtio[0-9]*$/virtio*/')
        case $path in */usb[0-9]*) continue ;; esac
        if [ -e "$interface/phy80211" ]; then
            echo "wireless $path/ieee80211/*/macaddress"
        elif [ "$(cat "$interface/addr_assign_type")" != 0 ]; then
            echo "assigned $interface/address"
        else
            echo "wired $path/net/*/address"
        fi
    done
}

# Prints the exit status of the boot check.
check_identity() {
    status=0
    $agent boot-check >/dev/null 2>&1 || status=$?
    echo $status
}

# Lets the agent's user open the TPM until the next boot.
share_tpm() {
    group=$(stat -L -c %G $tpm)
    if [ "$group" = root ]; then
        ! has_systemd || { chgrp muster $tpm && chmod g+rw $tpm; }
    elif [ "$group" != muster ]; then
        usermod -aG "$group" muster 2>/dev/null || addgroup muster "$group"
    fi
}

# Succeeds if systemd can wait for the TPM at boot.
is_tpm_tracked() { has_systemd && systemctl --quiet is-active dev-tpmrm0.device; }

# store SERVICE MODE GROUP FILE: replaces the file with standard input. If it changes, the service needs a restart.
store() {
    umask 022
    mkdir -p "${4%/*}"
    umask 077
    rm -f "$4.new"
    cat >"$4.new"
    chgrp "$3" "$4.new"
    chmod "$2" "$4.new"
    cmp -s "$4.new" "$4" || : >"/run/muster-$1.changed"
    sync "$4.new"
    mv "$4.new" "$4"
    sync "${4%/*}"
}

# prepare_state DEVICE: the state of any other device has come with a copied disk.
prepare_state() {
    mkdir -p /etc/muster /var/lib/muster
    chown root:muster /etc/muster
    chmod 0750 /etc/muster
    chown muster: /var/lib/muster
    as_user muster mkdir -p -m 0700 "/var/lib/muster/$1"
}

# remove_other_states DEVICE
remove_other_states() {
    for state in /var/lib/muster/dev_*; do
        [ "$state" = "/var/lib/muster/$1" ] || as_user muster rm -rf "/var/lib/muster/$(basename "$state" | tr -cd 'a-z0-9_')"
    done
}

# start SERVICE UNIT SCRIPT: starts it now and at each boot. A restart would interrupt a player, so it needs a change.
start() {
    verb=start
    [ ! -e "/run/muster-$1.changed" ] || verb=restart
    if has_systemd; then
        systemctl daemon-reload
        systemctl --quiet enable "$2"
        systemctl $verb "$2" || { journalctl --unit "$2" --lines 3 --output cat >&2; return 1; }
    else
        [ -e "/etc/init.d/$3" ] || cp "/usr/share/muster-agent/$3" /etc/init.d/
        "/etc/init.d/$3" $verb 3>&-
    fi
    rm -f "/run/muster-$1.changed"
}

# stop_proxy USER
stop_proxy() {
    ! has_systemd || systemctl --quiet disable --now "muster-proxy@$1"
}

# is_ready FILE USER APP: the agent runs, and has a license unless APP is empty. The proxy's URL exists unless FILE is empty.
is_ready() {
    as_user muster $agent status --running >/dev/null 2>&1 || return
    { [ -z "$1" ] || [ -s "$1" ]; } && { [ -z "$3" ] || as_user "$2" $agent license --app "$3" >/dev/null 2>&1; }
}

# fetch_token USER ARGUMENT...
fetch_token() {
    player=$1
    shift
    as_user "$player" $agent access-token "$@" >/dev/null
}

diagnose() { as_user muster $agent doctor --json 2>/dev/null || :; }
