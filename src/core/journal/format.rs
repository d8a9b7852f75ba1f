//! The format of the journal, byte by byte: segment headers, record headers, and the payload of batch
//! headers.
//!
//! All numbers are little-endian. docs/internals/journal-format.md describes the same format in prose.

/// The format of new segments. Segments with a newer format are refused.
pub const VERSION: u32 = 10;
/// The first bytes of every segment file.
pub const MAGIC: [u8; 8] = *b"FAIRLEAD";
/// Bytes of a segment header. The first record follows it.
pub const SEGMENT_HEADER: u64 = 64;
/// Bytes of a record header. The payload follows it, then zeros up to the next multiple of [`ALIGNMENT`].
pub const RECORD_HEADER: usize = 32;
/// Records begin at multiples of this.
pub const ALIGNMENT: u64 = 8;
/// Bytes of a batch header, including its record header.
pub const BATCH_HEADER: usize = RECORD_HEADER + 16;
/// The most bytes in a batch, including its header. So damage can hide the next batch header only this far.
pub const BATCH_MOST: u64 = 16 << 20;

/// What a record means to the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// A record of a caller.
    Owner,
    /// The beginning of a batch. A batch without records is a mark that says what is durable.
    Batch,
    /// A part of a stream's checkpoint, or of a root.
    Part,
    /// The end of a checkpoint.
    Root,
}

impl Class {
    fn code(self) -> u8 {
        match self {
            Self::Owner => 0,
            Self::Batch => 1,
            Self::Part => 2,
            Self::Root => 3,
        }
    }

    fn of(code: u8) -> Option<Self> {
        [Self::Owner, Self::Batch, Self::Part, Self::Root].into_iter().find(|class| class.code() == code)
    }
}

/// A record header without its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    /// Bytes of payload.
    pub length: u32,
    /// The position of the record.
    pub position: u64,
    /// The stream that the record belongs to.
    pub stream: u64,
    /// The epoch that wrote the record.
    pub epoch: u32,
    /// What the record means to its owner.
    pub kind: u8,
    /// Whether the record was appended as live.
    pub live: bool,
    /// What the record means to the journal.
    pub class: Class,
}

impl RecordHeader {
    /// The bytes of the header. The checksum covers the payload (given as its CRC-32C) and then the header
    /// itself.
    #[must_use]
    pub fn encode(&self, payload_checksum: u32) -> [u8; RECORD_HEADER] {
        let mut bytes = [0; RECORD_HEADER];
        bytes[0..4].copy_from_slice(&self.length.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.position.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.stream.to_le_bytes());
        bytes[24..28].copy_from_slice(&self.epoch.to_le_bytes());
        bytes[28] = self.kind;
        bytes[29] = u8::from(self.live);
        bytes[30] = self.class.code();
        let checksum = checksum(payload_checksum, &bytes);
        bytes[4..8].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Bytes that the record takes, including its padding.
    #[must_use]
    pub fn space(&self) -> u64 {
        space(self.length as usize)
    }
}

/// Bytes that a record with this payload length takes, including its padding.
#[must_use]
pub fn space(payload: usize) -> u64 {
    (RECORD_HEADER as u64 + payload as u64).next_multiple_of(ALIGNMENT)
}

/// The library computes the checksum of aligned bytes eight at a time.
#[repr(align(8))]
struct AlignedHeader([u8; RECORD_HEADER]);

fn checksum(payload_checksum: u32, header: &[u8; RECORD_HEADER]) -> u32 {
    // For so few bytes, a second call costs more than a copy.
    let mut covered = AlignedHeader(*header);
    covered.0.copy_within(..4, 4);
    crc32c::crc32c_append(payload_checksum, &covered.0[4..])
}

/// Why bytes are not the expected record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// There are fewer bytes than the record needs.
    #[error("a record that fits in the remaining {left} bytes, found a length of {needed}")]
    Short {
        /// Bytes that the record needs.
        needed: u64,
        /// Bytes that are there.
        left: u64,
    },
    /// The bytes are not a record, or are one for another position, for example from before the file was
    /// recycled.
    #[error("a record of position {expected}, found {found}")]
    Position {
        /// The position that was read.
        expected: u64,
        /// The position in the header.
        found: u64,
    },
    /// The record is from another epoch.
    #[error("a record of epoch {expected}, found {found}")]
    Epoch {
        /// The epoch so far.
        expected: u32,
        /// The epoch in the header.
        found: u32,
    },
    /// The bytes are not those that were written.
    #[error("the checksum {expected:#010x} of the record, found {found:#010x}")]
    Checksum {
        /// The checksum of the bytes.
        expected: u32,
        /// The checksum in the header.
        found: u32,
    },
    /// The checksum is right, but no known version has this class or these flags.
    #[error("a known class and flags, found {class} and {flags}")]
    Unknown {
        /// The class.
        class: u8,
        /// The flags.
        flags: u8,
    },
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut number = [0; 4];
    number.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(number)
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut number = [0; 8];
    number.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(number)
}

/// The payload length in the header at `position`.
///
/// # Errors
/// There is no record header for that position.
pub fn peek_length(bytes: &[u8], position: u64) -> Result<usize, Fault> {
    if bytes.len() < RECORD_HEADER {
        return Err(Fault::Short { needed: RECORD_HEADER as u64, left: bytes.len() as u64 });
    }
    let found = u64_at(bytes, 8);
    if found != position {
        return Err(Fault::Position { expected: position, found });
    }
    Ok(u32_at(bytes, 0) as usize)
}

