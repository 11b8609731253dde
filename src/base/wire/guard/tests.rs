//! Tests the layouts against the decoders that they guard. Bodies made from a layout must decode to their last byte,
//! and bodies from the encoder must pass the walk. Nothing that passes may harm the decoder.

use super::*;
use crate::apis::{self, Declared, Visitor};
use crate::codec;
use crate::layout::{Field, Kind};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::DeleteGroupsRequest;
use kafka_protocol::protocol::Request;
use proptest::prelude::*;

const SEED: u64 = 0x9e37_79b9_7f4a_7c15;

/// Runs `$check::<Request>(version, seed)` for each version of each API.
macro_rules! for_each_version {
    ($check:ident, $seed:expr) => {{
        struct Check(u64);
        impl Visitor for Check {
            fn api<T: Declared + Request<Response: Declared>>(&mut self) {
                (T::API.min..=T::API.max).for_each(|version| $check::<T>(version, self.0));
            }
        }
        apis::visit(&mut Check($seed));
    }};
}

/// A small random number generator with a seed.
struct TestRandom(u64);

impl TestRandom {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % bound
    }
}

/// Writes a random valid body from a layout.
struct BodyMaker<'a> {
    version: i16,
    flexible: bool,
    /// Strings repeat these bytes.
    letter: &'a [u8],
    chance: &'a mut TestRandom,
}

impl BodyMaker<'_> {
    fn fields(&mut self, fields: &'static [Field], out: &mut BytesMut) {
        let version = self.version;
        for field in fields.iter().filter(|field| field.tag.is_none() && field.is_in(version)) {
            self.value(field.kind, out);
        }
        if !self.flexible {
            return;
        }
        let mut tags = Vec::new();
        for field in fields.iter().filter(|field| field.is_in(version)) {
            if let Some(tag) = field.tag
                && self.chance.below(2) == 0
            {
                let mut value = BytesMut::new();
                self.value(field.kind, &mut value);
                tags.push((tag, value));
            }
        }
        if self.chance.below(3) == 0 {
            tags.push((1000, BytesMut::from(&b"unknown"[..])));
        }
        put_varint(out, tags.len() as u32);
        tags.sort_by_key(|(tag, _)| *tag);
        for (tag, value) in tags {
            put_varint(out, tag);
            put_varint(out, value.len() as u32);
            out.put_slice(&value);
        }
    }

    fn value(&mut self, kind: Kind, out: &mut BytesMut) {
        let count = self.chance.below(4) as usize;
        match kind {
            Kind::Fixed(bytes) => self.filler(bytes, out),
            Kind::Text => self.text(out),
            Kind::Blob => {
                self.length(count * 7, out);
                self.filler(count * 7, out);
            }
            Kind::Array(&item) => {
                self.length(count, out);
                (0..count).for_each(|_| self.value(item, out));
            }
            Kind::Struct(fields) => self.fields(fields, out),
            Kind::Optional(fields) => {
                let present = self.chance.below(2) == 0;
                out.put_i8(if present { 1 } else { -1 });
                if present {
                    self.fields(fields, out);
                }
            }
        }
    }

    fn text(&mut self, out: &mut BytesMut) {
        let text = self.letter.repeat(self.chance.below(9) as usize);
        let length = text.len();
        if self.flexible {
            put_varint(out, length as u32 + 1)
        } else {
            out.put_i16(length as i16)
        }
        out.put_slice(&text);
    }

    fn length(&mut self, length: usize, out: &mut BytesMut) {
        if self.flexible { put_varint(out, length as u32 + 1) } else { out.put_i32(length as i32) }
    }

    fn filler(&mut self, bytes: usize, out: &mut BytesMut) {
        (0..bytes).for_each(|_| out.put_u8(self.chance.below(256) as u8));
    }
}

fn put_varint(out: &mut BytesMut, mut value: u32) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// Returns the body of a request and that of a response.
fn made<T: Declared>(version: i16, seed: u64) -> [Bytes; 2] {
    made_of::<T>(version, seed, b"x")
}

fn made_of<T: Declared>(version: i16, seed: u64, letter: &[u8]) -> [Bytes; 2] {
    [T::API.request, T::API.response].map(|fields| {
        let (mut out, chance) = (BytesMut::new(), &mut TestRandom(seed | 1));
        BodyMaker { version, flexible: T::API.is_flexible(version), letter, chance }.fields(fields, &mut out);
        out.freeze()
    })
}

fn frame_of<M: Declared>(message: &M, version: i16) -> Option<Bytes> {
    Some(Vec::from(codec::encode_reply(1, version, message).ok()?).concat().into())
}

fn body_of<M: Declared>(frame: &Bytes, version: i16) -> Bytes {
    let mut body = frame.slice(4..);
    codec::decode_response_header(M::API.key, version, &mut body).unwrap();
    body
}

