//! `<last marker>.aborted`: one block of the index of aborted transactions.
//!
//! The file holds a version byte, the CRC-32C of the rest, the block's id, and the rows. It is never synced: a reader
//! makes a missing or torn file again from the log.

use super::aborted::Block;
use super::types::AbortedTransaction;
use crate::segment::file_name;
use crc_fast::crc32_iscsi as checksum;
use highwater_ids::*;
use highwater_platform::disk;
use std::io;
use std::path::{Path, PathBuf};

pub(crate) const EXTENSION: &str = "aborted";
pub(crate) const ROW_BYTES: usize = 24;
const VERSION: u8 = 1;

/// Describes these rows, of which there is at least one.
pub(crate) fn block_of(rows: &[AbortedTransaction]) -> Block {
    let (first_marker, last_marker) = (rows[0].marker_offset, rows[rows.len() - 1].marker_offset);
    let first_offset = rows.iter().map(|row| row.first_offset).fold(first_marker, Offset::min);
    Block { first_offset, first_marker, last_marker, id: checksum(&encode_rows(rows)) }
}

pub(crate) fn store(folder: &Path, block: &Block, rows: &[AbortedTransaction]) -> io::Result<()> {
    let covered = [&block.id.to_be_bytes()[..], &encode_rows(rows)].concat();
    let bytes = [&[VERSION][..], &checksum(&covered).to_be_bytes(), &covered].concat();
    disk::write_atomic_unsynced(&path(folder, block), &bytes)
}

/// Returns `None` if the file is missing, torn, or that of another block.
pub(crate) fn load(folder: &Path, block: &Block) -> io::Result<Option<Vec<AbortedTransaction>>> {
    let decoded = disk::read_file(&path(folder, block))?.and_then(|bytes| decode(&bytes));
    Ok(decoded.filter(|(id, _)| *id == block.id).map(|(_, rows)| rows))
}

/// Returns the block's id and its rows.
pub(crate) fn decode(bytes: &[u8]) -> Option<(u32, Vec<AbortedTransaction>)> {
    let (crc, covered) = bytes.strip_prefix(&[VERSION])?.split_first_chunk::<4>()?;
    let (id, rows) = covered.split_first_chunk::<4>()?;
    let (rows, rest) = rows.as_chunks::<ROW_BYTES>();
    let is_whole = rest.is_empty() && u32::from_be_bytes(*crc) == checksum(covered);
    is_whole.then(|| (u32::from_be_bytes(*id), rows.iter().map(decode_row).collect()))
}

pub(crate) fn encode_rows(rows: &[AbortedTransaction]) -> Vec<u8> {
    let numbers = rows.iter().flat_map(|row| [row.producer.0, row.first_offset.0, row.marker_offset.0]);
    numbers.flat_map(i64::to_be_bytes).collect()
}

pub(crate) fn decode_row(bytes: &[u8; ROW_BYTES]) -> AbortedTransaction {
    let number = |index: usize| i64::from_be_bytes(bytes.as_chunks::<8>().0[index]);
    AbortedTransaction {
        producer: ProducerId(number(0)),
        first_offset: Offset(number(1)),
        marker_offset: Offset(number(2)),
    }
}

fn path(folder: &Path, block: &Block) -> PathBuf {
    folder.join(file_name(block.last_marker, EXTENSION))
}
