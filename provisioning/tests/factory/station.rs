//! Tests a station on real files, from setup to a provisioned terminal, including the cases that it rejects.

use crate::bench::floor::{Floor, burn};
use crate::bench::{Bench, Fuses, NOW, Power, UNTIL, fingerprint, rng};
use events::identity::fingerprint::{Component, Fingerprint};
use events::identity::otp::{OtpError, SLOT_BYTES, SealError};
use events::keyring::rotation::KeyList;
use events::vocabulary::shared::ComponentKind;
use provisioning::files::FileError;
use provisioning::otp::{FileOtp, NvmemOtp, OtpMemory, OtpMemoryError};
use provisioning::station::{
    BurnConsent, BurnError, Memory, OpenError, Station, Terminal, TerminalError, UnitState, VerifyError,
    VoidReason, setup,
};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const DEVELOPMENT: BurnConsent = BurnConsent::DevelopmentOnly;

#[test]
fn provisioning_a_terminal_twice_is_rejected_and_names_its_unit() {
    let floor = Floor::new(10);
    let mut station = floor.open().unwrap();
    floor.burn(&mut station, 0).unwrap();
    let slot = floor.otp(0).read().unwrap();
    let again = floor.burn(&mut station, 0).unwrap_err();
    std::assert_matches!(again, BurnError::AlreadyUnit { unit: 1, state: UnitState::Burned }, "{again}");
    assert_eq!(floor.otp(0).read().unwrap(), slot);
    assert_eq!(station.ledger().next_unit(), 2);
}

#[test]
fn memory_with_other_content_is_rejected_before_a_unit_is_planned() {
    let floor = Floor::new(10);
    let mut station = floor.open().unwrap();
    let mut otp = floor.otp(0);
    otp.burn(b"something else").unwrap();
    let refused = floor.burn(&mut station, 0).unwrap_err();
    let TerminalError::Memory(OtpMemoryError::NotBlank { .. }) = terminal_error(refused) else {
        panic!("expected a slot that is not blank")
    };
    assert!(station.ledger().units().is_empty());
}

#[test]
fn data_after_the_record_is_detected_before_provisioning_and_by_verification() {
    let (bench, power) = (Bench::new(10), Power::default());
    let mut station = bench.station(&power).unwrap();
    let mut fuses = Fuses::new(&power, SLOT_BYTES);
    fuses.slot[250] = 7;
    let refused = terminal_error(burn(&mut station, 0, &mut fuses, NOW).unwrap_err());
    let behind = matches!(refused, TerminalError::Memory(OtpMemoryError::RestNotBlank { used: 240, .. }));
    assert!(behind, "{refused}");
    assert!(station.ledger().units().is_empty() && fuses.burns == 0);
    // Something else writes to the slot after provisioning, so the boot check will reject the record.
    fuses.slot[250] = 0;
    burn(&mut station, 0, &mut fuses, NOW).unwrap();
    fuses.slot[250] = 7;
    let hardware = fingerprint(0);
    let mut terminal = Terminal { fingerprint: &hardware, memory: Memory::Full(&mut fuses) };
    let refused = station.verify_unit(&mut terminal).unwrap_err();
    std::assert_matches!(&refused, VerifyError::Record { why: OtpError::Padding, .. }, "{refused}");
}

fn terminal_error(refused: BurnError) -> TerminalError {
    match refused {
        BurnError::Terminal(why) => why,
        other => panic!("{other}"),
    }
}

#[test]
fn two_terminals_with_identical_components_are_not_both_provisioned() {
    let floor = Floor::new(10);
    let mut station = floor.open().unwrap();
    floor.burn(&mut station, 0).unwrap();
    let mut other_memory = floor.otp(1);
    let refused = burn(&mut station, 0, &mut other_memory, NOW).unwrap_err();
    std::assert_matches!(refused, BurnError::SameHardware { unit: 1 }, "{refused}");
    assert_eq!(other_memory.read().unwrap(), vec![0; SLOT_BYTES]);
}

#[test]
fn rule_21_a_station_provisions_no_more_than_its_quota() {
    let floor = Floor::new(2);
    let mut station = floor.open().unwrap();
    for terminal in 0..2 {
        floor.burn(&mut station, terminal).unwrap();
    }
    let refused = floor.burn(&mut station, 2).unwrap_err();
    std::assert_matches!(refused, BurnError::QuotaUsed { quota: 2 }, "{refused}");
    drop(station);
    std::assert_matches!(floor.burn(&mut floor.open().unwrap(), 2), Err(BurnError::QuotaUsed { .. }));
    assert_eq!(floor.otp(2).read().unwrap(), vec![0; SLOT_BYTES]);
}

