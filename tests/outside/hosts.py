"""Debian hosts with systemd, sshd and the muster packages, as containers on a network without a gateway."""

import contextlib
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from rig import ROOT, run, until

PACKAGES = "adduser,age,ca-certificates,curl,dbus,nftables,nginx-light,openssh-client,openssh-server,rclone,sudo,systemd-sysv"
BASE_IMAGE = "muster-test-debian:3"
DOCKERFILE = f"""
FROM {BASE_IMAGE}
COPY . /packages
RUN dpkg --install /packages/muster_*.deb && dpkg-deb --fsys-tarfile /packages/muster-agent_*.deb | tar xC / ./usr/bin \\
 && printf '#!/bin/sh\\ninstall /packages/nats-server "$1"\\n' >/usr/share/muster/get-nats-server \\
 && useradd --create-home --shell /bin/bash kim && echo 'kim ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/kim \\
 && su kim -c 'ssh-keygen -qt ed25519 -N "" -f ~/.ssh/id_ed25519 && cp ~/.ssh/id_ed25519.pub ~/.ssh/authorized_keys' \\
 && echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/etc/ssh/ssh_known_hosts && truncate --size 0 /etc/machine-id
"""
# systemd needs write access to the container's own control groups.
BOOT = "for it in $(findmnt -Rrno TARGET /sys/fs/cgroup); do mount -o remount,bind,rw $it; done; exec /sbin/init"
# As on real hardware, only root may read these values after a boot.
FIRMWARE = """
mount -t tmpfs -o mode=755 none /sys/class && mkdir -p /sys/class/dmi/id && cd /sys/class/dmi/id
echo 'To Be Filled By O.E.M.' >board_serial && echo {uuid} >product_uuid && chmod 0400 * && cd /
"""
SITE = """
request="openssl req -x509 -newkey rsa:2048 -nodes"
$request -subj /CN=ca -out /etc/ssl/site-ca.pem -keyout ca.secret
$request -subj /CN=tv.example -CA /etc/ssl/site-ca.pem -CAkey ca.secret -config /dev/null \
  -addext subjectAltName=DNS:tv.example -out /etc/ssl/tv.example.pem -keyout /etc/ssl/private/tv.example.key
mkdir -p /var/www/tv/live && truncate -s 1G /var/www/tv/live/channel.ts && echo '#EXTM3U' >/var/www/tv/film.m3u8
echo 'server { listen 127.0.0.1:8081; root /var/www/tv; limit_rate 20k; }' >/etc/nginx/conf.d/service.conf
systemctl reload nginx
"""


def sections(page: str) -> dict[str, str]:
    """The shell commands under each heading."""
    parts = re.split(r"^##+ (.*)\n", (ROOT / "docs" / page).read_text(), flags=re.MULTILINE)[1:]
    return {title: "".join(re.findall(r"```sh\n(.*?)```", text, re.DOTALL)) for title, text in zip(parts[::2], parts[1::2], strict=True)}


def build_image(packages: Path, tag: str) -> None:
    """The hosts cannot download nats-server, so their `get-nats-server` installs the build that the other tests use."""
    with tempfile.TemporaryDirectory() as folder:
        system, context = Path(folder, "system"), Path(folder, "context")
        if not run("docker", "images", "--quiet", BASE_IMAGE):
            (cache := ROOT / ".local/debs").mkdir(parents=True, exist_ok=True)
            mirror = os.environ.get("MUSTER_DEBIAN_MIRROR", "http://deb.debian.org/debian")
            run("debootstrap", "--variant=minbase", f"--include={PACKAGES}", f"--cache-dir={cache}", "bookworm", system, mirror)
            run("tar", "--create", "--exclude=*.deb", "--file", f"{system}.tar", "--directory", system, ".")
            run("docker", "import", f"{system}.tar", BASE_IMAGE)
        context.mkdir()
        for file in [*packages.glob("*.deb"), run(ROOT / "ops/lib/nats-server")]:
            shutil.copy(file, context)
        (context / "Dockerfile").write_text(DOCKERFILE)
        run("docker", "build", "--quiet", "--network", "none", "--tag", tag, context)


class Hosts:
    def __init__(self, name: str) -> None:
        self.name = name
        self.containers: dict[str, str] = {}

    def create(self, host: str, *aliases: str, uuid: str | None = None) -> None:
        """Replaces an existing host of that name. With a UUID, it has the firmware of a PC."""
        self.destroy(host)
        self.containers[host] = run(
            "docker", "run", "--detach", "--hostname", host, "--network", self.name,
            *(f"--network-alias={name}" for name in (host, *aliases)),
            "--cap-add", "SYS_ADMIN", "--cap-add", "NET_ADMIN", "--security-opt", "apparmor=unconfined", "--cgroupns", "private",
            # The guide requires a separate disk there.
            "--volume", "/srv/muster-backup",
            "--tmpfs", "/run", "--env", "container=docker", self.name, "sh", "-c", (FIRMWARE.format(uuid=uuid) if uuid else "") + BOOT,
        )
        self.wait(host, "systemctl is-active multi-user.target")

    def destroy(self, host: str) -> None:
        if host in self.containers:
            run("docker", "rm", "--force", "--volumes", self.containers.pop(host))

    def attempt(self, host: str, script: str, user: str = "root") -> subprocess.CompletedProcess[str]:
        command = ["docker", "exec", "--user", user, self.containers[host], "bash", "-euo", "pipefail", "-c", f"cd\n{script}"]
        return subprocess.run(command, check=False, text=True, capture_output=True, timeout=300)

    def run(self, host: str, script: str, user: str = "root") -> str:
        result = self.attempt(host, script, user)
        assert result.returncode == 0, f"{script}\n{result.stdout}\n{result.stderr}"
        return result.stdout.strip()

    def wait(self, host: str, script: str, user: str = "root") -> None:
        until(f"`{script}` succeeds on {host}", lambda: self.attempt(host, script, user).returncode == 0)


@contextlib.contextmanager
def hosts(packages: Path) -> Iterator[Hosts]:
    site = Hosts(f"muster-hosts-{os.getpid()}")
    build_image(packages, site.name)
    run("docker", "network", "create", "--internal", site.name)
    try:
        yield site
    except BaseException:
        for host in site.containers:
            print(f"--- {host}\n{site.attempt(host, 'journalctl --lines 10 --output cat --unit muster-* || :; tail ~kim/*.log /var/log/nginx/*.log').stdout}")
        raise
    finally:
        for container in site.containers.values():
            run("docker", "rm", "--force", container)
        run("docker", "network", "rm", site.name)
        run("docker", "rmi", site.name)
