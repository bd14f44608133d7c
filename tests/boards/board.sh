# Emulates an ARM board for tests/boards/run: Debian's glibc and BusyBox under qemu-user-static, with BusyBox init as PID 1 in
# separate namespaces. The root file system is read-only, and /data is ext4 on a loop device. Regular files mounted at /sys
# provide the fuses and serial numbers. qemu is registered only in the board's user namespace.
# shellcheck shell=bash disable=SC2154

# fetch_root DEBIAN_ARCH: unpacks a bare root into $root.
fetch_root() {
  local cache="$checkout/.local/boards/$1" package
  if [[ ! -e $cache/whole ]]; then
    mkdir -p "$cache/lists/partial"
    local apt=(apt-get -qq -o "APT::Architecture=$1" -o "APT::Architectures=$1" -o APT::Sandbox::User=root
      -o "Dir::State::Lists=$cache/lists" -o Dir::State::status=/dev/null -o "Dir::Cache=$cache")
    (cd "$cache" && "${apt[@]}" update && "${apt[@]}" download busybox-static libc6 libcap2 libnss-myhostname && touch whole)
  fi
  mkdir -p "$root"/{data,dev,factory,etc/init.d,proc,run,sys,tmp,usr/{bin,lib,sbin},var}
  for package in bin lib sbin; do ln -s "usr/$package" "$root/$package"; done
  for package in "$cache"/*.deb; do dpkg-deb --fsys-tarfile "$package" | tar --extract --keep-directory-symlink -C "$root"; done
  "qemu-$qemu-static" -L "$root" "$root/bin/busybox" --list-full | while read -r applet; do
    [[ -e $root/$applet || -L $root/$applet ]] || ln -s /bin/busybox "$root/$applet"
  done
  ln -s ../run "$root/var/run"
  printf '%s\n' root:x:0:0::/:/bin/sh app:x:1001:1001::/:/bin/sh >"$root/etc/passwd"
  echo 'root:x:0:' >"$root/etc/group"
  echo '127.0.0.1 localhost' >"$root/etc/hosts"
  # With this setting, a binary that is statically linked with another glibc crashes on its first name lookup.
  echo 'hosts: myhostname files dns' >"$root/etc/nsswitch.conf"
  cat >"$root/etc/inittab" <<'END'
::sysinit:/bin/sh -c 'syslogd -n -O - & sleep 1; for script in /etc/init.d/S*; do $script start; done; touch /run/booted'
::shutdown:/bin/sh -c 'for script in /etc/init.d/S*; do $script stop; done'
END
}

make_hardware() {
  mkdir -p sys/{bus/nvmem/devices/imx-ocotp0,devices/soc0} data factory-partition
  head -c 1024 /dev/zero >sys/bus/nvmem/devices/imx-ocotp0/nvmem
  echo 4F3C2B1A00998877 >sys/devices/soc0/serial_number
  truncate --size 64M data.img
  mkfs.ext4 -q data.img
}

# switch_on [COMMAND...]: starts the board, through COMMAND if there is one. `$board` is then a shell on it.
# With data_mode=ro, /data is read-only.
switch_on() {
  mount -o loop,commit=300 data.img data
  make_data "${data_mode:-rw}"
  chown root:root sys/bus/nvmem/devices/*/nvmem
  chmod 0600 sys/bus/nvmem/devices/*/nvmem
  rm -f namespace
  : >console.log
  export -f become_board
  # A restart of the board ends its namespace with SIGHUP.
  { root=$root qemu=$qemu "$@" unshare --user bash -ec '
    echo $$ >namespace
    until grep -q . /proc/self/uid_map; do sleep 0.05; done
    exec unshare --mount --pid --fork bash -ec become_board' || true; } >>console.log 2>&1 </dev/null &
  power=$!
  eventually "the board's namespace" test -s namespace
  local outer
  outer=$(<namespace)
  echo '0 0 65536' >"/proc/$outer/gid_map"
  echo '0 0 65536' >"/proc/$outer/uid_map"
  eventually "the board's init" has_booted "$outer"
  board="env -i PATH=/usr/sbin:/usr/bin $(command -v nsenter) --target $init --user --mount --pid --root --wd /bin/sh"
}

# make_data ro|rw: remounts the file system itself, not the board's mount of it, as the kernel does after an error.
make_data() {
  mkdir -p other
  mount --bind data other
  mount -o "remount,$1" other
  umount other
}

become_board() {
  mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
  grep '^:' "/usr/lib/binfmt.d/qemu-$qemu.conf" >/proc/sys/fs/binfmt_misc/register
  mount --bind -o ro "$root" "$root"
  mount --bind data "$root/data"
  mount --bind factory-partition "$root/factory"
  mount --bind sys "$root/sys"
  mount -t proc proc "$root/proc"
  mount -t tmpfs -o mode=0755 tmpfs "$root/run"
  mount -t tmpfs -o mode=0755 tmpfs "$root/dev"
  for device in null urandom; do touch "$root/dev/$device" && mount --bind "/dev/$device" "$root/dev/$device"; done
  exec env -i "$(command -v chroot)" "$root" /sbin/init
}

has_booted() { init=$(pgrep --parent "$1" --newest) && [[ -e /proc/$init/cwd/run/booted ]]; }

is_off() { ! kill -0 "$power" 2>/dev/null; }

# Simulates a power cut: data that the kernel has not yet written to the device is lost.
cut_power() {
  is_off || kill -KILL "$init"
  wait "$power" || true
  until cp --sparse=always data.img flash.img && cmp --silent data.img flash.img; do :; done
  umount data
  mv flash.img data.img
}

# on_board COMMAND: runs it as root.
# shellcheck disable=SC2086
on_board() { timeout 180 $board <<<"$1"; }
