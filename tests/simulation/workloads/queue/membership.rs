//! One worker's place in the share group.

use super::state::{REQUEST_TIMEOUT, SESSION_MS};
use crate::clients::client::Client;
use crate::clients::group_coordinator::GroupCoordinator;
use crate::machine::now_ms;
use highwater_client::messages::{text, topic_name};
use kafka_protocol::error::ResponseError::{FencedMemberEpoch, UnknownMemberId};
use kafka_protocol::messages::{GroupId, ShareGroupHeartbeatRequest};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

const VERSION: i16 = 1;
const JOIN: i32 = 0;
const LEAVE: i32 = -1;

pub struct Membership {
    client: Rc<Client>,
    coordinator: GroupCoordinator,
    /// The name of the group and of its topic.
    queue: &'static str,
    pub id: String,
    pub partitions: RefCell<Vec<i32>>,
    /// The time through which the worker was surely in the group without a break.
    sure_ms: Cell<(u32, u32)>,
}

impl Membership {
    /// The heartbeats need a client of their own, because a share session ends with its connection.
    pub fn new(client: Rc<Client>, queue: &'static str, id: String) -> Membership {
        let coordinator = GroupCoordinator::new(&client, queue);
        Membership { client, coordinator, queue, id, partitions: RefCell::default(), sure_ms: Cell::default() }
    }

    pub fn has_lasted_since(&self, then_ms: u32) -> bool {
        let (from_ms, until_ms) = self.sure_ms.get();
        from_ms <= then_ms && now_ms() < until_ms
    }

    /// Joins the group and stays in it. Never returns.
    pub async fn stay(&self) {
        let (mut epoch, mut has_failed) = (JOIN, true);
        loop {
            let topics = std::mem::replace(&mut has_failed, true).then(|| vec![topic_name(self.queue)]);
            let (request, sent_ms) = (self.heartbeat(epoch).with_subscribed_topic_names(topics), now_ms());
            match self.coordinator.attempt(VERSION, &request, REQUEST_TIMEOUT, |response| response.error_code).await {
                None => {}
                Some((None, response)) => {
                    (epoch, has_failed) = (response.member_epoch, false);
                    if let Some(assignment) = response.assignment {
                        let topics = assignment.topic_partitions.into_iter();
                        self.partitions.replace(topics.flat_map(|topic| topic.partitions).collect());
                    }
                    let (from_ms, until_ms) = self.sure_ms.get();
                    self.sure_ms.set((if now_ms() < until_ms { from_ms } else { now_ms() }, sent_ms + SESSION_MS / 2));
                    self.client.pause(300, 900).await;
                }
                Some((Some(UnknownMemberId | FencedMemberEpoch), _)) if epoch != JOIN => {
                    self.client.tell("joins again");
                    epoch = JOIN;
                    self.partitions.take();
                    self.sure_ms.take();
                }
                Some((Some(error), _)) => self.coordinator.fail(error, "ShareGroupHeartbeat"),
            }
        }
    }

    pub async fn leave(&self) {
        let request = self.heartbeat(LEAVE);
        self.coordinator.attempt(VERSION, &request, REQUEST_TIMEOUT, |response| response.error_code).await;
    }

    fn heartbeat(&self, epoch: i32) -> ShareGroupHeartbeatRequest {
        let request = ShareGroupHeartbeatRequest::default().with_group_id(GroupId(text(self.queue)));
        request.with_member_id(text(&self.id)).with_member_epoch(epoch)
    }
}
