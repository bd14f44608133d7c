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
use crate::attacker::{Connection, ScriptedTerminal, SessionAnswer};
use anyhow::{Result, ensure};
use events::vocabulary::shared::FlagKind;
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
    ensure!(first.resume(at_home).await? == SessionAnswer::Granted, "a terminal does not boot again");
    first.beat(at_home).await?;
    Ok(copy)
}

pub(super) const ALL: &[Attack] = &[
    Attack {
        name: "copy-at-once",
        does: "a terminal is copied with everything in it, and both speak",
        raises: &[FlagKind::Clone],
        size: 1,
        below: &[],
        run: |trial| Box::pin(copies::at_once(trial)),
    },
    Attack {
        name: "copy-after-power-cut",
        does: "a terminal loses power, and its copy speaks first",
        raises: &[FlagKind::Clone],
        size: 1,
        below: &[],
        run: |trial| Box::pin(copies::after_power_cut(trial)),
    },
    Attack {
        name: "replay-at-once",
        does: "heartbeats of an honest terminal are captured, and sent again",
        raises: &[FlagKind::Replay],
        size: 25,
        below: &["replay"],
        run: |trial| Box::pin(messages::replay_at_once(trial)),
    },
    Attack {
        name: "replay-after-rekey",
        does: "captured heartbeats are sent again after their terminal took new keys",
        raises: &[FlagKind::Replay, FlagKind::Forgery],
        size: 25,
        below: &["replay"],
        run: |trial| Box::pin(messages::replay_after_rekey(trial)),
    },
    Attack {
        name: "forged-tags",
        does: "messages in the name of an honest terminal, whose tags do not hold",
        raises: &[FlagKind::Forgery],
        size: 300,
        below: &["forgery"],
        run: |trial| Box::pin(messages::forged_tags(trial)),
    },
    Attack {
        name: "downgrade",
        does: "a terminal offers a cipher suite that was retired, again and again",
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
        does: "a code that opened a license is typed into other terminals",
        raises: &[FlagKind::CodeReuse],
        size: 3,
        below: &["code-passed-around"],
        run: |trial| Box::pin(codes::reused(trial)),
    },
    Attack {
        name: "reused-code-one-place",
        does: "such a code is typed into many terminals beside the one that owns it",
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
        does: "somebody has the licenses of others moved to his own terminals, one after the other",
        raises: &[FlagKind::CodeReuse],
        size: 8,
        below: &["licenses-moved-to-one-address"],
        run: |trial| Box::pin(licenses::moved_to_one_address(trial)),
    },
    Attack {
        name: "flood-one",
        does: "one terminal speaks far more often than it may",
        raises: &[FlagKind::Flood],
        size: 1_200,
        below: &["flood-device"],
        run: |trial| Box::pin(floods::from_one(trial)),
    },
    Attack {
        name: "flood-many",
        does: "many terminals of one connection speak too often, each a little",
        raises: &[FlagKind::Flood],
        size: 30_000,
        below: &["flood-source"],
        run: |trial| Box::pin(floods::from_many(trial)),
    },
    Attack {
        name: "garbage",
        does: "a connection sends bytes that are no message",
        raises: &[FlagKind::Flood],
        size: 500,
        below: &["flood-garbage"],
        run: |trial| Box::pin(floods::garbage(trial)),
    },
    Attack {
        name: "zombie",
        does: "a restricted terminal reads its order, and goes on",
        raises: &[FlagKind::Zombie],
        size: 1,
        below: &[],
        run: |trial| Box::pin(terminals::zombie(trial)),
    },
    Attack {
        name: "region-teleport",
        does: "a terminal speaks from two regions in turn",
        raises: &[FlagKind::ImpossibleTravel],
        size: 12,
        below: &["impossible-travel"],
        run: |trial| Box::pin(terminals::region_teleport(trial)),
    },
    Attack {
        name: "firmware-rollback",
        does: "a terminal is set back to older firmware again and again",
        raises: &[FlagKind::Rollback],
        size: 8,
        below: &["firmware-lowered-again"],
        run: |trial| Box::pin(terminals::firmware_rollback(trial)),
    },
    Attack {
        name: "simulators-one-address",
        does: "one machine plays many copied terminals",
        raises: &[FlagKind::Simulator],
        size: 5,
        below: &["simulator-forks"],
        run: |trial| Box::pin(simulators::one_address(trial)),
    },
    Attack {
        name: "simulators-one-source",
        does: "one machine plays many copied terminals, through the password of a shop",
        raises: &[FlagKind::Simulator],
        size: 25,
        below: &["simulator-source"],
        run: |trial| Box::pin(simulators::one_source(trial)),
    },
    Attack {
        name: "simulators-other-hardware",
        does: "one machine plays many terminals, with hardware that differs from what was burned",
        raises: &[FlagKind::Simulator],
        size: 35,
        below: &["simulator-new-boards", "simulator-hardware"],
        run: |trial| Box::pin(simulators::other_hardware(trial)),
    },
    Attack {
        name: "simulators-beside-originals",
        does: "one machine plays a few copied terminals, and the first ones go on",
        raises: &[FlagKind::Simulator],
        size: 4,
        below: &["simulator-clones"],
        run: |trial| Box::pin(simulators::beside_originals(trial)),
    },
    Attack {
        name: "simulators-spread",
        does: "copied terminals are played behind an address each",
        raises: &[FlagKind::LotLeak, FlagKind::Simulator],
        size: 5,
        below: &["lot-leaks"],
        run: |trial| Box::pin(simulators::spread(trial)),
    },
    Attack {
        name: "altered-record",
        does: "an OTP record is burned onto another board, and one is altered",
        raises: &[FlagKind::Tamper],
        size: 2,
        below: &[],
        run: |trial| Box::pin(hardware::altered_record(trial)),
    },
    Attack {
        name: "leaked-lot-secret",
        does: "somebody with the lot's secret reports honest terminals as altered",
        raises: &[FlagKind::LotLeak],
        size: 10,
        below: &["lot-records-altered"],
        run: |trial| Box::pin(hardware::leaked_lot_secret(trial)),
    },
    // These move the clock, after which no new connection can log in. The first one opens its connections before that.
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
        does: "one machine plays copies of forty terminals, behind an address that 61 others use",
        raises: &[FlagKind::Simulator],
        size: 40,
        below: &["simulator-among-others"],
        run: |trial| Box::pin(simulators::among_others(trial)),
    },
    Attack {
        name: "simulators-without-proof",
        does: "one machine plays terminals that cannot prove anything when they are asked",
        raises: &[FlagKind::Simulator],
        size: 6,
        below: &["simulator-unproven"],
        run: |trial| Box::pin(simulators::without_proof(trial)),
    },
    Attack {
        name: "simulators-few",
        does: "one machine plays copies of two terminals that are switched off",
        raises: &[FlagKind::Simulator],
        size: 2,
        below: &["simulator-old-copies"],
        run: |trial| Box::pin(simulators::old_copies(trial)),
    },
    Attack {
        name: "copy-later",
        does: "a copy of a terminal waits for hours, while the first one boots again and again",
        raises: &[FlagKind::Clone],
        size: 1,
        below: &[],
        run: |trial| Box::pin(copies::later(trial)),
    },
    Attack {
        name: "copy-boots-together",
        does: "a terminal and its copy boot at the same time, before either is heard",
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
        does: "such a copy says that its software answers no challenges",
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
        does: "a terminal is kept silent, so that its order does not reach it",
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
