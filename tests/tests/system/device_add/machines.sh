# shellcheck shell=bash
# Machines with BusyBox init scripts, as mount and PID namespaces. `ssh NAME` reaches them. The caller sets $checkout.

# boot NAME FILE=VALUE...: the files are below /sys/class, and only root may read them.
boot() {
  local name=$1 pair
  mkdir -p "$name"/{etc,usr,lib,sys}
  rm -f "$name/up"
  # shellcheck disable=SC2016 # the inner shell expands them
  unshare --mount --pid --fork --mount-proc --kill-child bash -ec '
    for dir in etc usr; do mount -t tmpfs none "$1/$dir"; mkdir "$1/$dir"/{upper,work}
      mount -t overlay none -o "lowerdir=/$dir,upperdir=$1/$dir/upper,workdir=$1/$dir/work" "/$dir"; done
    mount --bind "$1/lib" /var/lib; mount --bind "$1/sys" /sys; mount -t tmpfs -o mode=755 none /run
    touch /usr/bin/muster-agent; mount --bind "$2" /usr/bin/muster-agent
    mkdir -p /etc/init.d /usr/share/muster-agent
    install "$3/S80muster-agent" /etc/init.d; install "$3/S81muster-proxy" /usr/share/muster-agent
    id muster || useradd --system muster
    trap exit TERM; touch "$1/up"; sleep 600 & wait' \
    _ "$PWD/$name" "$(command -v muster-agent)" "${checkout:?}/edge-agent/busybox" >"$name.log" 2>&1 &
  until [ -e "$name/up" ]; do kill -0 $!; sleep 0.05; done
  pgrep --parent $! >"$name.pid"
  echo $! >"$name.job"
  for pair in "${@:2}"; do
    echo "${pair#*=}" | install -D -m 0400 /dev/stdin "$name/sys/class/${pair%%=*}"
  done
}

# pc NAME NUMBER: its model has one UUID and no serial number.
pc() {
  boot "$1" "dmi/id/board_serial=Default string" dmi/id/product_uuid=4c4c4544-0042-3510-8052-b4c04f564433 net/eth0/addr_assign_type=0
  mkdir -p "$1/sys/devices/pci0/net/eth0"
  echo "00:1b:21:5c:27:$2" >"$1/sys/devices/pci0/net/eth0/address"
  ln -s /sys/devices/pci0 "$1/sys/class/net/eth0/device"
}

on() { nsenter --target "$(cat "$1.pid")" --mount --pid bash -ec "$2"; }
copy_disk() { on "$1" 'tar cP --exclude "*.sock" /etc/muster /var/lib/muster' | on "$2" 'tar xP'; }
destroy() { kill -KILL "$(cat "$1.job")"; wait "$(cat "$1.job")" || :; rm -rf "$1" "$1.job"; }
# Prints the result as JSON, and then the exit status.
add() { local status=0; muster device add --json "$@" 2>stderr || status=$?; echo $status; }
end_machines() { cat ./*.job 2>/dev/null | xargs --no-run-if-empty kill -KILL 2>/dev/null || :; }

mkdir bin
cat >bin/ssh <<END
#!/bin/bash
host=\${*: -2:1}
[ -e "$PWD/\${host#*@}.pid" ] || { echo "ssh: no route to host" >&2; exit 255; }
exec nsenter --target "\$(cat "$PWD/\${host#*@}.pid")" --mount --pid sh -c "\${*: -1}"
END
chmod +x bin/ssh
PATH=$PWD/bin:$PATH
# shellcheck disable=SC2046 # a list of IDs
trap 'end_machines; kill $(jobs -p) 2>/dev/null || :; wait 2>/dev/null' EXIT
