//! Tests the decisions of voters, with times and disks that the tests choose.

use super::*;
use highwater_platform::clock;

fn id(node: u64) -> RaftNodeId {
    RaftNodeId::from(node)
}

fn log(term: u64, index: u64) -> Option<LogId> {
    Some(LogId::new(LeaderId { term, node_id: id(1) }, index))
}

/// A voter's story on a clock of its own, in milliseconds from its start.
struct Story {
    start: Instant,
    me: u64,
    view: View,
    state: ElectionState,
}

impl Story {
    /// Makes voter `me` of `count`, which follows `leader` and heard it at 0.
    fn of(me: u64, count: u64, leader: Option<u64>) -> Story {
        let start = clock::now();
        let view = View { leader: leader.map(id), voters: vec![(1..=count).map(id).collect()], ..View::default() };
        Story { start, me, view, state: ElectionState::new(id(me), SILENCE, start) }
    }

    fn at(&self, ms: u64) -> Instant {
        self.start + Duration::from_millis(ms)
    }

    /// Returns when the voter would campaign, if it looks every 100 ms until `ms`.
    fn due(&mut self, ms: u64) -> Option<u64> {
        self.looks_until(ms);
        let due = self.state.campaign_at(&self.view, self.at(ms))?;
        Some(due.saturating_duration_since(self.start).as_millis() as u64)
    }

    fn looks_until(&mut self, ms: u64) {
        let last_checked = self.state.last_checked.saturating_duration_since(self.start).as_millis() as u64;
        for ms in (last_checked..ms).step_by(100) {
            self.state.campaign_at(&self.view, self.at(ms));
        }
    }

    fn asked_by(&mut self, candidate: u64, its: Option<LogId>, mine: Option<LogId>, ms: u64) -> PreVoteDecision {
        assert_ne!(candidate, self.me);
        let asked =
            PreVote { candidate: id(candidate), last_log_id: its, flush: self.view.flush, members_at: log(1, 1) };
        self.state.pre_vote_decision(&self.view, &asked, mine, None, self.at(ms))
    }
}

const GRANTED: PreVoteDecision = PreVoteDecision::Answer(PreVoteAnswer::Granted);

#[test]
fn after_a_leader_died_voters_campaign_in_turn_with_the_highest_id_first() {
    let turn = |me| {
        let mut story = Story::of(me, 5, Some(4));
        story.state.note_leader_gone(id(4), story.at(30));
        story.due(31)
    };
    assert_eq!([5, 3, 2, 1].map(turn), [Some(30), Some(50), Some(70), Some(90)]);
}

#[test]
fn a_silent_leader_is_replaced_later_and_each_voter_waits_for_another_time() {
    let mut story = Story::of(3, 3, Some(1));
    assert_eq!(story.due(100), Some(450));
    story.state.heard_leader(story.at(200));
    assert_eq!(story.due(300), Some(650));
    assert_eq!(Story::of(2, 3, Some(1)).due(1), Some(510));
}

#[test]
fn a_voters_own_pause_is_not_the_leaders_silence() {
    let mut story = Story::of(3, 3, Some(1));
    assert_eq!(story.due(100), Some(450));
    let woken = story.state.campaign_at(&story.view, story.at(9_000)).unwrap();
    assert_eq!(woken, story.at(9_350), "the voter was awake for only 100 ms of the silence");
}

#[test]
fn a_silent_leader_is_missed_by_a_voter_that_stalls_again_and_again() {
    let mut story = Story::of(3, 3, Some(1));
    let looks = [100, 200, 300, 500, 600, 700, 900, 1_000];
    let missed = looks.into_iter().find(|ms| {
        let now = story.at(*ms);
        story.state.campaign_at(&story.view, now).is_some_and(|due| due <= now)
    });
    assert_eq!(missed, Some(700));
}

#[test]
fn the_leader_and_those_without_a_vote_never_campaign() {
    assert_eq!(Story::of(1, 3, Some(1)).due(2_000), None);
    assert_eq!(Story::of(4, 3, Some(1)).due(2_000), None);
    assert_eq!(Story::of(4, 0, None).due(2_000), None, "not in any cluster yet");
}

