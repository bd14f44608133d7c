//! The attacks, with one file per family.

mod codes;
mod copies;
mod floods;
mod hardware;
mod licenses;
mod messages;
mod simulators;
mod terminals;

use super::Attack;
use anyhow::{Result, ensure};
use events::vocabulary::shared::FlagKind;
use ops_demo::attacker::{Connection, ScriptedTerminal, SessionAnswer};
use std::net::{IpAddr, Ipv4Addr};

/// A local address in a separate network, for an attacker at another place.
fn network(number: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(127, 0, number, 1))
}

/// Activates a terminal and boots it again. Returns its copy from before the second boot.
pub(super) async fn boot_twice(
    first: &mut ScriptedTerminal,
    at_home: &Connection,
) -> Result<ScriptedTerminal> {
    first.start(at_home).await?;
    let copy = first.clone();
    ensure!(
        first.resume(at_home).await? == SessionAnswer::Granted,
        "a terminal failed to resume after a reboot"
    );
    first.beat(at_home).await?;
    Ok(copy)
}

pub(super) const ALL: &[Attack] = &[
    Attack {
        name: "copy-at-once",
        does: "a terminal is cloned completely, and both send messages",
        raises: &[FlagKind::Clone],
        size: 1,
        below: &[],
        run: |trial| Box::pin(copies::at_once(trial)),
    },
    Attack {
        name: "copy-after-power-cut",
        does: "a terminal loses power, and its clone connects first",
        raises: &[FlagKind::Clone],
        size: 1,
        below: &[],
        run: |trial| Box::pin(copies::after_power_cut(trial)),
    },
    Attack {
        name: "replay-at-once",
        does: "a legitimate terminal's heartbeats are captured and replayed",
        raises: &[FlagKind::Replay],
        size: 25,
        below: &["replay"],
        run: |trial| Box::pin(messages::replay_at_once(trial)),
    },
    Attack {
        name: "replay-after-rekey",
        does: "captured heartbeats are replayed after their terminal has re-keyed",
        raises: &[FlagKind::Replay, FlagKind::Forgery],
        size: 25,
        below: &["replay"],
        run: |trial| Box::pin(messages::replay_after_rekey(trial)),
    },
    Attack {
        name: "leaked-connections",
        does: "a terminal opens NATS connections and never closes them",
        raises: &[FlagKind::Flood],
        size: 60,
        below: &["connection-leak"],
        run: |trial| Box::pin(floods::leak(trial)),
    },
    Attack {
        name: "forged-tags",
        does: "messages with invalid authentication tags impersonate a legitimate terminal",
        raises: &[FlagKind::Forgery],
        size: 300,
        below: &["forgery"],
        run: |trial| Box::pin(messages::forged_tags(trial)),
    },
    Attack {
        name: "downgrade",
        does: "a terminal repeatedly offers a retired cipher suite",
        raises: &[FlagKind::Downgrade],
        size: 30,
        below: &["downgrade"],
        run: |trial| Box::pin(messages::downgrade(trial)),
    },
    Attack {
        name: "guessed-codes",
        does: "activation codes are guessed through one connection",
        raises: &[FlagKind::CodeBruteforce],
        size: 20,
        below: &["code-guessing-source"],
        run: |trial| Box::pin(codes::guessed(trial)),
    },
    Attack {
        name: "guessed-codes-one-terminal",
        does: "activation codes are guessed on one terminal, through several connections",
        raises: &[FlagKind::CodeBruteforce],
        size: 15,
        below: &["code-guessing-device"],
        run: |trial| Box::pin(codes::guessed_on_one_terminal(trial)),
    },
    Attack {
        name: "guessed-codes-500-sources",
        does: "activation codes are guessed through 500 connections, one guess each",
        raises: &[FlagKind::CodeBruteforce],
        size: 500,
        below: &["code-guessing-spread"],
        run: |trial| Box::pin(codes::guessed_from_everywhere(trial)),
    },
    Attack {
        name: "reused-code",
        does: "a redeemed code is entered on other terminals",
        raises: &[FlagKind::CodeReuse],
        size: 3,
        below: &["code-passed-around"],
        run: |trial| Box::pin(codes::reused(trial)),
    },
    Attack {
        name: "reused-code-one-place",
        does: "a redeemed code is entered on many terminals that share the owner's connection",
        raises: &[FlagKind::CodeReuse],
        size: 8,
        below: &["code-used-again"],
        run: |trial| Box::pin(codes::reused_in_one_place(trial)),
    },
    Attack {
        name: "codes-sold-twice",
        does: "a reseller sells many codes a second time, each to one other customer",
        raises: &[FlagKind::CodeReuse],
        size: 15,
        below: &["reseller-sells-twice"],
        run: |trial| Box::pin(codes::sold_twice(trial)),
    },
    Attack {
        name: "licenses-moved",
        does: "an attacker has other customers' licenses transferred to their own terminals, one by one",
        raises: &[FlagKind::CodeReuse],
        size: 8,
        below: &["licenses-moved-to-one-address"],
        run: |trial| Box::pin(licenses::moved_to_one_address(trial)),
    },
    Attack {
        name: "flood-one",
        does: "one terminal sends far more messages than its rate limit allows",
        raises: &[FlagKind::Flood],
        size: 1_200,
        below: &["flood-device"],
        run: |trial| Box::pin(floods::from_one(trial)),
    },
    Attack {
        name: "flood-many",
        does: "many terminals on one connection each slightly exceed their rate limit",
        raises: &[FlagKind::Flood],
        size: 30_000,
        below: &["flood-source"],
        run: |trial| Box::pin(floods::from_many(trial)),
    },
    Attack {
        name: "garbage",
        does: "a connection sends malformed messages",
        raises: &[FlagKind::Flood],
        size: 500,
        below: &["flood-garbage"],
        run: |trial| Box::pin(floods::garbage(trial)),
    },
    Attack {
        name: "zombie",
        does: "a restricted terminal receives the command and ignores it",
        raises: &[FlagKind::Zombie],
        size: 1,
        below: &[],
        run: |trial| Box::pin(terminals::zombie(trial)),
    },
    Attack {
        name: "region-teleport",
        does: "a terminal alternates between two regions",
        raises: &[FlagKind::ImpossibleTravel],
        size: 12,
        below: &["impossible-travel"],
        run: |trial| Box::pin(terminals::region_teleport(trial)),
    },
    Attack {
        name: "firmware-rollback",
        does: "a terminal is repeatedly rolled back to older firmware",
        raises: &[FlagKind::Rollback],
        size: 8,
        below: &["firmware-lowered-again"],
        run: |trial| Box::pin(terminals::firmware_rollback(trial)),
    },
    Attack {
        name: "simulators-one-address",
        does: "one machine simulates many copied terminals",
        raises: &[FlagKind::Simulator],
        size: 5,
        below: &["simulator-forks"],
        run: |trial| Box::pin(simulators::one_address(trial)),
    },
    Attack {
        name: "simulators-one-source",
        does: "one machine simulates many copied terminals, using a shop's NATS password",
        raises: &[FlagKind::Simulator],
        size: 25,
        below: &["simulator-source"],
        run: |trial| Box::pin(simulators::one_source(trial)),
    },
    Attack {
        name: "simulators-other-hardware",
        does: "one machine simulates many terminals, with hardware that differs from what was provisioned",
        raises: &[FlagKind::Simulator],
        size: 35,
        below: &["simulator-new-boards", "simulator-hardware"],
        run: |trial| Box::pin(simulators::other_hardware(trial)),
    },
    Attack {
        name: "simulators-beside-originals",
        does: "one machine simulates a few copied terminals, while the originals stay in use",
        raises: &[FlagKind::Simulator],
        size: 4,
        below: &["simulator-clones"],
        run: |trial| Box::pin(simulators::beside_originals(trial)),
    },
    Attack {
        name: "simulators-spread",
        does: "copied terminals are simulated, each from its own address",
        raises: &[FlagKind::LotLeak, FlagKind::Simulator],
        size: 5,
        below: &["lot-leaks"],
        run: |trial| Box::pin(simulators::spread(trial)),
    },
    Attack {
        name: "altered-record",
        does: "an OTP record is copied to another board, and another record is altered",
        raises: &[FlagKind::Tamper],
        size: 2,
        below: &[],
        run: |trial| Box::pin(hardware::altered_record(trial)),
    },
    Attack {
        name: "leaked-lot-secret",
        does: "an attacker with the lot's secret sends tamper reports about legitimate terminals",
        raises: &[FlagKind::LotLeak],
        size: 10,
        below: &["lot-records-altered"],
        run: |trial| Box::pin(hardware::leaked_lot_secret(trial)),
    },
    // These attacks advance the clock, after which no new connection can log in. The first opens its connections
    // beforehand.
    Attack {
        name: "region-teleport-slowly",
        does: "a terminal changes its region every eleven minutes, for more than a day",
        raises: &[FlagKind::ImpossibleTravel],
        size: 160,
        below: &["impossible-travel-sustained"],
        run: |trial| Box::pin(terminals::region_teleport_slowly(trial)),
    },
    Attack {
        name: "simulators-among-others",
        does: "one machine simulates copies of forty terminals, behind an address that 61 others use",
        raises: &[FlagKind::Simulator],
        size: 40,
        below: &["simulator-among-others"],
        run: |trial| Box::pin(simulators::among_others(trial)),
    },
    Attack {
        name: "simulators-without-proof",
        does: "one machine simulates terminals that cannot answer a challenge",
        raises: &[FlagKind::Simulator],
        size: 6,
        below: &["simulator-unproven"],
        run: |trial| Box::pin(simulators::without_proof(trial)),
    },
    Attack {
        name: "simulators-few",
        does: "one machine simulates copies of two terminals that are switched off",
        raises: &[FlagKind::Simulator],
        size: 2,
        below: &["simulator-old-copies"],
        run: |trial| Box::pin(simulators::old_copies(trial)),
    },
    Attack {
        name: "copy-later",
        does: "a copy of a terminal waits for hours, while the original reboots repeatedly",
        raises: &[FlagKind::Clone],
        size: 1,
        below: &[],
        run: |trial| Box::pin(copies::later(trial)),
    },
    Attack {
        name: "copy-boots-together",
        does: "a terminal and its copy boot at the same time, before either sends a heartbeat",
        raises: &[FlagKind::Clone],
        size: 1,
        below: &[],
        run: |trial| Box::pin(copies::booted_together(trial)),
    },
    Attack {
        name: "copy-of-flash",
        does: "only the flash of a terminal is copied, without the keys of its OTP memory",
        raises: &[FlagKind::Clone],
        size: 1,
        below: &[],
        run: |trial| Box::pin(copies::of_flash(trial)),
    },
    Attack {
        name: "copy-of-flash-mute",
        does: "a flash-only copy claims that its software does not support challenges",
        raises: &[FlagKind::Clone],
        size: 1,
        below: &[],
        run: |trial| Box::pin(copies::of_flash_mute(trial)),
    },
    Attack {
        name: "guessed-codes-slowly",
        does: "activation codes are guessed for hours, a few at a time",
        raises: &[FlagKind::CodeBruteforce],
        size: 150,
        below: &["code-guessing-slow", "code-guessing-patient"],
        run: |trial| Box::pin(codes::guessed_slowly(trial)),
    },
    Attack {
        name: "silence",
        does: "a terminal is kept silent, so that it does not receive its command",
        raises: &[FlagKind::Silence],
        size: 1,
        below: &[],
        run: |trial| Box::pin(terminals::silence(trial)),
    },
    Attack {
        name: "silence-of-many",
        does: "all terminals of one connection are kept silent",
        raises: &[FlagKind::Silence],
        size: 150,
        below: &["silence-of-source"],
        run: |trial| Box::pin(terminals::silence_of_many(trial)),
    },
];
