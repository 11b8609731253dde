//! Follows a topic for the records page, and keeps its newest records.

use super::call::{Call, Reply};
use super::pages::ROWS;
use super::view::View;
use highwater_proto::admin::{ListRecordsRequest, ListRecordsResponse};
use prost::Message;
use tonic::Status;

#[derive(Default)]
pub(crate) struct RecordTail {
    /// The records on the page, newest first, with the places from which to go on.
    shown: Option<ListRecordsResponse>,
}

impl RecordTail {
    /// Returns the newest records. `newest` is the page's call for them.
    ///
    /// A search goes on from its last place, so it misses no match. Without a search, a tail that falls behind skips to
    /// the end, because nobody can read that fast.
    pub(crate) async fn advance(&mut self, view: &View, newest: &Call) -> Reply {
        let advanced = self.read(view, newest).await;
        newest.reply(advanced.map(|shown| self.shown.insert(shown).encode_to_vec().into()))
    }

    async fn read(&self, view: &View, newest: &Call) -> Result<ListRecordsResponse, Status> {
        let Some(shown) = self.shown.as_ref().filter(|shown| !shown.newer.is_empty()) else {
            return list(view, newest, self.shown.is_some()).await;
        };
        let request = ListRecordsRequest::decode(newest.request.clone()).map_err(undecodable)?;
        let request = ListRecordsRequest { forward: true, cursors: shown.newer.clone(), ..request };
        let mut news = list(view, &Call::new(newest.name, newest.method, &request), true).await?;
        if news.more && request.search.is_empty() && request.filter.is_empty() {
            return list(view, newest, true).await;
        }
        news.records.reverse();
        news.records.extend(shown.records.iter().cloned());
        news.records.truncate(ROWS as usize);
        news.scanned += shown.scanned;
        news.unsearched = Some(news.unsearched() + shown.unsearched());
        news.missing_fields.retain(|field| shown.missing_fields.contains(field));
        Ok(news)
    }
}

pub(crate) async fn list(view: &View, call: &Call, is_refresh: bool) -> Result<ListRecordsResponse, Status> {
    ListRecordsResponse::decode(view.read(call, is_refresh).await.response?).map_err(undecodable)
}

fn undecodable(error: prost::DecodeError) -> Status {
    Status::internal(error.to_string())
}