#[test]
fn a_renewed_certificate_raises_the_quota_of_the_same_station() {
    let mut floor = Floor::new(1);
    floor.burn(&mut floor.open().unwrap(), 0).unwrap();
    let public = setup::load_public(&floor.folder().join(setup::PUBLIC_FILE)).unwrap();
    let renewed = floor.lot.certify(&floor.factory, public, 2, UNTIL, NOW).unwrap();
    setup::renew(&floor.folder(), renewed.certificate().clone()).unwrap();
    let mut station = floor.open().unwrap();
    assert_eq!(floor.burn(&mut station, 1).unwrap().unit, 2);
    std::assert_matches!(floor.burn(&mut station, 2), Err(BurnError::QuotaUsed { quota: 2 }));
}

#[test]
fn rule_21_a_station_provisions_nothing_after_its_end_date() {
    let floor = Floor::new(10);
    let mut station = floor.open().unwrap();
    burn(&mut station, 0, &mut floor.otp(0), UNTIL).unwrap();
    let late = burn(&mut station, 1, &mut floor.otp(1), UNTIL.plus_millis(1)).unwrap_err();
    std::assert_matches!(late, BurnError::TermOver { .. }, "{late}");
    assert_eq!(floor.otp(1).read().unwrap(), vec![0; SLOT_BYTES]);
}

#[test]
fn a_clock_that_was_set_back_does_not_date_a_unit_before_an_older_one() {
    let floor = Floor::new(10);
    let mut station = floor.open().unwrap();
    let first = burn(&mut station, 0, &mut floor.otp(0), NOW.plus_millis(5000)).unwrap();
    drop(station);
    let second = burn(&mut floor.open().unwrap(), 1, &mut floor.otp(1), NOW).unwrap();
    assert_eq!((first.at, second.at), (NOW.plus_millis(5000), NOW.plus_millis(5000)));
}

#[test]
fn units_are_dated_by_a_corrected_clock_but_not_by_one_that_is_not_set() {
    let floor = Floor::new(10);
    let mut station = floor.open().unwrap();
    let clocks = [UNTIL, UNTIL, NOW, events::time::Timestamp::from_millis(9_000)];
    let dates = (0..).zip(clocks).map(|(n, now)| burn(&mut station, n, &mut floor.otp(n), now).unwrap().at);
    assert_eq!(Vec::from_iter(dates), [UNTIL, UNTIL, NOW, NOW]);
    let manifest = station.export(&mut rng(), NOW).unwrap().manifest;
    assert_eq!(floor.open_manifest(&manifest).entries[2].burned_at, NOW);
}

#[test]
fn an_export_with_a_wrong_clock_changes_neither_the_term_nor_the_dates_of_later_units() {
    for wrong in [UNTIL, UNTIL.plus_millis(1)] {
        let floor = Floor::new(10);
        let mut station = floor.open().unwrap();
        floor.burn(&mut station, 0).unwrap();
        station.export(&mut rng(), wrong).unwrap();
        assert_eq!(floor.burn(&mut station, 1).unwrap().at, NOW);
        let manifest = station.export(&mut rng(), NOW).unwrap().manifest;
        assert_eq!(floor.open_manifest(&manifest).entries[0].burned_at, NOW);
    }
}

#[test]
fn a_unit_of_the_seed_profile_is_recovered_with_the_same_identity_but_not_by_another_station() {
    let mut floor = Floor::new(10);
    let record = floor.dir.path().join("record");
    let mut fuses = FileOtp::new(floor.dir.path().join("fuses"), 32);
    let fingerprint = fingerprint(0);
    let mut terminal =
        Terminal { fingerprint: &fingerprint, memory: Memory::Seed { fuses: &mut fuses, record: &record } };
    let mut provision = |mut station: Station| {
        station.burn_unit(&mut terminal, DEVELOPMENT, &mut rng(), NOW)?;
        Ok::<_, BurnError>(station.export(&mut rng(), NOW).unwrap().manifest)
    };
    let original = provision(floor.open().unwrap()).unwrap();
    fs::remove_file(floor.folder().join(setup::JOURNAL_FILE)).unwrap();
    let recovered = provision(floor.open().unwrap()).unwrap();
    assert_eq!(floor.open_manifest(&recovered).entries, floor.open_manifest(&original).entries);

    let other = floor.dir.path().join("other");
    let public = setup::create(&other, &mut rng()).unwrap();
    floor.lot.certify(&floor.factory, public, 10, UNTIL, NOW).unwrap();
    setup::equip(&other, floor.lot.firmware(), &floor.keyring.public()).unwrap();
    let refused = terminal_error(provision(Station::open(&other, NOW).unwrap()).unwrap_err());
    std::assert_matches!(refused, TerminalError::Memory(OtpMemoryError::NotBlank { .. }), "{refused}");
}

