"""The drills for docs/operate/theft.md and docs/operate/new-address.md. They run the commands of those pages."""

import json
import re
import signal
import subprocess
import time
from pathlib import Path

from fleet import (
    HOST,
    QUICK,
    ROOT,
    SITE,
    Cluster,
    Terminal,
    muster,
    report_time,
    start,
    stop,
    throughout,
    until,
)
from key_cases import fails, token
from wire import Wire, shell

NOT_YET = 5
PATIENCE = 90 if QUICK else 300


class Drill:
    def __init__(self, runbook, options="", nodes=1):
        self.blocks = re.findall(r"```sh\n(.*?)```", (ROOT / "docs" / runbook).read_text(), re.DOTALL)
        self.cluster = Cluster(options + (" --heartbeat 2s" if QUICK else ""), nodes)
        self.cluster.start_site()
        self.signer = muster("keys create --update-key --dir signer")["public_key"]
        shell("mkdir static; ln -s ../trust.bundle static")
        start("static", "python3 -m http.server --directory static 80")

    def terminal(self, accepts_bundles=True):
        """Its firmware keeps today's cluster file."""
        terminal = Terminal()
        trust = f'[trust]\nkeys = ["{self.signer}"]\nurl = "http://{HOST}/trust.bundle"'
        terminal.configure(tables=trust if accepts_bundles else "")
        shell(f"cp cluster/cluster.public.json {terminal.name}; sed -i s,../cluster/,, {terminal.name}/agent.toml")
        return terminal

    def switched_off(self):
        terminal = self.terminal()
        terminal.activate()
        terminal.stop()
        return terminal

    def next_step(self):
        for command in self.blocks.pop(0).strip().splitlines():
            # These services read the cluster directory itself. tests/outside/production covers bundles.
            if "--deploy" in command or "rclone" in command:
                continue
            command = command.replace("$stolen", "1") + (" --client edge" if "replace-ca members" in command else "")
            end = time.monotonic() + PATIENCE
            while (status := subprocess.call(["bash", "-c", f"{command} >>drill.log"])) == NOT_YET and time.monotonic() < end:
                time.sleep(1)
            assert status == 0, command
            # An operator needs longer than that to install the files.
            time.sleep(1.5)

    def restart_nats(self):
        stop(self.cluster.nats)
        self.cluster.start_nats()


class Player:
    """ffmpeg plays a film in real time, through the local proxy, nginx and the authorizer."""

    def __init__(self, terminal):
        self.terminal = terminal
        terminal.activate()
        terminal.start_local_proxy()
        shell("""mkdir -p site/media/film
            ffmpeg -nostdin -v error -f lavfi -i testsrc=s=32x32:r=2:d=1800 -g 4 -bf 0 -hls_time 2 -hls_playlist_type vod site/media/film/v.m3u8""")
        url = Path(terminal.name, "url").read_text().strip().rstrip("/")
        command = f"ffmpeg -nostdin -v warning -re -i {url}/film/v.m3u8 -c copy -flush_packets 1 -f framecrc frames"
        self.process = start("ffmpeg", command, terminal.wire.enter)
        until("it plays", self.frames)

    def frames(self):
        return [int(line.split(",")[1]) for line in Path("frames").read_text().splitlines() if line.startswith("0,")]

    def assert_no_frame_was_lost(self):
        played = len(self.frames())
        until("it still plays", lambda: len(self.frames()) > played + 8)
        frames = self.frames()
        assert frames == list(range(frames[0], frames[-1] + 1, 45000)) and not Path("ffmpeg.log").read_text()
        print(f"played {len(frames) / 2:.0f} s")


def status(terminal):
    return json.loads(terminal.run("status --json"))


def is_served(access_token):
    return shell(f"curl -so /dev/null -w '%{{http_code}}' --oauth2-bearer {access_token.strip()} {SITE}/hello") == "200"


def until_served(terminal):
    def has_returned():
        assert not terminal.state()["ask_code"]
        return is_served(token(terminal, "--renew"))

    until(f"{terminal.name} is served", has_returned, PATIENCE)


def copy_of(original):
    copy = Terminal(original)
    shell(f"cp {original.name}/agent.toml {copy.name}")
    return copy