fn encoded<M: Declared>(message: &M, version: i16) -> Option<Bytes> {
    Some(body_of::<M>(&frame_of(message, version)?, version))
}

fn decoded<M: Declared>(body: &mut Bytes, version: i16) -> anyhow::Result<M> {
    match M::OWN_CODEC {
        Some(own) => (own.take)(body, version),
        None => M::decode(body, version),
    }
}

fn key_and_header_agree<T: Declared + Request<Response: Declared>>(version: i16, _: u64) {
    let api = T::API;
    assert_eq!((api.key, api.min), (T::KEY, T::VERSIONS.min), "{}", api.name);
    assert!(api.max <= T::VERSIONS.max, "{}", api.name);
    assert_eq!(api.is_flexible(version), T::header_version(version) == 2, "{} v{version}", api.name);
    assert!(T::OWN_CODEC.is_none() || api.is_flexible(api.min), "{}", api.name);
}

/// Checks that the decoder reads a body from the layout to its last byte, and that the encoded result passes the walk.
fn layout_and_decoder_agree<T: Declared + Request<Response: Declared>>(version: i16, seed: u64) {
    type Walk = fn(i16, i16, &[u8]) -> Result<(), GuardError>;
    fn agree<M: Declared>(mut body: Bytes, version: i16, seed: u64, walk: Walk) -> M {
        let told = format!("{} v{version} seed {seed}", M::API.name);
        walk(M::API.key, version, &body).unwrap_or_else(|error| panic!("{told}: {error}"));
        let message: M = decoded(&mut body, version).unwrap_or_else(|error| panic!("{told}: {error}"));
        assert!(body.is_empty(), "{told}: the decoder left {} bytes", body.len());
        let again = encoded(&message, version).unwrap_or_else(|| panic!("{told} does not encode"));
        walk(M::API.key, version, &again).unwrap_or_else(|error| panic!("{told} as encoded: {error}"));
        message
    }
    let [request, response] = made::<T>(version, seed);
    let expected = agree::<T>(request.clone(), version, seed, check_request);
    let served: T = codec::decode_request(T::KEY, version, request).unwrap();
    assert_eq!(format!("{served:?}"), format!("{expected:?}"));
    agree::<T::Response>(response, version, seed, check_response);
}

/// Checks that a body with malformed strings becomes the body that has U+FFFD in their place.
fn malformed_strings_are_replaced<T: Declared + Request>(version: i16, seed: u64) {
    // Some of these strings need a longer varint once they are replaced.
    let [request, response] = made_of::<T>(version, seed, &b"a\xfc".repeat(5));
    let replaced = made_of::<T>(version, seed, "a\u{fffd}".repeat(5).as_bytes());
    let growth_bytes = weigh_request(T::KEY, version, &request).unwrap().growth_bytes;
    assert!(replaced[0].len() <= request.len() + growth_bytes, "{} v{version}", T::API.name);
    codec::decode_request::<T>(T::KEY, version, request.clone()).unwrap();
    let repaired = [decodable_request(T::KEY, version, request), decodable_response(T::KEY, version, response)];
    assert_eq!(repaired.map(Result::unwrap), replaced, "{} v{version}", T::API.name);
}

fn decode_if_let_through<T: Declared + Request>(version: i16, body: Vec<u8>) {
    let body = Bytes::from(body);
    let _ = codec::decode_request::<T>(T::KEY, version, body.clone());
    let _ = codec::decode_response::<T>(version, body);
}

/// Puts the largest lengths at every place of a body, and cuts it at every place.
fn hostile_lengths_are_survived<T: Declared + Request>(version: i16, seed: u64) {
    for good in made::<T>(version, seed) {
        for at in 0..good.len() {
            decode_if_let_through::<T>(version, good[..at].to_vec());
            for hostile in
                [&[0x7f, 0xff, 0xff, 0xff][..], &[0xff, 0xff, 0xff, 0xff, 0x0f], &[0x80, 0, 0, 0], &[0x7f, 0xff]]
            {
                let end = (at + hostile.len()).min(good.len());
                decode_if_let_through::<T>(version, [&good[..at], hostile, &good[end..]].concat());
            }
        }
    }
}

fn random_damage_is_survived<T: Declared + Request>(version: i16, seed: u64) {
    let mut chance = TestRandom(seed.rotate_left(version as u32) | 1);
    for good in made::<T>(version, seed) {
        let mut body = good.to_vec();
        for _ in 0..=chance.below(4) {
            let at = chance.below(body.len() as u64 + 1) as usize;
            match chance.below(3) {
                0 => body.insert(at, chance.below(256) as u8),
                1 => body.truncate(at),
                _ => {
                    if let Some(byte) = body.get_mut(at) {
                        *byte = chance.below(256) as u8;
                    }
                }
            }
        }
        decode_if_let_through::<T>(version, body);
    }
}

