//! Tests the state file on a flash that loses power, truncates writes that were not durable, or returns errors.

use super::*;
use crate::platform::memory_flash::{MemoryFlash, PowerCut};
use proptest::prelude::*;

/// Whether a rename survives, and how many bytes of a file that was not synced.
struct Survives(bool, usize);

impl PowerCut for Survives {
    fn undoes_rename(&mut self) -> bool {
        !self.0
    }

    fn kept_bytes(&mut self, _: usize) -> usize {
        self.1
    }
}

fn after_power_cut(flash: &MemoryFlash, kept: bool, torn: usize) -> MemoryFlash {
    flash.lose_power(&mut Survives(kept, torn));
    MemoryFlash::holding(&flash.image())
}

fn opened(flash: MemoryFlash) -> (StateFile<MemoryFlash>, Option<Vec<u8>>) {
    let (file, found) = StateFile::open(flash).unwrap();
    (file, found.payload.map(|payload| payload.to_vec()))
}

#[test]
fn saved_state_is_loaded_and_the_newest_copy_wins() {
    let (mut file, none) = opened(MemoryFlash::default());
    assert_eq!(none, None);
    for payload in [b"one".as_slice(), b"two", b"three"] {
        file.save(payload).unwrap();
        let (_, found) = opened(after_power_cut(&file.flash, false, 0));
        assert_eq!(found.as_deref(), Some(payload));
    }
}

#[test]
fn a_power_cut_at_any_operation_leaves_the_last_durable_state_or_the_new_one() {
    for saved_before in 0..3_u8 {
        for cut_at in 0..4 {
            for (kept, torn) in [(false, 0), (true, 0), (true, 7), (true, 23), (true, 4096)] {
                let (mut file, _) = opened(MemoryFlash::default());
                for number in 0..saved_before {
                    file.save(&[number; 40]).unwrap();
                }
                file.flash.fail_in(cut_at);
                assert!(file.save(&[99; 40]).is_err());
                let (mut next, found) = opened(after_power_cut(&file.flash, kept, torn));
                let before = saved_before.checked_sub(1).map(|number| vec![number; 40]);
                assert!(
                    found == before || found == Some(vec![99; 40]),
                    "after {saved_before} saves, cut at {cut_at}, kept {kept}, torn {torn}: {found:?}"
                );
                next.save(b"goes on").unwrap();
                assert_eq!(
                    opened(after_power_cut(&next.flash, false, 0)).1.as_deref(),
                    Some(b"goes on".as_slice())
                );
            }
        }
    }
}

#[test]
fn a_failed_save_can_be_repeated_unless_the_state_was_replaced() {
    let (mut file, _) = opened(MemoryFlash::default());
    file.flash.fail_in(1);
    std::assert_matches!(file.save(b"lost"), Err(StateFileError::Io { verb: "fsync", .. }));
    file.flash = after_power_cut(&file.flash, true, 0);
    file.save(b"again").unwrap();
    assert_eq!(opened(after_power_cut(&file.flash, false, 0)).1.as_deref(), Some(b"again".as_slice()));

    file.save(b"newer").unwrap();
    let (mut blank, _) = StateFile::read(MemoryFlash::default()).unwrap();
    blank.flash = file.flash;
    std::assert_matches!(blank.save(b"blank"), Err(StateFileError::Replaced));
}

#[test]
fn a_power_cut_while_overwriting_in_place_leaves_the_last_state_or_the_next() {
    for (step, keeps_names) in (0..4).flat_map(|step| [(step, false), (step, true)]) {
        let (mut file, _) = opened(MemoryFlash::default());
        file.save(b"oldest").unwrap();
        file.save(b"last").unwrap();
        file.flash.fail_in(step);
        let is_saved = file.overwrite(NAMES[file.older], b"next").is_ok();
        let found = opened(after_power_cut(&file.flash, keeps_names, 23)).1.unwrap();
        assert!(found == b"next\0\0" || !is_saved && found == b"last", "step {step}: {found:?}");
    }
}

#[test]
fn a_damaged_copy_is_reported_and_the_other_is_used() {
    let (mut file, _) = opened(MemoryFlash::default());
    file.save(b"older").unwrap();
    file.save(b"newer").unwrap();
    let mut flash = file.flash.clone();
    let mut bytes = flash.read("state.b").unwrap().unwrap();
    bytes[25] ^= 1;
    flash.write("state.b", &bytes).unwrap();
    let (_, found) = StateFile::open(flash).unwrap();
    assert_eq!(found.payload.unwrap().as_slice(), b"older");
    assert_eq!(found.damaged, ["state.b"]);
}

#[test]
fn a_copy_in_an_unreadable_sector_counts_as_damaged_and_the_next_save_replaces_it() {
    for errno in [Errno::IO, Errno::UCLEAN, Errno::BADMSG] {
        for (broken, found_then) in [("state.a", "newer"), ("state.b", "older")] {
            let (mut file, _) = opened(MemoryFlash::default());
            file.save(b"older").unwrap();
            file.save(b"newer").unwrap();
            let flash = file.flash.clone();
            flash.damage(broken, errno.raw_os_error());
            assert_eq!(read_only(&flash).unwrap().damaged, [broken]);
            let (mut file, found) = StateFile::open(flash).unwrap();
            assert_eq!(found.payload.unwrap().as_slice(), found_then.as_bytes(), "{broken}, {errno}");
            assert_eq!(found.damaged, [broken]);
            file.save(b"newest").unwrap();
            let (_, found) = StateFile::open(after_power_cut(&file.flash, false, 0)).unwrap();
            assert_eq!(found.payload.unwrap().as_slice(), b"newest");
            assert!(found.damaged.is_empty(), "{broken}, {errno}: {:?}", found.damaged);
        }
    }
}

#[test]
fn a_copy_owned_by_another_user_does_not_count_as_damaged_and_is_not_replaced() {
    let (mut file, _) = opened(MemoryFlash::default());
    file.save(b"older").unwrap();
    let flash = file.flash.clone();
    flash.damage("state.a", Errno::ACCESS.raw_os_error());
    assert!(matches!(StateFile::open(flash), Err(StateFileError::Io { verb: "read", file: "state.a", .. })));
}

proptest! {
    #[test]
    fn a_flipped_bit_anywhere_is_noticed(payload: Vec<u8>, at: prop::sample::Index, bit in 0..8_u8) {
        let mut bytes = encode(7, &payload).to_vec();
        prop_assert_eq!(decode(&bytes), Some((7, payload.as_slice())));
        let at = at.index(bytes.len());
        bytes[at] ^= 1 << bit;
        prop_assert_eq!(decode(&bytes), None);
    }

    #[test]
    fn no_bytes_panic_the_decoder(bytes: Vec<u8>) {
        let _ = decode(&bytes);
    }
}
