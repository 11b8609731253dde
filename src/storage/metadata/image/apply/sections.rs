//! The commands that change the protobuf sections of the image.

use super::Change;
use crate::command::{Answer, MetadataError};
use highwater_ids::BrokerId;
use highwater_proto::metadata::{self as stored, change::Kind};
use prost::Message;
use std::sync::Arc;

impl Change<'_> {
    pub(super) fn change(&mut self, encoded: &[u8]) -> Result<Answer, MetadataError> {
        match stored::Change::decode(encoded).ok().and_then(|change| change.kind) {
            Some(Kind::Notes(change)) => self.image.change_notes(&change),
            Some(Kind::AwaitVoters(awaited)) => {
                Arc::make_mut(&mut self.image.recoveries).awaited_voters = awaited.nodes
            }
            Some(Kind::EndWaitForVoter(node)) => self.image.end_wait_for_voter(BrokerId(node)),
            Some(Kind::Disks(change)) => self.change_disks(&change)?,
            Some(Kind::Schemas(change)) => {
                let applied = Arc::make_mut(&mut self.image.schemas).apply(&change);
                applied.map_err(|refusal| MetadataError::Invalid(refusal.to_string()))?;
            }
            Some(Kind::Hold(change)) => self.image.hold.change(change),
            Some(Kind::History(change)) => self.change_history(change),
            Some(Kind::Leaders(change)) => self.change_by_leaders(&change),
            Some(Kind::Set(change)) => self.change_set(&change)?,
            None => return Err(MetadataError::Invalid("the command is malformed".to_string())),
        }
        Ok(Answer::Done)
    }
}
