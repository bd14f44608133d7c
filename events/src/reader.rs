//! A cursor for parsing fixed-layout binary data. Integers are little endian.

/// There are too few bytes, or too many. The error of each format converts from it.
pub struct LengthError;

pub struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    pub const fn new(bytes: &'a [u8]) -> Self {
        Reader(bytes)
    }

    pub fn slice(&mut self, len: usize) -> Result<&'a [u8], LengthError> {
        let (head, tail) = self.0.split_at_checked(len).ok_or(LengthError)?;
        self.0 = tail;
        Ok(head)
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], LengthError> {
        let (head, tail) = self.0.split_first_chunk::<N>().ok_or(LengthError)?;
        self.0 = tail;
        Ok(*head)
    }

    pub fn u8(&mut self) -> Result<u8, LengthError> {
        Ok(self.array::<1>()?[0])
    }

    pub fn u16(&mut self) -> Result<u16, LengthError> {
        Ok(u16::from_le_bytes(self.array()?))
    }

    pub fn u32(&mut self) -> Result<u32, LengthError> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    pub fn u64(&mut self) -> Result<u64, LengthError> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    /// Reads bytes with a one-byte length prefix.
    pub fn counted_u8(&mut self) -> Result<&'a [u8], LengthError> {
        self.u8().and_then(|length| self.slice(usize::from(length)))
    }

    /// Reads bytes with a two-byte length prefix.
    pub fn counted_u16(&mut self) -> Result<&'a [u8], LengthError> {
        self.u16().and_then(|length| self.slice(usize::from(length)))
    }

    pub const fn remaining(&self) -> usize {
        self.0.len()
    }

    pub const fn is_at_end(&self) -> bool {
        self.0.is_empty()
    }

    pub const fn rest(self) -> &'a [u8] {
        self.0
    }

    /// Fails if there are trailing bytes.
    pub fn end(self) -> Result<(), LengthError> {
        if self.0.is_empty() { Ok(()) } else { Err(LengthError) }
    }
}