#[test]
fn a_candidate_is_refused_while_the_leader_is_heard() {
    let mut story = Story::of(2, 3, Some(1));
    assert_eq!(story.asked_by(3, log(1, 9), log(1, 9), 200), PreVoteDecision::Dial(id(1)));
    let asked = PreVote { candidate: id(3), last_log_id: log(1, 9), flush: Duration::ZERO, members_at: log(1, 1) };
    let lives = story.state.pre_vote_decision(&story.view, &asked, log(1, 9), Some(id(1)), story.at(210));
    assert_eq!(lives, PreVoteDecision::Answer(PreVoteAnswer::LeaderLives));
    let now = story.at(211);
    assert!(!story.state.promised(id(3), now));
}

#[test]
fn a_candidate_gets_the_pre_vote_once_the_leader_is_gone_or_silent() {
    let mut story = Story::of(2, 3, Some(1));
    story.state.note_leader_gone(id(1), story.at(10));
    assert_eq!(story.asked_by(3, log(1, 9), log(1, 9), 11), GRANTED);
    let (now, later) = (story.at(11), story.at(600));
    assert!(!story.state.promised(id(1), now), "the vote was promised to candidate 3");
    assert!(!story.state.promised(id(3), later), "the promise has expired");
    assert!(story.state.promised(id(3), now));
    assert_eq!(story.due(12), Some(351), "its own campaign waits for the outcome of that election");

    let mut silent = Story::of(2, 3, Some(1));
    assert_eq!(silent.asked_by(3, log(1, 9), log(1, 9), 300), GRANTED);
    assert_eq!(
        Story::of(1, 3, Some(1)).asked_by(3, log(9, 9), log(1, 9), 300),
        PreVoteDecision::Answer(PreVoteAnswer::LeaderLives)
    );
}

#[test]
fn a_voter_with_a_longer_log_campaigns_instead_of_the_candidate() {
    let mut story = Story::of(2, 3, Some(1));
    story.state.note_leader_gone(id(1), story.at(10));
    assert_eq!(story.asked_by(3, log(1, 8), log(1, 9), 15), PreVoteDecision::Answer(PreVoteAnswer::LongerLog));
    assert_eq!(story.due(15), Some(30), "its turn, 20 ms after the leader was found gone");
    let mut candidate = Story::of(3, 3, Some(1));
    candidate.state.note_leader_gone(id(1), candidate.at(10));
    candidate.state.campaign_began(&candidate.view, candidate.at(10));
    assert_eq!(candidate.due(20), Some(130), "the refused candidate waits before it asks again");
    assert_eq!(candidate.asked_by(2, log(1, 9), log(1, 8), 35), GRANTED);
}

#[test]
fn one_candidate_at_a_time() {
    let mut story = Story::of(1, 5, Some(4));
    story.state.note_leader_gone(id(4), story.at(10));
    assert_eq!(story.asked_by(5, log(1, 9), log(1, 9), 11), GRANTED);
    assert_eq!(story.asked_by(3, log(1, 9), log(1, 9), 12), PreVoteDecision::Answer(PreVoteAnswer::Busy));
    assert_eq!(story.asked_by(5, log(1, 9), log(1, 9), 13), GRANTED, "it may ask again");
    assert!(story.state.yields_to_stronger(&story.view, story.at(20)));
    assert_eq!(story.asked_by(3, log(1, 9), log(1, 9), 150), GRANTED, "the first candidate was not elected in time");
}

#[test]
fn of_two_candidates_that_ask_each_other_one_goes_on() {
    let campaigner = |me| {
        let mut story = Story::of(me, 3, Some(1));
        story.state.note_leader_gone(id(1), story.at(10));
        story.state.campaign_began(&story.view, story.at(10));
        story
    };
    let (mut two, mut three) = (campaigner(2), campaigner(3));
    assert_eq!(three.asked_by(2, log(1, 9), log(1, 9), 12), PreVoteDecision::Answer(PreVoteAnswer::Busy));
    assert_eq!(two.asked_by(3, log(1, 9), log(1, 9), 12), GRANTED);
    assert!(
        two.state.yields_to_stronger(&two.view, two.at(13))
            && !three.state.yields_to_stronger(&three.view, three.at(13))
    );
    assert_eq!(campaigner(3).asked_by(2, log(1, 9), log(1, 8), 12), GRANTED, "a longer log wins");
}

#[test]
fn a_message_of_a_leader_resets_all_waits() {
    let mut story = Story::of(3, 3, None);
    (0..6).for_each(|_| story.state.campaign_began(&story.view, story.at(10)));
    story.view.leader = Some(id(1));
    story.state.heard_leader(story.at(100));
    story.state.note_leader_gone(id(1), story.at(110));
    assert_eq!(story.due(111), Some(110), "the new leader was killed at once, so the voter campaigns at once");
}

