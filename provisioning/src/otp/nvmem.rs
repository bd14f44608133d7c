//! Fuses behind the Linux nvmem framework: `/sys/bus/nvmem/devices/<name>/`.
//!
//! | file | contents (Documentation/ABI/stable/sysfs-bus-nvmem) |
//! |---|---|
//! | `nvmem` | the contents; its length is the size of the memory, or 0 on kernels before the end of 2021 |
//! | `type` | `OTP`, `EEPROM`, `FRAM`, `Battery backed` or `Unknown` |
//! | `force_ro` | present since Linux 6.11 where the memory can be written: `1` means locked |
//!
//! Drivers burn whole words, and the i.MX driver (`imx-ocotp`) accepts only one word per write. So words are written
//! one by one, in order.
//!
//! Many drivers for real fuses report the `type` `Unknown`, so that type is treated as permanent fuses.

use super::host::{FUSE_WORD_BYTES, Host, ThisMachine};
use super::{OtpMemory, OtpMemoryError, is_blank};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// The maximum length of an nvmem device's attribute.
const ATTRIBUTE_BYTES_MAX: usize = 64;

/// A slot in an nvmem device.
#[derive(Debug)]
pub struct NvmemOtp {
    host: Rc<dyn Host>,
    folder: PathBuf,
    offset: usize,
    size: usize,
    blank: u8,
}

impl NvmemOtp {
    /// The slot of `size` bytes at `offset` of the device with this sysfs directory. `blank` is the value of an unburned
    /// byte: 0 for fuses, 0xff for flash-like OTP.
    pub fn open(
        folder: impl Into<PathBuf>,
        offset: usize,
        size: usize,
        blank: u8,
    ) -> Result<Self, OtpMemoryError> {
        NvmemOtp::open_up_to(Rc::new(ThisMachine), folder, offset, size, size, blank)
    }

    /// Opens the slot at `offset` of a device on `host`. It has at least `least` bytes, and up to `most` if the memory
    /// is large enough.
    pub fn open_up_to(
        host: Rc<dyn Host>,
        folder: impl Into<PathBuf>,
        offset: usize,
        least: usize,
        most: usize,
        blank: u8,
    ) -> Result<Self, OtpMemoryError> {
        let mut otp = NvmemOtp { host, folder: folder.into(), offset, size: least, blank };
        let memory = match otp.host.size(&otp.contents(), offset.saturating_add(most)) {
            Ok(bytes) => bytes,
            Err(e) if e.kind() == ErrorKind::NotFound => {
                return Err(OtpMemoryError::NoDevice { place: otp.place(), present: otp.neighbours() });
            }
            Err(e) => return Err(otp.failed("inspect", &otp.contents())(e)),
        };
        otp.check_aligned(least)?;
        let end = offset.saturating_add(least);
        if end > memory {
            return Err(OtpMemoryError::TooSmall { place: otp.place(), size: memory, need: end });
        }
        otp.size = (memory - offset).min(most) / FUSE_WORD_BYTES * FUSE_WORD_BYTES;
        match otp.kind()?.as_str() {
            "OTP" | "Unknown" => Ok(otp),
            found => Err(OtpMemoryError::Rewritable { place: otp.place(), found: found.to_owned() }),
        }
    }

    /// The memory's type. Kernels before 5.0 do not report it, which counts as `Unknown`.
    fn kind(&self) -> Result<String, OtpMemoryError> {
        let path = self.folder.join("type");
        let kind = attribute(&*self.host, &path).map_err(self.failed("read", &path))?;
        Ok(kind.unwrap_or_else(|| "Unknown".to_owned()))
    }

    /// The names of the existing nvmem devices, for the error about a missing one.
    fn neighbours(&self) -> String {
        let mut names = self.folder.parent().and_then(|all| self.host.names(all).ok()).unwrap_or_default();
        names.sort();
        if names.is_empty() { "none".to_owned() } else { names.join(", ") }
    }

    fn contents(&self) -> PathBuf {
        self.folder.join("nvmem")
    }