#[test]
fn a_station_with_another_key_does_not_open() {
    let floor = Floor::new(10);
    floor.open().unwrap();
    let other = floor.dir.path().join("other");
    setup::create(&other, &mut rng()).unwrap();
    fs::copy(other.join(setup::KEY_FILE), floor.folder().join(setup::KEY_FILE)).unwrap();
    std::assert_matches!(floor.open(), Err(OpenError::NotCertified { .. }));
}

#[test]
fn a_certified_station_rejects_the_journal_of_another_station() {
    let mut floor = Floor::new(10);
    drop(floor.open().unwrap());
    let other = floor.dir.path().join("other");
    let public = setup::create(&other, &mut rng()).unwrap();
    floor.lot.certify(&floor.factory, public, 10, UNTIL, NOW).unwrap();
    setup::equip(&other, floor.lot.firmware(), &floor.keyring.public()).unwrap();
    fs::copy(floor.folder().join(setup::JOURNAL_FILE), other.join(setup::JOURNAL_FILE)).unwrap();
    std::assert_matches!(Station::open(&other, NOW), Err(OpenError::OtherJournal { .. }));
}

#[test]
fn a_station_is_opened_by_one_process_at_a_time() {
    let floor = Floor::new(10);
    let _first = floor.open().unwrap();
    std::assert_matches!(floor.open(), Err(OpenError::Busy { .. }));
}

#[test]
fn a_station_whose_files_others_can_read_does_not_open() {
    let floor = Floor::new(10);
    let folder = floor.folder();
    let chmod = |path: &Path, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    for name in [setup::KEY_FILE, provisioning::lot::FIRMWARE_FILE] {
        let path = folder.join(name);
        chmod(&path, 0o644);
        let refused = floor.open().unwrap_err().to_string();
        assert!(refused.contains("chmod 600") && refused.contains(name), "{refused}");
        chmod(&path, 0o600);
    }
    chmod(&folder, 0o755);
    std::assert_matches!(floor.open(), Err(OpenError::File(FileError::FolderOpenToOthers { .. })));
    chmod(&folder, 0o700);
    assert!(floor.open().is_ok());
}

#[test]
fn verification_identifies_the_terminal_and_predicts_its_boot_check_result() {
    let floor = Floor::new(10);
    let mut station = floor.open().unwrap();
    let burned = floor.burn(&mut station, 0).unwrap();
    let mut otp = floor.otp(0);
    let fingerprint = fingerprint(0);
    let found = station
        .verify_unit(&mut Terminal { fingerprint: &fingerprint, memory: Memory::Full(&mut otp) })
        .unwrap();
    assert_eq!((found.unit, found.device, found.record), (burned.unit, burned.device, burned.record));
    assert_eq!((found.journal, found.passes), (Some(UnitState::Burned), true));
}

#[test]
fn a_record_on_other_hardware_does_not_verify() {
    let floor = Floor::new(10);
    let mut station = floor.open().unwrap();
    floor.burn(&mut station, 0).unwrap();
    let (mut otp, other) = (floor.otp(0), fingerprint(1));
    let refused = station
        .verify_unit(&mut Terminal { fingerprint: &other, memory: Memory::Full(&mut otp) })
        .unwrap_err();
    std::assert_matches!(refused, VerifyError::Record { why: OtpError::RequiredHardware, .. }, "{refused}");
}

