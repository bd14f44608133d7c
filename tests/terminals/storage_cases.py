"""Full, failed and slow flash, factory resets, and the state's lock: docs/terminals/porting.md."""

import os
import time
from pathlib import Path

from clock_cases import DAY, OPTIONS, clock
from fleet import (
    QUICK,
    ROOT,
    Cluster,
    Terminal,
    muster,
    report_time,
    start,
    stop,
    throughout,
    until,
)
from rotation_cases import Drill, status
from wire import shell

LEASE = 60 if QUICK else 180


def on_partition():
    terminal = Terminal()
    shell(f"mount -t tmpfs -o size=1m,mode=700 data {terminal.name}/state")
    return terminal


def set_fsync(terminal, seconds):
    shell(f"[ -e flash.so ] || cc -shared -fPIC -o flash.so '{ROOT}/tests/terminals/flash.c'; echo {seconds} >{terminal.name}/flash")
    terminal.environment = f"LD_PRELOAD=$PWD/flash.so FLASH_FILE={terminal.name}/flash"


def until_renewed(terminal, seconds=3 * LEASE + 60):
    before = terminal.state()["until"] or 0
    until("the lease is renewed", lambda: (terminal.state()["until"] or 0) > before, seconds)


def case_full_partition():
    cluster, terminal = Cluster(OPTIONS), on_partition()
    cluster.set_lease(LEASE)
    terminal.activate()
    start("recorder", f"sh -c 'while sleep 0.1; do cat /dev/zero >>{terminal.name}/state/film 2>/dev/null; done'")
    until("the partition is full", lambda: os.statvfs(f"{terminal.name}/state").f_bavail == 0)
    until_renewed(terminal)
    terminal.stop()
    terminal.start()
    terminal.enter_code()
    until_renewed(terminal)
    assert "cannot write the state" not in Path(f"{terminal.name}.log").read_text()
    if released := os.environ.get("MUSTER_RELEASED"):
        terminal.stop()
        shell(f"mkdir rolled-back; cp -a {terminal.name}/state/state.? rolled-back; umount -l {terminal.name}/state; mv rolled-back/* {terminal.name}/state")
        terminal.agent = f"{released}/{terminal.agent}"
        terminal.wire.set_route(False)
        terminal.start()
        assert terminal.state()["play"], "the released agent reads the padded state"
        terminal.wire.set_route(True)
        until_renewed(terminal)
        print("the released agent plays after a rollback")
    cluster.assert_nobody_is_flagged()


def case_no_space_for_two_copies():
    cluster, terminal = Cluster(OPTIONS), on_partition()
    state = f"{terminal.name}/state"
    cluster.set_lease(LEASE)
    terminal.activate()
    terminal.stop()
    # As an older agent leaves it: no reserve, and no space behind the state.
    shell(f"""cp "$(ls -t {state}/state.[ab] | head -n 1)" newest; rm {state}/state.? {state}/reserve
        cp newest {state}/state.a; ! cat /dev/zero >{state}/film""")
    recorder = start("recorder", f"sh -c 'while sleep 0.01; do cat /dev/zero >>{state}/film 2>/dev/null; done'")
    for _ in range(2):
        terminal.start()
        until_renewed(terminal)
        terminal.stop()
        assert Path(state, "state.a").stat().st_size, "the only copy never gives up its space"
    stop(recorder)
    cluster.set_lease(DAY)
    shell(f"rm -f {state}/state.* {state}/reserve; ! cat /dev/zero >>{state}/film")
    terminal.start()
    terminal.until_playing()
    throughout(5, "the state is in memory", lambda: not status(terminal)["state"])
    assert terminal.state()["storage_failed"]
    for is_allowed in [True, False]:
        terminal.stop()
        terminal.start()
        until("the screen knows", lambda it=is_allowed: terminal.state()["why_not"] == (None if it else "STORAGE"))
    muster(f"device rekey {terminal.device} --reason test")
    terminal.until_playing(200)
    os.remove(f"{state}/film")
    until("the state is stored", lambda: status(terminal)["state"] and not terminal.state()["storage_failed"], 100)
    cluster.assert_nobody_is_flagged()


def case_partition_that_was_always_full():
    drill = Drill("operate/new-address.md")
    terminal = drill.terminal()
    state = Path(terminal.name, "state")
    shell(f"mount -t tmpfs -o size=1m,mode=700 data {state}; ! cat /dev/zero >{state}/film")
    terminal.activate()
    shell("muster keys stage --all")
    until("the nodes have the new keys", lambda: shell("muster keys promote --all"))
    shell("""muster keys public --keyring cluster/keyring.json --out new.json
        muster keys bundle sign --key signer/update.key --cluster new.json --no-endpoints --out trust.bundle""")
    until("the bundle is published", lambda: muster("keys bundle publish trust.bundle --reason test"))
    until("it has the new keys", lambda: terminal.state()["key_set"] == 2, 300)
    terminal.stop()
    terminal.start()
    terminal.until_playing()
    throughout(10, "a bundle in memory does not count", lambda: terminal.device in shell("muster keys status --devices"))
    (state / "film").unlink()
    until("the bundle is stored", lambda: status(terminal)["trust"]["bundle_version"] == 1)
    until("the cluster knows that", lambda: muster("keys status --devices") == [], 300)

    # Each reset re-keys under the firmware's keys, and then moves to the bundle's.
    reset = drill.terminal()
    reset.activate()
    for remaining in [2, 1, 0]:
        until("it plays with the new keys", lambda: reset.state()["play"] and reset.state()["key_set"] == 2, 300)
        if remaining:
            reset.reset()

    # An agent that has had space keeps some for its first bundle.
    prepared = drill.terminal()
    shell(f"mount -t tmpfs -o size=1m,mode=700 data {prepared.name}/state")
    prepared.wire.set_route(False)
    prepared.start()
    until("it has reserved the space", Path(prepared.name, "state/trust/state.b").exists)
    prepared.stop()
    shell(f"rm {prepared.name}/state/reserve; ! cat /dev/zero >{prepared.name}/state/film")
    prepared.wire.set_route(True)
    prepared.start()
    until("it has stored the bundle", lambda: status(prepared)["trust"]["bundle_version"] == 1)
    assert muster("flag list --all") == []