    fn check_aligned(&self, length: usize) -> Result<(), OtpMemoryError> {
        if self.offset.is_multiple_of(FUSE_WORD_BYTES) && length.is_multiple_of(FUSE_WORD_BYTES) {
            return Ok(());
        }
        Err(OtpMemoryError::Misaligned { place: self.place(), offset: self.offset, length })
    }

    fn failed(&self, doing: &'static str, path: &Path) -> impl Fn(io::Error) -> OtpMemoryError + use<> {
        let path = path.to_owned();
        move |source| OtpMemoryError::Io { doing, path: path.clone(), source }
    }
}

impl OtpMemory for NvmemOtp {
    fn read(&mut self) -> Result<Vec<u8>, OtpMemoryError> {
        let path = self.contents();
        let mut slot = self.host.read(&path, self.offset, self.size).map_err(self.failed("read", &path))?;
        if slot.len() < self.size {
            return Err(self.failed("read", &path)(ErrorKind::UnexpectedEof.into()));
        }
        Ok(std::mem::take(&mut slot))
    }

    fn host(&self) -> &dyn Host {
        &*self.host
    }

    fn burn(&mut self, bytes: &[u8]) -> Result<(), OtpMemoryError> {
        if bytes.len() > self.size {
            return Err(OtpMemoryError::TooSmall { place: self.place(), size: self.size, need: bytes.len() });
        }
        self.check_aligned(bytes.len())?;
        if !is_blank(&self.read()?, self.blank) {
            return Err(OtpMemoryError::NotBlank { place: self.place() });
        }
        let mut lock = WriteLock::open(&*self.host, &self.folder)
            .map_err(self.failed("unlock", &self.folder.join("force_ro")))?;
        let written = self.host.burn(&self.contents(), self.offset, bytes);
        let locked = lock.close().map_err(self.failed("lock again", &self.folder.join("force_ro")));
        written.and(locked)
    }

    fn size(&self) -> usize {
        self.size
    }

    fn blank(&self) -> u8 {
        self.blank
    }

    fn is_permanent(&self) -> bool {
        true
    }

    fn place(&self) -> String {
        format!("nvmem {} at offset {}", self.folder.display(), self.offset)
    }
}

/// Disables the kernel's write protection while fuses are burned, and always re-enables it afterward.
struct WriteLock<'a> {
    host: &'a dyn Host,
    /// None if the memory was not locked before.
    locked: Option<PathBuf>,
    /// The contents file, if its mode forbade writing. Sysfs enforces the mode even for root, and `force_ro` does not
    /// change it.
    read_only: Option<PathBuf>,
}

impl<'a> WriteLock<'a> {
    fn open(host: &'a dyn Host, folder: &Path) -> io::Result<Self> {
        let (path, contents) = (folder.join("force_ro"), folder.join("nvmem"));
        let mut lock = WriteLock { host, locked: None, read_only: None };
        if attribute(host, &path)?.as_deref() == Some("1") {
            host.set(&path, b"0")?;
            lock.locked = Some(path);
            lock.read_only = (!host.set_writable(&contents, true)?).then_some(contents);
        }
        Ok(lock)
    }

    fn close(&mut self) -> io::Result<()> {
        let mode =
            self.read_only.take().map_or(Ok(()), |path| self.host.set_writable(&path, false).map(drop));
        self.locked.take().map_or(Ok(()), |path| self.host.set(&path, b"1")).and(mode)
    }
}

impl Drop for WriteLock<'_> {
    fn drop(&mut self) {
        let _ = self.close();
    }
}