#[test]
fn verification_distinguishes_a_missing_file_a_directory_an_unreadable_file_and_blank_memory() {
    let floor = Floor::new(10);
    let station = floor.open().unwrap();
    let at = |name: &str| floor.dir.path().join(name);
    fs::create_dir(at("folder")).unwrap();
    // Even root cannot open a symlink to itself.
    std::os::unix::fs::symlink(at("loop"), at("loop")).unwrap();
    fs::write(at("blank"), [0; SLOT_BYTES]).unwrap();
    for (name, cause) in [
        ("missing", "does not exist"),
        ("folder", "could not read"),
        ("loop", "could not open"),
        ("blank", "is blank"),
    ] {
        let mut otp = FileOtp::new(at(name), SLOT_BYTES);
        let hardware = fingerprint(0);
        let mut terminal = Terminal { fingerprint: &hardware, memory: Memory::Full(&mut otp) };
        let refused = station.verify_unit(&mut terminal).unwrap_err().to_string();
        assert!(refused.contains(cause) && refused.contains(name), "{refused}");
    }
}

#[test]
fn a_terminal_missing_a_component_of_the_lot_is_rejected_with_its_name_and_stays_blank() {
    let floor = Floor::new(10);
    let mut station = floor.open().unwrap();
    let soc = Component::new(ComponentKind::SocSerial, b"soc").unwrap();
    let poor = Fingerprint::new(vec![soc]).unwrap();
    let mut otp = floor.otp(0);
    let mut terminal = Terminal { fingerprint: &poor, memory: Memory::Full(&mut otp) };
    let refused = station.burn_unit(&mut terminal, DEVELOPMENT, &mut rng(), NOW).unwrap_err();
    let missing = SealError::ComponentMissing(ComponentKind::EmmcCid);
    std::assert_matches!(refused, BurnError::Seal(why) if why == missing);
    assert_eq!(otp.read().unwrap(), vec![0; SLOT_BYTES]);
    assert!(station.ledger().units().is_empty());
}

#[test]
fn permanent_memory_is_written_only_after_a_confirmation() {
    let floor = Floor::new(10);
    let mut station = floor.open().unwrap();
    let sysfs = floor.dir.path().join("fuses0");
    fs::create_dir(&sysfs).unwrap();
    fs::write(sysfs.join("nvmem"), vec![0; 512]).unwrap();
    fs::write(sysfs.join("type"), "OTP\n").unwrap();
    let mut otp = NvmemOtp::open(&sysfs, 256, SLOT_BYTES, 0).unwrap();
    let fingerprint = fingerprint(0);
    let mut terminal = Terminal { fingerprint: &fingerprint, memory: Memory::Full(&mut otp) };
    let refused = station.burn_unit(&mut terminal, DEVELOPMENT, &mut rng(), NOW).unwrap_err();
    assert!(refused.to_string().contains("--burn-permanently"), "{refused}");
    assert_eq!(fs::read(sysfs.join("nvmem")).unwrap(), vec![0; 512]);
    station.burn_unit(&mut terminal, BurnConsent::Permanently, &mut rng(), NOW).unwrap();
    assert!(station.verify_unit(&mut terminal).unwrap().passes);
}

#[test]
fn in_the_seed_profile_fuses_and_stored_record_open_only_together() {
    let floor = Floor::new(10);
    let mut station = floor.open().unwrap();
    let record = floor.dir.path().join("record");
    let mut fuses = FileOtp::new(floor.dir.path().join("fuses"), 32);
    let fingerprint = fingerprint(0);
    let mut terminal =
        Terminal { fingerprint: &fingerprint, memory: Memory::Seed { fuses: &mut fuses, record: &record } };
    let burned = station.burn_unit(&mut terminal, DEVELOPMENT, &mut rng(), NOW).unwrap();
    assert_eq!(station.verify_unit(&mut terminal).unwrap().device, burned.device);
    let mut foreign = FileOtp::new(floor.dir.path().join("foreign"), 32);
    foreign.burn(&[7; 32]).unwrap();
    let mut swapped =
        Terminal { fingerprint: &fingerprint, memory: Memory::Seed { fuses: &mut foreign, record: &record } };
    let refused = station.verify_unit(&mut swapped).unwrap_err();
    std::assert_matches!(refused, VerifyError::Record { why: OtpError::RequiredHardware, .. }, "{refused}");
}

#[test]
fn rule_22_a_write_that_leaves_the_memory_blank_is_voided_and_retried_as_another_unit() {
    let bench = Bench::new(10);
    let power = Power::default();
    let mut station = bench.station(&power).unwrap();
    let mut stubborn = Faulty { fuses: Fuses::new(&power, SLOT_BYTES), fault: Fault::Blank(2) };
    let burned = burn(&mut station, 0, &mut stubborn, NOW).unwrap();
    let states: Vec<_> = station.ledger().units().values().map(|unit| unit.state).collect();
    let blank = UnitState::Voided(VoidReason::Blank);
    assert_eq!(states, vec![blank, blank, UnitState::Burned]);
    assert_eq!((burned.unit, station.ledger().burned()), (3, 1));
}