/// Checks that default messages pass as the encoder writes them, nulls included.
fn defaults_pass<T: Declared + Request<Response: Declared>>(version: i16, _: u64) {
    if let Some(body) = encoded(&T::default(), version) {
        check_request(T::KEY, version, &body).unwrap();
    }
    if let Some(body) = encoded(&T::Response::default(), version) {
        check_response(T::KEY, version, &body).unwrap();
    }
}

/// Checks that setting the throttle time changes that field, in each version that has it, and nothing else.
fn throttle_time_is_set<T: Declared + Request<Response: Declared>>(version: i16, seed: u64) {
    // A version without the field decodes it as 0.
    let field = regex::Regex::new("throttle_time_ms: -?[1-9][0-9]*").unwrap();
    let [_, mut body] = made::<T>(version, seed);
    let before: T::Response = decoded(&mut body, version).unwrap();
    let mut frame = frame_of(&before, version).unwrap();
    codec::set_throttle_time(T::KEY, version, &mut frame, 777);
    let after: T::Response = decoded(&mut body_of::<T>(&frame, version), version).unwrap();
    assert_eq!(format!("{after:?}"), field.replace(&format!("{before:?}"), "throttle_time_ms: 777"), "v{version}");
}

#[test]
fn every_response_takes_a_throttle_time() {
    for_each_version!(throttle_time_is_set, SEED);
}

#[test]
fn the_declarations_state_the_decoders_keys_and_versions() {
    for_each_version!(key_and_header_agree, SEED);
}

#[test]
fn default_messages_pass() {
    for_each_version!(defaults_pass, SEED);
}

#[test]
fn the_largest_lengths_at_every_place_and_every_cut_are_survived() {
    for_each_version!(hostile_lengths_are_survived, SEED);
}

#[test]
fn the_lengths_that_abort_the_decoder_are_refused() {
    // Metadata v1, v9 and Produce v3 that claim 2³¹ − 1 topics.
    let refused = [
        (3, 1, vec![0x7f, 0xff, 0xff, 0xff]),
        (3, 9, vec![0xff, 0xff, 0xff, 0xff, 0x0f]),
        (0, 3, vec![0xff, 0xff, 0, 1, 0, 0, 0, 9, 0x7f, 0xff, 0xff, 0xff]),
    ];
    for (key, version, body) in refused {
        assert!(matches!(check_request(key, version, &body), Err(GuardError::Short { .. })), "{key} v{version}");
    }
    assert_eq!(check_request(999, 0, &[]), Err(GuardError::UnknownKey(999)));
    assert!(matches!(check_request(3, 99, &[]), Err(GuardError::UnknownVersion { .. })));
}

#[test]
fn elements_are_bounded_in_all_and_not_only_by_array() {
    // DeleteGroups v0: an array of empty strings, two bytes each.
    let groups = |count: usize| {
        let mut body = (count as i32).to_be_bytes().to_vec();
        body.resize(4 + 2 * count, 0);
        body
    };
    check_request(42, 0, &groups(REQUEST_ELEMENTS_MAX)).unwrap();
    let over = check_request(42, 0, &groups(REQUEST_ELEMENTS_MAX + 1));
    assert!(matches!(over, Err(GuardError::TooManyElements { .. })));
}

#[test]
fn no_string_of_a_request_is_longer_than_kafka_allows() {
    let group_of = |version: i16, id: &[u8]| {
        let mut body = BytesMut::new();
        if version == 0 {
            body.put_i32(1);
            body.put_i16(id.len() as i16);
        } else {
            put_varint(&mut body, 2);
            put_varint(&mut body, id.len() as u32 + 1);
        }
        body.put_slice(id);
        body.put_u8(0);
        let request = codec::decode_request::<DeleteGroupsRequest>(apis::DELETE_GROUPS, version, body.freeze());
        request.map(|request| request.groups_names[0].len()).map_err(|error| error.to_string())
    };
    for version in [0, 2] {
        assert_eq!(group_of(version, &[b'x'; 32_767]), Ok(32_767));
        assert_eq!(group_of(version, &[0xff; 32_767]), Ok(32_766));
    }
    assert!(group_of(2, &[b'x'; 32_768]).unwrap_err().contains("groups_names has 32768 bytes"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn valid_bodies_pass_and_decode(seed: u64) {
        for_each_version!(layout_and_decoder_agree, seed);
    }

    #[test]
    fn strings_that_are_not_utf8_are_replaced_everywhere(seed: u64) {
        for_each_version!(malformed_strings_are_replaced, seed);
    }

    #[test]
    fn damaged_bodies_harm_nobody(seed: u64) {
        for_each_version!(random_damage_is_survived, seed);
    }
}