#[test]
fn waits_grow_with_each_failed_election() {
    let mut story = Story::of(2, 3, None);
    (0..3).for_each(|_| story.state.campaign_began(&story.view, story.at(10)));
    story.state.campaign_ended(story.at(10));
    assert_eq!(story.asked_by(3, log(1, 9), log(1, 9), 2_000), GRANTED);
    assert_eq!(story.due(2_001), Some(2_000 + (300 + 40) * 8), "a slow disk needs that long for its votes");
}

#[test]
fn waits_do_not_grow_while_most_voters_are_down() {
    let mut story = Story::of(3, 3, None);
    for ms in [1_000, 2_000, 3_000, 4_000] {
        story.state.campaign_began(&story.view, story.at(ms));
        story.state.note_no_majority();
        story.state.campaign_ended(story.at(ms));
        assert_eq!(story.due(ms + 1), Some(ms + 120));
    }
}

/// A candidate whose own vote is still being flushed must neither try again nor help another candidate.
#[test]
fn an_election_on_a_slow_disk_is_not_overtaken_by_the_next() {
    let flush = Duration::from_millis(150);
    let mut candidate = Story::of(2, 3, Some(3));
    candidate.view.flush = flush;
    candidate.state.note_leader_gone(id(3), candidate.at(10));
    candidate.state.campaign_began(&candidate.view, candidate.at(10));
    candidate.state.campaign_ended(candidate.at(12));
    assert_eq!(candidate.due(13), Some(130), "no majority was asked yet, or none agreed");
    candidate.state.election_began(candidate.at(13));
    assert_eq!(candidate.due(14), Some(10 + 120 + 6 * 150));
    let busy = PreVoteDecision::Answer(PreVoteAnswer::Busy);
    assert_eq!(candidate.asked_by(1, log(1, 9), log(1, 9), 700), busy);
    assert_eq!(candidate.asked_by(1, log(1, 9), log(2, 10), 700), busy, "it may lead already");
    assert_eq!(
        candidate.asked_by(1, log(1, 10), log(1, 9), 700),
        GRANTED,
        "voter 2 cannot have been elected with a shorter log"
    );

    // The voter's disk is fast, the candidate's is not.
    let mut voter = Story::of(1, 3, Some(3));
    voter.state.note_leader_gone(id(3), voter.at(10));
    let asked = PreVote { candidate: id(2), last_log_id: log(1, 9), flush, members_at: log(1, 1) };
    assert_eq!(voter.state.pre_vote_decision(&voter.view, &asked, log(1, 9), None, voter.at(11)), GRANTED);
    voter.state.delay_campaign(&voter.view, voter.at(160));
    voter.state.note_vote_request(id(2), voter.at(160));
    assert_eq!(voter.due(161), Some(160 + 340 + 6 * 150));
    assert_eq!(voter.asked_by(2, log(1, 9), log(1, 9), 400), busy, "the second try would take back the first vote");
    voter.state.heard_leader(voter.at(800));
    voter.view.leader = Some(id(2));
    assert_eq!(voter.due(801), Some(800 + 450 + 60));
}

#[test]
fn a_leader_on_a_slow_disk_is_missed_later() {
    let mut story = Story::of(3, 3, Some(1));
    story.view.flush = Duration::from_millis(300);
    assert_eq!(story.due(100), Some(1_050));
}

/// Votes and their answers travel for longer than all waits between neighbours.
#[test]
fn voters_far_apart_wait_for_each_others_messages() {
    let far = |me, leader| {
        let mut story = Story::of(me, 3, leader);
        story.view.round_trip = Duration::from_millis(150);
        story
    };
    assert_eq!(far(3, Some(1)).due(100), Some(600), "the wait for the leader grows by the round trip");
    assert_eq!(far(2, Some(1)).due(100), Some(810), "after the first in line could have asked");
    let mut candidate = far(3, None);
    assert_eq!(candidate.due(1), Some(120 + 3 * 150));
    candidate.state.campaign_began(&candidate.view, candidate.at(100));
    candidate.state.election_began(candidate.at(250));
    assert_eq!(candidate.due(251), Some(100 + 120 + 150 + 3 * 150), "its votes are still on their way");

    let mut voter = far(2, Some(1));
    assert_eq!(
        voter.asked_by(3, log(1, 9), log(1, 9), 390),
        PreVoteDecision::Dial(id(1)),
        "heard a moment ago, so far away"
    );
    voter.state.note_leader_gone(id(1), voter.at(391));
    assert_eq!(voter.asked_by(3, log(1, 9), log(1, 9), 392), GRANTED);
    let late = voter.at(392 + 900);
    assert!(voter.state.promised(id(3), late), "the vote may take this long to be asked for");
}

