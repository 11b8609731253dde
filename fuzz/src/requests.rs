//! The bodies of all requests and responses. The first two bytes are the API key and the version.

use bytes::Bytes;
use highwater::kafka::refuse_old_produce;
use highwater::wire::apis::{self, Api, Declared, Visitor};
use highwater::wire::{codec, guard};
use kafka_protocol::protocol::Request;

pub fn run(input: &[u8]) {
    let [key, version, body @ ..] = input else { return };
    let (key, version, body) = (i16::from(*key), i16::from(*version), Bytes::copy_from_slice(body));
    match (key, version) {
        (apis::PRODUCE, ..3) => drop(refuse_old_produce(0, version, &body)),
        _ => apis::visit(&mut Input { key, version, body }),
    }
}

struct Input {
    key: i16,
    version: i16,
    body: Bytes,
}

impl Visitor for Input {
    fn api<T: Declared + Request>(&mut self) {
        if T::KEY == self.key {
            drop(codec::decode_request::<T>(self.key, self.version, self.body.clone()));
            drop(codec::decode_response::<T>(self.version, self.body.clone()));
        }
    }
}

/// In a flexible version, a run of ones reads as empty strings and arrays, and a zero ends the tagged fields.
pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |api: &Api| {
        let body = |ones| [vec![1; ones], vec![0; 16]].concat();
        let valid = (0..64).rev().map(body).find(|body| guard::check_request(api.key, api.max, body).is_ok());
        [vec![api.key as u8, api.max as u8], valid.unwrap_or_else(|| body(8))].concat()
    };
    apis::all().map(seed).collect()
}
