"""The shipped unit and the drop-in of docs/terminals/hardware-keys.md under systemd, in a virtual machine that shares no files with its host."""

import re
from pathlib import Path

from fleet import ROOT, SITE, Cluster, block, start, stop, until
from key_cases import bound_terminal, start_tpm
from wire import shell

TOOLS = ["qemu-system-x86_64", "busybox", "systemctl", "udevadm", "mkfs.ext4", "apt-get", "dpkg"]
KERNEL = ROOT / ".local/terminals-kernel"
# IMA would keep a reference to the detached chip, which would then return as tpmrm1.
KERNEL_OPTIONS = "root=/dev/nvme0n1 rootwait rw init=/init console=ttyS0 quiet panic=-1 systemd.unit=multi-user.target initcall_blacklist=init_ima"
DRIVER, CHIP = "/sys/bus/platform/drivers/tpm_tis", "MSFT0101:00"

# The driver is built into the kernel, so the guest detaches it from the chip before systemd starts.
INIT = f"""#!/bin/sh -e
mount -t sysfs sysfs /sys
echo {CHIP} >{DRIVER}/unbind
modprobe -a virtio_pci virtio_net
ip link set eth0 up; ip address add 10.0.2.15/24 dev eth0; ip route add default via 10.0.2.2
exec /lib/systemd/systemd
"""
CHECK = f"""#!/bin/sh
report() {{
    result=blocked; end=$(($(date +%s) + 45))
    while [ $result = blocked ] && [ $(date +%s) -lt $end ]; do
        sleep 3
        muster-agent --config /etc/muster/agent.toml access-token --url {SITE} --file /run/token --renew >/dev/null && result=token
    done
    echo "RESULT $result, $(systemctl show --value -p NRestarts muster-agent) crashes"
}}
sleep 20
while [ $(systemctl is-active muster-agent) = activating ]; do sleep 1; done
[ -e /dev/tpmrm0 ] || echo "RESULT $(systemctl is-active muster-agent) without the device"
echo {CHIP} >{DRIVER}/bind; ls /dev/tpm*
report
[ $result = token ] || {{ systemctl restart muster-agent; report; }}
journalctl --sync; journalctl --no-pager -o cat -u muster-agent
poweroff -f
"""


def download_kernel():
    """Needs the network, so it runs before the case enters its namespace. The cloud kernel boots from NVMe without an initramfs."""
    if not KERNEL.exists():
        shell(f"""
            rm -rf '{KERNEL}.new'; mkdir -p '{KERNEL}.new'; cd '{KERNEL}.new'
            apt-get -qq -o APT::Sandbox::User=root download $(apt-cache depends linux-image-cloud-amd64 | sed -n 's/ *Depends: //p')
            dpkg -x *.deb .; rm *.deb; busybox depmod -b . $(ls lib/modules); mv "$PWD" '{KERNEL}'
        """)


def build_disk(terminal, drop_in):
    shell(f"""
        rm -rf root disk; mkdir -p root/{{usr/{{bin,sbin,lib,lib64}},dev,proc,sys,run,tmp,var/{{lib,tmp}},etc}}; ln -s usr/{{bin,sbin,lib,lib64}} root
        cp "$(command -v muster-agent)" root/bin
        programs=$(echo /lib/systemd/systemd{{,-journald,-udevd}} /bin/{{systemctl,journalctl,systemd-tmpfiles,udevadm,busybox}})
        cp --parents $programs $(ldd $programs root/bin/muster-agent | grep -oP '/\\S+(?= \\(0x)' | sort -u) root
        cp -P --parents /lib/systemd/system/{{*.target,{{,sysinit.target.wants/,sockets.target.wants/}}systemd-{{journald.,udev}}*}} root
        cp -P --parents /lib/systemd/system/{{,sysinit.target.wants/}}systemd-tmpfiles-setup.service root
        for applet in $(busybox --list); do [ -e root/bin/$applet ] || ln -s busybox root/bin/$applet; done
        cp -a '{KERNEL}/lib/modules' root/lib
        shipped='{ROOT}/edge-agent/systemd/muster-agent'
        cp "$shipped.service" root/lib/systemd/system
        for kind in sysusers tmpfiles; do install -Dm644 "$shipped.$kind.conf" root/lib/$kind.d/muster-agent.conf; done
        printf 'u root 0\\ng tss\\n' >root/lib/sysusers.d/base.conf; systemd-sysusers --root "$PWD/root"; : >root/etc/machine-id
        cp -a {terminal.name} root/etc/muster; mv root/etc/muster/state root/var/lib/muster
        cp --parents cluster/cluster.public.json factory/lots/*/lot.firmware.json root/etc
        sed -i 's,"state","/var/lib/muster",; s,license.sock,/run/muster/&,; s,../tpm/socket,/dev/tpmrm0,' root/etc/muster/agent.toml
    """)
    [rule] = re.findall(r"udev rule `(.*?)`", (ROOT / "docs/terminals/hardware-keys.md").read_text())
    for name, text in {
        "init": INIT,
        "check": CHECK,
        "etc/udev/rules.d/tpm.rules": f'{rule}\nKERNEL=="tpmrm0", GROUP="tss", MODE="0660"\n',
        "etc/systemd/system/muster-agent.service.d/override.conf": drop_in,
        "etc/systemd/system/check.service": "[Service]\nExecStart=/check\nStandardOutput=tty\n[Install]\nWantedBy=multi-user.target\n",
    }.items():
        Path("root", name).parent.mkdir(parents=True, exist_ok=True)
        Path("root", name).write_text(text)
    shell('systemctl --root "$PWD/root" enable muster-agent check; chmod +x root/{init,check}; chmod -R a+rX root/{etc,usr}; mkfs.ext4 -qd root disk 1G')


def boot(name, drop_in):
    """Boots a bound terminal, which gets an access token only if its agent can sign. Returns the guest's results."""
    tpm, terminal = start_tpm("tpm"), bound_terminal(settings="")
    terminal.stop()
    stop(tpm)
    build_disk(terminal, drop_in)
    tpm = start("tpm", f"swtpm socket --tpm2 --tpmstate dir=tpm --ctrl type=unixio,path=tpm/{name}")
    until("the TPM has started", Path("tpm", name).exists)
    qemu = f"""nice qemu-system-x86_64 -accel tcg -m 512 -nodefaults -display none -no-reboot -serial stdio </dev/null \
        -kernel '{KERNEL}'/boot/vmlinuz-* -append '{KERNEL_OPTIONS}' \
        -drive file=disk,format=raw,if=none,id=disk,cache=unsafe -device nvme,drive=disk,serial=disk -nic user,model=virtio-net-pci \
        -chardev socket,id=swtpm,path=tpm/{name} -tpmdev emulator,id=tpm,chardev=swtpm -device tpm-tis,tpmdev=tpm"""
    start(name, qemu, terminal.wire.enter).wait(600)
    stop(tpm)
    results = re.findall(r"RESULT (.*)", Path(f"{name}.log").read_text())
    print(f"{name}: {'; '.join(results)}")
    return results


def slow_case_late_tpm_driver():
    Cluster().start_site()
    drop_in = block("terminals/hardware-keys.md", "DeviceAllow")
    assert boot("guide", drop_in) == ["inactive without the device", "token, 0 crashes"]

    # Without the ordering, the device policy blocks the agent until it is restarted.
    unordered = drop_in[drop_in.index("[Service]") :]
    assert boot("control", unordered) == ["active without the device", "blocked, 0 crashes", "token, 0 crashes"]
    assert "Operation not permitted" in Path("control.log").read_text()