def slow_case_frozen_or_missing_partition():
    Cluster(OPTIONS)
    frozen, missing = Terminal(), Terminal()
    shell(f"truncate -s 8M disk; mkfs.ext4 -q disk; mount disk {frozen.name}/state")
    frozen.activate()
    frozen.stop()
    shell(f"fsfreeze --freeze {frozen.name}/state")
    try:
        frozen.start()
        assert frozen.state()["play"]
    finally:
        shell(f"fsfreeze --unfreeze {frozen.name}/state")
    frozen.enter_code()
    shell(f"""mount -t tmpfs -o ro data {missing.name}/state; sed -i 's|"state"|"state/muster"|' {missing.name}/agent.toml""")
    missing.start()
    until("the screen knows", lambda: missing.state()["why_not"] == "STORAGE")
    assert "STATE_READ_ONLY" in missing.doctor()


def case_failed_storage():
    cluster = Cluster(OPTIONS)
    cluster.start_site()
    read_only, worn_out = terminals = [on_partition(), Terminal()]
    read_only.activate()
    read_only.stop()
    shell(f"mount -o remount,ro {read_only.name}/state")
    read_only.start()
    read_only.start_local_proxy()
    status = read_only.run("activate <<<$(tail -n 1 code.csv | cut -d , -f 1) || echo $?")
    assert status == "1\n", "status 6 would blame the running agent"

    cluster.set_lease(LEASE)
    set_fsync(worn_out, 0)
    worn_out.activate()
    set_fsync(worn_out, -1)
    for terminal in terminals:
        until("the screen and support know", lambda it=terminal: it.state()["storage_failed"] and it.explain().get("storage_failed_at"), 300)
    until("the lease has ended", lambda: not worn_out.state()["play"], LEASE + 60)
    assert [worn_out.state()[it] for it in ["why_not", "action", "ask_code"]] == ["STORAGE", "contact_support", False]
    assert read_only.is_served()

    set_fsync(worn_out, 0)
    shell(f"mount -o remount,rw {read_only.name}/state")
    for terminal in terminals:
        until("it has recovered", lambda it=terminal: it.state()["play"] and not it.explain().get("storage_failed_at"), 200)
        assert not terminal.state()["storage_failed"]
    cluster.assert_nobody_is_flagged()

    # Setting the clock back extends no lease.
    worn_out.wire.set_route(False)
    left = worn_out.state()["seconds_left"] or 0
    worn_out.stop()
    worn_out.environment = clock("terminal", -DAY)
    worn_out.start()
    assert (worn_out.state()["seconds_left"] or 0) <= left + 1


def case_slow_fsync():
    cluster, terminal = Cluster(OPTIONS), Terminal()
    terminal.activate()
    terminal.stop()
    epoch = muster(f"device show {terminal.device}")["summary"]["epoch"]

    def has_resumed():
        assert terminal.state()["play"]
        return muster(f"device show {terminal.device}")["summary"]["epoch"] > epoch

    set_fsync(terminal, 17)
    started = time.monotonic()
    terminal.start()
    report_time("the socket's first answer", time.monotonic() - started, 3)
    throughout(20, "it plays, and its messages wait", lambda: not has_resumed())
    set_fsync(terminal, 0 if QUICK else 17)
    until("it has resumed", has_resumed, 400)
    assert "standby" not in Path(f"{terminal.name}.log").read_text()
    cluster.assert_nobody_is_flagged()


def case_factory_resets():
    cluster, terminal = Cluster(OPTIONS), Terminal()
    terminal.activate()
    for _ in range(2):
        assert "rekey_allowed_at" not in terminal.explain()
        terminal.reset()
        report_time("playing after a reset", terminal.until_playing(), 10)
    terminal.reset()
    throughout(3, "a third reset waits", lambda: not terminal.state()["play"])
    assert terminal.explain()["rekey_allowed_at"] > time.time() * 1000
    muster(f"device rekey {terminal.device} --reason test")
    terminal.until_playing()
    cluster.assert_nobody_is_flagged()


def case_run_during_activate():
    Cluster()
    terminal = Terminal()
    code = shell("muster code issue --count 1 --out code.csv >&2; tail -n 1 code.csv").split(",")[0]
    terminal.wire.set_route(False)
    activate = start("activate", f"{terminal.agent} activate <<<{code}", terminal.wire.enter)
    until("it has the lock", Path(terminal.name, "state/state.a").exists)
    run = start("run", f"{terminal.agent} run", terminal.wire.enter)
    throughout(3, "`run` waits", lambda: run.poll() is None)
    terminal.wire.set_route(True)
    assert activate.wait() == 0
    terminal.until_playing()