class Thief:
    """Runs a cluster on the copied keyring and backup, at the same address in a network of its own."""

    def __init__(self):
        self.enter = Wire(250).enter
        shell("mkdir thief; tar c --exclude cluster/nodes/1/data --exclude edge/state cluster edge backups | tar xC thief")
        shell(f"ip address add {HOST} dev lo", self.enter)
        shell("cd thief; muster backup restore --config cluster/nodes/1/node.toml --from backups --until latest", self.enter)
        start("thief", "env -C thief/cluster/nats/eu nats-server --config own.conf", self.enter)
        start("thief", "env -C thief muster node --config cluster/nodes/1/node.toml", self.enter)
        until("the thief's cluster runs", lambda: shell("cd thief; muster status", self.enter))
        start("thief", "env -C thief muster authorizer --context edge/context.json --state-dir edge/state", self.enter)

    def capture(self, terminal):
        terminal.processes.append(start(terminal.name, f"{terminal.agent} run", self.enter))
        until("the terminal is connected to the thief", lambda: terminal.device in self.connections())

    def connections(self):
        return shell("curl -fsS 'http://127.0.0.1:8222/connz?auth=1'", self.enter)

    def access_token(self, terminal):
        return shell(f"{terminal.agent} access-token --url http://127.0.0.1:7600 --file thief/token --renew", self.enter)


def case_stolen_keyring():
    drill = Drill("operate/theft.md")
    player, stock = Player(drill.terminal()), drill.terminal()
    off, cut_before, cut_after, victim = (drill.switched_off() for _ in range(4))
    # The others are switched off before their first heartbeat.
    for terminal in [off, victim]:
        terminal.start()
        until("its session is confirmed", lambda it=terminal: status(it)["state"]["epoch_proven"])
        terminal.stop()
    licenses = {it["license"] for it in muster("license list")}
    node = "--config cluster/nodes/1/node.toml"
    shell(f"muster backup create {node} --to backups")
    earlier = shell("date -u +%FT%T.%3NZ").strip()

    # The thief also gets two copies of a terminal: one for tokens, and one with a stolen session.
    thief, accomplice, stolen_session = Thief(), copy_of(victim), copy_of(victim)
    shell(f"sed -i '/\\[trust/,$d' {accomplice.name}/agent.toml {stolen_session.name}/agent.toml")
    # After a restore, the first new session brings a new license token.
    genuine = status(accomplice)["state"]["epoch"]
    thief.capture(accomplice)
    until("the thief has issued a license token", lambda: status(accomplice)["state"]["epoch"] != genuine, PATIENCE)
    until("the thief's access token is accepted", lambda: is_served(thief.access_token(accomplice)))
    assert is_served(token(accomplice, "--renew")), "and so is the thief's license token"

    for _ in range(3):
        drill.next_step()
    drill.restart_nats()
    drill.next_step()
    drill.next_step()
    shell(f"cc -shared -fPIC -o power_cut.so '{ROOT}/tests/terminals/power_cut.c'")
    for terminal, moment in [(cut_before, "before"), (cut_after, "after")]:
        agent = start(terminal.name, f"env LD_PRELOAD=$PWD/power_cut.so POWER_CUT={moment} {terminal.agent} run", terminal.wire.enter)
        assert agent.wait(PATIENCE) == -signal.SIGKILL
    assert [status(it)["trust"]["key_set"] for it in [cut_before, cut_after]] == [1, 2]
    drill.next_step()
    assert not drill.blocks

    def assert_the_thief_has_nothing():
        until("the thief's license token is refused", lambda: not token(accomplice, "--renew || true"))
        assert not is_served(thief.access_token(accomplice))
        request = "curl -so /dev/null -w '%{http_code}' --cacert cluster/ca.pem https://127.0.0.1:7500/v1/trust"
        assert shell(f"{request} --oauth2-bearer $(cat thief/cluster/operator.token)") == "401"
        epoch = status(stolen_session)["state"]["epoch"]
        stolen_session.start()
        until("it has connected", stolen_session.wire.is_connected)
        throughout(4, "the stolen session is refused", lambda: status(stolen_session)["state"]["epoch"] == epoch)
        stolen_session.stop()

    assert_the_thief_has_nothing()
    customers = [off, cut_before, cut_after, victim]
    for terminal in customers:
        terminal.start()
        until_served(terminal)
    stock.activate()
    until_served(stock)

    # The thief's cluster sends a restore notice with every ticket.
    off.stop()
    before = status(off)["state"]
    thief.capture(off)
    time.sleep(6 if QUICK else 120)
    after = status(off)["state"]
    assert off.state()["play"] and not off.state()["ask_code"]
    assert all(before[field] == after[field] for field in ["epoch", "time_floor", "activation_pending"])
    off.stop()
    off.start()
    player.assert_no_frame_was_lost()
    drill.cluster.assert_nobody_is_flagged()
    assert licenses < {it["license"] for it in muster("license list") if it["state"] == "active"}

    shell(f"muster backup create {node} --to backups")
    stop(drill.cluster.nodes[0])
    restore = f"muster backup restore {node} --from backups --until {earlier}"
    shell("rm -r cluster/nodes/1/data; mv cluster/keyring.json current.json; cp thief/cluster/keyring.json cluster")
    assert fails(restore), "with the stolen keyring"
    shell(f"{restore} --allow-stolen-keys")
    forced = drill.cluster.start_node(1)
    until("the cluster warns", lambda: "TERMINALS_PIN_NEWER_KEYS" in shell("muster status --json || true"))
    assert not is_served(thief.access_token(accomplice))
    stop(forced)
    shell(f"rm -r cluster/nodes/1/data; mv current.json cluster/keyring.json; {restore}")
    drill.cluster.start_node(1)
    until("the bundle is published again", lambda: muster("keys bundle publish trust.bundle --reason restore"))
    until("the fleet has returned", lambda: muster("keys status --devices") == [], PATIENCE)
    assert_the_thief_has_nothing()
    for terminal in customers:
        until_served(terminal)
    player.assert_no_frame_was_lost()
    drill.cluster.assert_nobody_is_flagged()