/// The record at the front of `bytes`, which should have that position, and its payload.
///
/// # Errors
/// The bytes are not that record. The error is the first difference found.
#[inline]
pub fn decode_record(bytes: &[u8], position: u64) -> Result<(RecordHeader, &[u8]), Fault> {
    let length = peek_length(bytes, position)?;
    let needed = RECORD_HEADER + length;
    if bytes.len() < needed {
        return Err(Fault::Short { needed: needed as u64, left: bytes.len() as u64 });
    }
    let payload = &bytes[RECORD_HEADER..needed];
    let mut header = [0; RECORD_HEADER];
    header.copy_from_slice(&bytes[..RECORD_HEADER]);
    let expected = checksum(crc32c::crc32c(payload), &header);
    let found = u32_at(bytes, 4);
    if expected != found {
        return Err(Fault::Checksum { expected, found });
    }
    Ok((decode_header(&header)?, payload))
}

/// The fields of a record header, whatever its checksum is.
///
/// # Errors
/// The class or the flags are unknown.
#[inline]
pub fn decode_header(bytes: &[u8; RECORD_HEADER]) -> Result<RecordHeader, Fault> {
    let (flags, class) = (bytes[29], bytes[30]);
    let unknown = Fault::Unknown { class, flags };
    if flags > 1 || bytes[31] != 0 {
        return Err(unknown);
    }
    Ok(RecordHeader {
        length: u32_at(bytes, 0),
        position: u64_at(bytes, 8),
        stream: u64_at(bytes, 16),
        epoch: u32_at(bytes, 24),
        kind: bytes[28],
        live: flags & 1 == 1,
        class: Class::of(class).ok_or(unknown)?,
    })
}

/// What a batch header says of everything before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchState {
    /// Everything before this position was on disk when the batch was written.
    pub durable: u64,
    /// The position of the newest durable root; 0 if there is none.
    pub root: u64,
}

impl BatchState {
    /// The bytes of a whole batch header.
    #[must_use]
    pub fn encode(&self, position: u64, epoch: u32) -> [u8; BATCH_HEADER] {
        let mut bytes = [0; BATCH_HEADER];
        bytes[RECORD_HEADER..RECORD_HEADER + 8].copy_from_slice(&self.durable.to_le_bytes());
        bytes[RECORD_HEADER + 8..].copy_from_slice(&self.root.to_le_bytes());
        let header = RecordHeader {
            length: 16,
            position,
            stream: 0,
            epoch,
            kind: 0,
            live: false,
            class: Class::Batch,
        };
        let header = header.encode(crc32c::crc32c(&bytes[RECORD_HEADER..]));
        bytes[..RECORD_HEADER].copy_from_slice(&header);
        bytes
    }

    /// Read the payload of a batch header.
    #[must_use]
    pub fn decode(payload: &[u8]) -> Option<Self> {
        (payload.len() == 16).then(|| Self { durable: u64_at(payload, 0), root: u64_at(payload, 8) })
    }
}

/// The header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentHeader {
    /// The segment's number.
    pub sequence: u64,
    /// The position of the file's first byte.
    pub first: u64,
    /// The size of the file in bytes. The first position of the next segment is `first + size`.
    pub size: u64,
    /// Exactly where the records of the previous segment end. All of them were on disk before this header was
    /// written.
    pub previous_end: u64,
    /// The position of the newest durable root when the segment was begun; 0 if there was none.
    pub root: u64,
    /// The epoch that began the segment.
    pub epoch: u32,
    /// The format of the segment.
    pub format: u32,
}

/// Why a file does not begin with the expected segment header.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderFault {
    /// The segment was never begun, or is damaged.
    #[error("a segment header")]
    None,
    /// The segment was written by a newer program.
    #[error("format {VERSION} or older, found format {0}")]
    Version(u32),
}

impl SegmentHeader {
    /// The bytes of the header.
    #[must_use]
    pub fn encode(&self) -> [u8; SEGMENT_HEADER as usize] {
        let mut bytes = [0; SEGMENT_HEADER as usize];
        bytes[0..8].copy_from_slice(&MAGIC);
        bytes[8..12].copy_from_slice(&self.format.to_le_bytes());
        for (index, number) in
            [self.sequence, self.first, self.size, self.previous_end, self.root].into_iter().enumerate()
        {
            bytes[16 + index * 8..24 + index * 8].copy_from_slice(&number.to_le_bytes());
        }
        bytes[56..60].copy_from_slice(&self.epoch.to_le_bytes());
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&bytes[..12]), &bytes[16..]);
        bytes[12..16].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Read the first bytes of a file.
    ///
    /// # Errors
    /// The bytes are not a segment header in a known format.
    pub fn decode(bytes: &[u8]) -> Result<Self, HeaderFault> {
        if bytes.len() < SEGMENT_HEADER as usize || bytes[0..8] != MAGIC {
            return Err(HeaderFault::None);
        }
        let checksum =
            crc32c::crc32c_append(crc32c::crc32c(&bytes[..12]), &bytes[16..SEGMENT_HEADER as usize]);
        if checksum != u32_at(bytes, 12) {
            return Err(HeaderFault::None);
        }
        let version = u32_at(bytes, 8);
        if version == 0 || version > VERSION {
            return Err(HeaderFault::Version(version));
        }
        let header = Self {
            sequence: u64_at(bytes, 16),
            first: u64_at(bytes, 24),
            size: u64_at(bytes, 32),
            previous_end: u64_at(bytes, 40),
            root: u64_at(bytes, 48),
            epoch: u32_at(bytes, 56),
            format: version,
        };
        let possible = header.size >= SEGMENT_HEADER
            && header.first.checked_add(header.size).is_some()
            && header.previous_end <= header.first
            && header.root < header.first.max(1)
            && header.first.is_multiple_of(ALIGNMENT);
        if possible { Ok(header) } else { Err(HeaderFault::None) }
    }
}