#[test]
fn memory_that_never_accepts_a_write_is_abandoned_after_three_attempts() {
    let bench = Bench::new(10);
    let power = Power::default();
    let mut station = bench.station(&power).unwrap();
    let mut stubborn = Faulty { fuses: Fuses::new(&power, SLOT_BYTES), fault: Fault::Blank(u32::MAX) };
    let refused = burn(&mut station, 0, &mut stubborn, NOW).unwrap_err();
    std::assert_matches!(refused, BurnError::StaysBlank { attempts: 3, .. }, "{refused}");
    assert!(refused.to_string().contains("no programming voltage"), "{refused}");
    assert!(station.unfinished().is_none());
}

#[test]
fn a_partial_write_or_a_wrong_bit_scraps_the_unit_and_is_not_retried() {
    for fault in [Fault::Half, Fault::WrongBit] {
        let (bench, power) = (Bench::new(10), Power::default());
        let mut station = bench.station(&power).unwrap();
        let mut faulty = Faulty { fuses: Fuses::new(&power, SLOT_BYTES), fault };
        let refused = burn(&mut station, 0, &mut faulty, NOW).unwrap_err();
        let scrap = BurnError::Scrap { unit: 1, reason: VoidReason::Partial };
        assert_eq!(refused.to_string(), scrap.to_string());
        assert_eq!((faulty.fuses.burns, station.ledger().burned()), (1, 0));
        let again = burn(&mut station, 0, &mut faulty, NOW);
        assert!(again.is_err() && faulty.fuses.burns == 1);
    }
}

/// Fuse faults other than a power cut.
enum Fault {
    /// The write fails and leaves the fuses blank, this many times.
    Blank(u32),
    /// The write fails halfway.
    Half,
    /// The write reports success, but one bit is wrong.
    WrongBit,
}

struct Faulty {
    fuses: Fuses,
    fault: Fault,
}

impl OtpMemory for Faulty {
    fn read(&mut self) -> Result<Vec<u8>, OtpMemoryError> {
        self.fuses.read()
    }

    fn burn(&mut self, bytes: &[u8]) -> Result<(), OtpMemoryError> {
        let source = std::io::Error::other("no programming voltage");
        let failed = OtpMemoryError::Io { doing: "burn", path: "fuses".into(), source };
        match &mut self.fault {
            Fault::Blank(0) => self.fuses.burn(bytes),
            Fault::Blank(left) => {
                *left -= 1;
                Err(failed)
            }
            Fault::Half => self.fuses.burn(&bytes[..bytes.len() / 2]).and(Err(failed)),
            Fault::WrongBit => {
                let mut wrong = bytes.to_vec();
                wrong[100] ^= 4;
                self.fuses.burn(&wrong)
            }
        }
    }

    fn size(&self) -> usize {
        self.fuses.size()
    }

    fn blank(&self) -> u8 {
        self.fuses.blank()
    }

    fn is_permanent(&self) -> bool {
        false
    }

    fn place(&self) -> String {
        self.fuses.place()
    }
}

#[test]
fn a_station_takes_a_new_import_key_and_still_exports_its_earlier_units() {
    let mut floor = Floor::new(10);
    let mut station = floor.open().unwrap();
    floor.burn(&mut station, 0).unwrap();
    station.export(&mut rng(), NOW).unwrap();
    drop(station);
    floor.keyring.stage(KeyList::Import, &mut rng()).unwrap();
    floor.keyring.promote(KeyList::Import).unwrap();
    setup::equip(&floor.folder(), floor.lot.firmware(), &floor.keyring.public()).unwrap();
    let mut station = floor.open().unwrap();
    floor.burn(&mut station, 1).unwrap();
    station.export(&mut rng(), NOW).unwrap();
    for number in [1, 2] {
        let manifest = station.export_again(number, &mut rng()).unwrap().manifest;
        assert_eq!(manifest.oldest_import_key(), Some(number));
        let opened = manifest.verify(&floor.factory.public()).unwrap().open(&floor.keyring).unwrap();
        assert_eq!(opened.entries[0].unit, number);
    }
}