#[test]
fn without_a_leader_there_is_a_retry_and_a_new_leader_ends_it() {
    let mut story = Story::of(3, 3, None);
    assert_eq!(story.due(1), Some(120));
    story.state.campaign_began(&story.view, story.at(120));
    assert_eq!(story.due(130), Some(240));
    story.state.campaign_began(&story.view, story.at(240));
    assert_eq!(story.due(250), Some(480), "longer each time");
    story.view.leader = Some(id(2));
    story.state.heard_leader(story.at(490));
    assert_eq!(story.due(500), Some(940));
}

#[test]
fn while_the_members_change_both_majorities_are_needed() {
    let view =
        View { leader: None, voters: vec![(1..=3).map(id).collect(), (3..=5).map(id).collect()], ..View::default() };
    let quorum = |nodes: &[u64]| view.is_quorum(&nodes.iter().copied().map(id).collect());
    assert!(!quorum(&[1, 2, 3]) && !quorum(&[3, 4, 5]) && quorum(&[2, 3, 4]));
    assert!(!View::default().is_quorum(&BTreeSet::from([id(1)])));
}

#[test]
fn a_removed_voter_stops_campaigning_once_it_is_told() {
    let mut voter = Story::of(1, 2, Some(2));
    (voter.view.members_at, voter.view.members_committed) = (log(1, 5), false);
    assert_ne!(
        voter.asked_by(3, log(1, 9), log(1, 9), 600),
        PreVoteDecision::Answer(PreVoteAnswer::NotAVoter),
        "the list of members is not committed yet"
    );
    voter.view.members_committed = true;
    assert_eq!(voter.asked_by(3, log(1, 9), log(1, 9), 600), PreVoteDecision::Answer(PreVoteAnswer::NotAVoter));
    voter.view.members_at = log(1, 1);
    assert_ne!(
        voter.asked_by(3, log(1, 9), log(1, 9), 600),
        PreVoteDecision::Answer(PreVoteAnswer::NotAVoter),
        "no newer list"
    );

    let mut removed = Story::of(3, 3, None);
    (removed.view.members_at, removed.view.is_member) = (log(1, 1), true);
    assert!(removed.due(100).is_some());
    let asked = PreVote { candidate: id(3), last_log_id: None, flush: Duration::ZERO, members_at: log(1, 1) };
    removed.state.note_removal(&asked);
    assert!(removed.due(200).is_none() && removed.state.is_removed(&removed.view));
    // The node is a member again: the log that it is sent has a newer list.
    removed.view.members_at = log(1, 7);
    assert!(removed.due(300).is_some() && !removed.state.is_removed(&removed.view));

    // A node that was sent the list without it needs nobody to tell it.
    (removed.view.voters, removed.view.is_member) = (vec![[id(1), id(2)].into()], false);
    assert!(removed.due(400).is_none() && removed.state.is_removed(&removed.view));
    let mut joining = Story::of(4, 3, None);
    joining.view.members_at = log(1, 1);
    assert!(joining.due(100).is_none() && !joining.state.is_removed(&joining.view), "it never voted");
}

#[test]
fn a_leader_that_is_often_late_may_be_silent_for_longer_unless_it_dies() {
    let mut story = Story::of(3, 3, Some(1));
    let hear = |story: &mut Story, from: u64, to: u64, gap: usize| {
        for ms in (from..=to).step_by(gap) {
            story.looks_until(ms);
            story.state.heard_leader(story.at(ms));
            story.state.patience.note_message(Vote::new_committed(1, id(1)), story.at(ms));
        }
        story.due(to).unwrap() - to
    };
    assert_eq!(hear(&mut story, 0, 3_000, 300), 3_450);
    assert_eq!(story.asked_by(2, log(1, 1), log(1, 1), 5_000), PreVoteDecision::Dial(id(1)));
    story.state.note_leader_gone(id(1), story.at(3_010));
    assert_eq!(story.due(3_010), Some(3_010));
    assert_eq!(hear(&mut story, 3_075, 63_000, 75), 450);
}