/// The value of a sysfs attribute; none if this kernel does not have it.
fn attribute(host: &dyn Host, path: &Path) -> io::Result<Option<String>> {
    match host.read(path, 0, ATTRIBUTE_BYTES_MAX) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).trim().to_owned())),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Board;
    use super::*;
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;
    use tempfile::TempDir;

    /// A sysfs directory as the kernel shows it.
    struct FakeSysfs(TempDir);

    impl FakeSysfs {
        fn new(kind: &str, force_ro: Option<&str>, size: usize) -> Self {
            let fake = FakeSysfs(tempfile::tempdir().unwrap());
            fs::create_dir(fake.device()).unwrap();
            fs::write(fake.device().join("nvmem"), vec![0; size]).unwrap();
            fs::write(fake.device().join("type"), format!("{kind}\n")).unwrap();
            if let Some(value) = force_ro {
                fs::write(fake.device().join("force_ro"), format!("{value}\n")).unwrap();
            }
            let mode = if force_ro == Some("1") { 0o444 } else { 0o644 };
            fs::set_permissions(fake.device().join("nvmem"), fs::Permissions::from_mode(mode)).unwrap();
            fake
        }

        fn mode(&self) -> u32 {
            fs::metadata(self.device().join("nvmem")).unwrap().permissions().mode() & 0o777
        }

        fn device(&self) -> PathBuf {
            self.0.path().join("rockchip-otp0")
        }

        fn force_ro(&self) -> String {
            fs::read_to_string(self.device().join("force_ro")).unwrap().trim().to_owned()
        }
    }

    /// The station's own machine, and the same files behind a shell.
    fn hosts() -> [Rc<dyn Host>; 2] {
        [Rc::new(ThisMachine), Rc::new(Board::connect("sh").unwrap())]
    }

    #[test]
    fn a_record_is_written_only_at_its_offset() {
        for host in hosts() {
            let (fake, record) = (FakeSysfs::new("OTP", Some("1"), 1024), Vec::from_iter(0..240));
            let mut otp = NvmemOtp::open_up_to(host, fake.device(), 512, 240, 256, 0).unwrap();
            assert!(otp.is_permanent());
            otp.burn(&record).unwrap();
            let memory = fs::read(fake.device().join("nvmem")).unwrap();
            assert_eq!(memory, [&[0; 512][..], &record, &[0; 272]].concat());
            assert_eq!(otp.read().unwrap(), memory[512..768]);
            assert_eq!(fake.force_ro(), "1");
        }
    }

    #[test]
    fn a_slot_has_the_size_that_a_terminal_reads_unless_the_memory_ends_earlier() {
        let fake = FakeSysfs::new("OTP", None, 1024);
        for host in hosts() {
            let size = |offset| {
                NvmemOtp::open_up_to(host.clone(), fake.device(), offset, 240, 256, 0).map(|otp| otp.size())
            };
            assert_eq!(size(512).unwrap(), 256);
            assert_eq!(size(1024 - 240).unwrap(), 240);
            assert_eq!(size(1024 - 248).unwrap(), 248);
            std::assert_matches!(
                size(1024 - 236),
                Err(OtpMemoryError::TooSmall { size: 1024, need: 1028, .. })
            );
        }
    }

    /// A file of the kernel whose reported size is 0, but which has contents.
    #[test]
    fn memory_whose_size_the_kernel_does_not_report_is_measured_by_reading() {
        let fake = FakeSysfs::new("OTP", None, 0);
        let contents = fake.device().join("nvmem");
        fs::remove_file(&contents).unwrap();
        std::os::unix::fs::symlink("/proc/filesystems", &contents).unwrap();
        let whole = fs::read(&contents).unwrap().len();
        assert!(whole > 256 && fs::metadata(&contents).unwrap().len() == 0);
        let mut otp = NvmemOtp::open(fake.device(), 4, 240, 0).unwrap();
        assert_eq!(otp.read().unwrap(), fs::read(&contents).unwrap()[4..244]);
        for host in hosts() {
            assert_eq!(NvmemOtp::open_up_to(host, fake.device(), 0, 240, 256, 0).unwrap().size(), 256);
        }
        let past = NvmemOtp::open(fake.device(), whole / 4 * 4, 240, 0).unwrap_err();
        std::assert_matches!(past, OtpMemoryError::TooSmall { size, .. } if size == whole, "{past}");
    }

    #[test]
    fn a_second_write_is_rejected() {
        let fake = FakeSysfs::new("OTP", None, 256);
        let mut otp = NvmemOtp::open(fake.device(), 0, 256, 0).unwrap();
        otp.burn(&[9; 240]).unwrap();
        std::assert_matches!(otp.burn(&[9; 240]), Err(OtpMemoryError::NotBlank { .. }));
    }

    #[test]
    fn one_written_byte_makes_a_slot_not_blank() {
        let fake = FakeSysfs::new("OTP", None, 256);
        let mut memory = vec![0; 256];
        memory[255] = 1;
        fs::write(fake.device().join("nvmem"), &memory).unwrap();
        let mut otp = NvmemOtp::open(fake.device(), 0, 256, 0).unwrap();
        std::assert_matches!(otp.burn(&[9; 240]), Err(OtpMemoryError::NotBlank { .. }));
        assert_eq!(fs::read(fake.device().join("nvmem")).unwrap(), memory);
    }

    #[test]
    fn locked_memory_is_unlocked_for_the_write_and_locked_again() {
        let fake = FakeSysfs::new("Unknown", Some("1"), 256);
        let mut otp = NvmemOtp::open(fake.device(), 0, 256, 0).unwrap();
        otp.burn(&[9; 240]).unwrap();
        assert_eq!(fake.force_ro(), "1");
        assert_eq!(otp.read().unwrap()[0], 9);
    }

    /// Root may write any ordinary file, so this looks at the mode itself.
    #[test]
    fn the_file_mode_of_locked_memory_allows_writing_only_during_provisioning() {
        for host in hosts() {
            let fake = FakeSysfs::new("OTP", Some("1"), 256);
            let mut lock = WriteLock::open(&*host, &fake.device()).unwrap();
            assert_eq!(fake.mode(), 0o644);
            lock.close().unwrap();
            assert_eq!((fake.mode(), fake.force_ro().as_str()), (0o444, "1"));
        }
    }

    #[test]
    fn a_failed_write_leaves_the_memory_locked() {
        let fake = FakeSysfs::new("OTP", Some("1"), 256);
        let mut otp = NvmemOtp::open(fake.device(), 0, 256, 0).unwrap();
        let lock = WriteLock::open(&ThisMachine, &fake.device()).unwrap();
        assert_eq!(fake.force_ro(), "0");
        drop(lock);
        assert_eq!(fake.force_ro(), "1");
        fs::remove_file(fake.device().join("nvmem")).unwrap();
        std::assert_matches!(otp.burn(&[9; 240]), Err(OtpMemoryError::Io { .. }));
        assert_eq!(fake.force_ro(), "1");
    }

    #[test]
    fn rewritable_memory_is_rejected_with_a_specific_error() {
        let fake = FakeSysfs::new("EEPROM", None, 256);
        let refused = NvmemOtp::open(fake.device(), 0, 256, 0).unwrap_err();
        std::assert_matches!(&refused, OtpMemoryError::Rewritable { found, .. } if found == "EEPROM");
    }

    #[test]
    fn an_out_of_range_or_unaligned_slot_is_rejected() {
        let fake = FakeSysfs::new("OTP", None, 256);
        let open = |offset, size| NvmemOtp::open(fake.device(), offset, size, 0);
        std::assert_matches!(open(16, 256), Err(OtpMemoryError::TooSmall { size: 256, need: 272, .. }));
        std::assert_matches!(open(usize::MAX - 3, 256), Err(OtpMemoryError::TooSmall { .. }));
        std::assert_matches!(open(2, 32), Err(OtpMemoryError::Misaligned { .. }));
    }

    #[test]
    fn the_error_for_a_missing_device_lists_the_available_ones() {
        let fake = FakeSysfs::new("OTP", None, 256);
        for host in hosts() {
            let refused =
                NvmemOtp::open_up_to(host, fake.0.path().join("fuses0"), 0, 256, 256, 0).unwrap_err();
            assert!(refused.to_string().contains("rockchip-otp0"), "{refused}");
        }
    }

    #[test]
    fn flash_like_memory_is_blank_when_all_ones() {
        let fake = FakeSysfs::new("OTP", None, 256);
        fs::write(fake.device().join("nvmem"), [0xff; 256]).unwrap();
        let mut otp = NvmemOtp::open(fake.device(), 0, 256, 0xff).unwrap();
        otp.burn(&[9; 240]).unwrap();
        assert_eq!(otp.read().unwrap()[240..], [0xff; 16]);
    }
}