def case_new_address():
    Path("hosts").write_text(f"127.0.0.1 localhost\n{HOST} old.example new.example\n")
    # Each case has a mount namespace of its own.
    shell("mount --bind hosts /etc/hosts")
    drill = Drill("operate/new-address.md", "--nats-name old.example", nodes=3)
    player, off, stock = Player(drill.terminal()), drill.switched_off(), drill.terminal()

    def until_it_has_followed(terminal):
        until(f"{terminal.name} has followed", lambda: terminal.device not in shell("muster keys status --devices"), PATIENCE)

    sign = "keys bundle sign --key signer/update.key --cluster cluster/cluster.public.json"
    muster(f"{sign} --nats-url tls://typo.example:4222 --out trust.bundle")
    muster("keys bundle publish trust.bundle --reason mistake")
    until("it has the wrong bundle", lambda: status(player.terminal)["trust"]["endpoints_pending"], PATIENCE)
    drill.next_step()
    drill.restart_nats()
    player.terminal.enter_code()
    assert player.terminal.device in shell("muster keys status --devices")
    drill.next_step()
    until_it_has_followed(player.terminal)
    drill.next_step()
    Path("hosts").write_text(f"127.0.0.1 localhost\n{HOST} new.example\n")
    drill.restart_nats()
    drill.next_step()
    assert not drill.blocks and fails(f"openssl verify -CAfile {off.name}/ca.pem cluster/nats/eu/tls.pem")

    off.start()
    stock.activate()
    for terminal in [player.terminal, off, stock]:
        until_it_has_followed(terminal)
        until_served(terminal)
    player.assert_no_frame_was_lost()
    drill.cluster.assert_nobody_is_flagged()

    # The cluster refuses mistakes that would strand terminals.
    shell("muster keys create --update-key --dir spare; sed 's/\"eu\"/\"ue\"/' cluster/nats/eu/terminals.toml >typo.toml")
    spare = "--key spare/update.key"
    shell(f"cp trust.bundle old.bundle; muster {sign} {spare} --out trust.bundle; muster keys bundle publish trust.bundle --reason spare")
    assert fails("muster keys bundle publish old.bundle --reason old")
    muster(f"{sign} {spare} --bundle-version 99 --out without-urls.bundle")
    assert fails("muster keys bundle publish without-urls.bundle --reason mistake")
    assert fails(f"muster {sign} {spare} {spare} --out twice.bundle")
    for options in [f"{spare} --nats typo.toml", f"{spare} --bundle-version 65535", ""]:
        muster(f"{sign} {options} --previous trust.bundle --out wrong.bundle")
        assert fails("muster keys bundle publish wrong.bundle --reason mistake")
    assert muster("keys bundle show") == muster("keys bundle show trust.bundle")
    muster("keys bundle publish wrong.bundle --new-signers --reason intended")


def case_firmware_moves_the_terminal():
    """A bundle names server B, firmware moves the terminal to C, and another bundle follows."""
    drill = Drill("operate/new-address.md")
    terminal = drill.terminal()
    b, c = f"tls://{HOST}:4222", f"wss://{HOST}"
    terminal.activate()

    def publish(version, options):
        muster(f"keys bundle sign --key signer/update.key --cluster cluster/cluster.public.json {options} --out trust.bundle")
        muster("keys bundle publish trust.bundle --no-endpoints --reason test")
        until("it is in effect", lambda: (it := status(terminal)["trust"])["bundle_version"] == version and not it["endpoints_pending"], PATIENCE)
        return [url.rstrip("/") for url in status(terminal)["trust"]["urls"]]

    assert publish(1, f"--nats-url {b}") == [b]
    terminal.stop()
    timing = "[timing]\nbackoff_max_ms = 3000\nreply_timeout_ms = 2000" if QUICK else ""
    terminal.configure(urls=[c], tables=f'[trust]\nkeys = ["{drill.signer}"]\n{timing}')
    terminal.start()
    assert publish(2, "") == [b]
    terminal.stop()
    terminal.wire.open_ports = {443}
    terminal.start()
    report_time("reaching its firmware's server", until("it does", lambda: terminal.state()["connected"], PATIENCE), 120)
    assert publish(3, "--no-endpoints") == [c]
