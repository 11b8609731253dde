//! Moves a snapshot to a follower in pieces. The leader reads each piece from its file, and the follower gathers them in
//! memory.

use super::client::{CallError, Caller, Method};
use super::messages::*;
use super::snapshot::{SnapshotError, check_body};
use super::snapshot_body::{Snapshot, SnapshotBody, StoredBody};
use super::types::{SNAPSHOT_BYTES_MAX, Vote};
use highwater_budget::{Lease, Share, pool};
use highwater_platform::backoff::Backoff;
use highwater_platform::threads;
use std::io::{self, Read};
use std::time::Duration;
use tokio::time::error::Elapsed;
use tokio::time::timeout as within;
use tonic::Status;

const PIECE_BYTES: u64 = 512 << 10;
/// Half a megabyte takes long on a thin link, and the last piece is also decoded and written to disk.
const PIECE_TIMEOUT: Duration = Duration::from_secs(30);
/// Tries of one piece, before the whole snapshot is sent again.
const TRIES_MAX: u32 = 5;
const TRY_PAUSES: Backoff = Backoff::from_millis(25, 200);

#[derive(Debug, thiserror::Error)]
pub(super) enum SendError {
    /// The leader's own file is unusable, which ends the node.
    #[error(transparent)]
    Read(#[from] SnapshotError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the follower has not responded in time")]
    Late(#[from] Elapsed),
    #[error(transparent)]
    Refused(#[from] InstallSnapshotError),
}

/// Returns the follower's vote. The follower has installed the snapshot, unless that vote is higher than `vote`.
pub(super) async fn send(caller: &Caller, vote: Vote, snapshot: Snapshot) -> Result<Vote, SendError> {
    let SnapshotBody::Stored(body) = snapshot.snapshot else { unreachable!("the store returns only its file") };
    let meta = NamedMeta::new(&snapshot.meta, body.crc);
    let mut piece = InstallSnapshotRequest { vote, meta, offset: 0, data: Vec::new(), done: false };
    // An empty piece comes first, so that the file is not read again and again for a peer that is down.
    let mut theirs = send_piece(caller, &piece).await?;
    within(PIECE_TIMEOUT, caller.check_release()).await??;
    // The follower gets no checksum to compare.
    let whole = body.clone();
    on_thread(move || check_body(&whole)).await?;
    while !piece.done && theirs <= vote {
        piece.offset += piece.data.len() as u64;
        let mut rest = StoredBody { start: body.start + piece.offset, ..body.clone() };
        piece.done = rest.bytes_left() <= PIECE_BYTES;
        let mut data = vec![0; rest.bytes_left().min(PIECE_BYTES) as usize];
        piece.data = on_thread(move || Ok(rest.read_exact(&mut data).map(|()| data)?)).await?;
        let (mut tries, mut pauses) = (1, TRY_PAUSES);
        theirs = loop {
            match send_piece(caller, &piece).await {
                Err(SendError::Call(_)) if tries < TRIES_MAX => tokio::time::sleep(pauses.next_pause()).await,
                sent => break sent?,
            }
            tries += 1;
        };
    }
    Ok(theirs)
}

async fn send_piece(caller: &Caller, piece: &InstallSnapshotRequest) -> Result<Vote, SendError> {
    let outcome: PieceOutcome = within(PIECE_TIMEOUT, caller.call(Method::InstallSnapshot, piece)).await??;
    Ok(outcome?.vote)
}

async fn on_thread<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, SnapshotError> + Send + 'static,
) -> Result<T, SnapshotError> {
    threads::spawn_blocking(read).await.map_err(io::Error::from)?
}

/// The pieces that a follower has of one snapshot.
#[derive(Default)]
pub(super) struct Gathered {
    snapshot_id: String,
    bytes: Vec<u8>,
    lease: Option<Lease>,
}

impl Gathered {
    /// Takes a piece that comes in order, or again. Returns the snapshot after its last piece. A piece that would leave a
    /// hole is refused, so that the sender starts over.
    pub(super) fn add(
        &mut self,
        piece: InstallSnapshotRequest,
    ) -> Result<Result<Option<Snapshot>, InstallSnapshotError>, Status> {
        let id = &piece.meta.snapshot_id;
        if piece.offset == 0 {
            *self = Gathered { snapshot_id: id.clone(), ..Gathered::default() };
        }
        let come = if self.snapshot_id == *id { self.bytes.len() as u64 } else { 0 };
        if piece.offset > come {
            let at = |offset| SnapshotSegmentId { id: id.clone(), offset };
            let mismatch = SnapshotMismatch { expect: at(come), got: at(piece.offset) };
            return Ok(Err(InstallSnapshotError::SnapshotMismatch(mismatch)));
        }
        let place = piece.offset as usize..piece.offset as usize + piece.data.len();
        if place.end > SNAPSHOT_BYTES_MAX {
            return Err(Status::resource_exhausted("the snapshot is larger than this release takes"));
        }
        let length = self.bytes.len().max(place.end);
        self.lease.get_or_insert_with(|| pool(Share::Raft).charge(0)).resize(length);
        self.bytes.resize(length, 0);
        self.bytes[place].copy_from_slice(&piece.data);
        Ok(Ok(piece.done.then(|| {
            let Gathered { bytes, lease, .. } = std::mem::take(self);
            Snapshot { meta: piece.meta.into_meta(), snapshot: SnapshotBody::Received { bytes, _lease: lease } }
        })))
    }
}

#[cfg(test)]
mod tests {
    use super::super::types::{RaftNodeId, SnapshotMeta};
    use super::*;

    #[test]
    fn pieces_may_come_again_but_leave_no_hole_and_never_mix() {
        let mut gathered = Gathered::default();
        let mut add = |crc, offset, data: &[u8], done| {
            let (vote, meta) = (Vote::new(1, RaftNodeId::from(1)), NamedMeta::new(&SnapshotMeta::default(), crc));
            let added = gathered.add(InstallSnapshotRequest { vote, meta, offset, data: data.to_vec(), done });
            added.unwrap().ok().map(|whole| match whole.map(|whole| whole.snapshot) {
                Some(SnapshotBody::Received { bytes, .. }) => bytes,
                _ => Vec::new(),
            })
        };
        let (taken, refused) = (Some(Vec::new()), None);
        assert_eq!(add(1, 0, b"a longer one", false), taken);
        assert_eq!(add(2, 2, b"cd", false), refused);
        assert_eq!(add(2, 0, b"ab", false), taken);
        assert_eq!(add(2, 4, b"ef", true), refused);
        assert_eq!([add(2, 2, b"cd", false), add(2, 2, b"cd", false)], [taken.clone(), taken]);
        assert_eq!(add(2, 4, b"ef", true), Some(b"abcdef".to_vec()));
        assert_eq!(add(2, 4, b"ef", true), refused);
    }
}
