//! The macro that declares APIs, and the types that it fills.

use crate::layout::Field;
use crate::structs::{Output, Value};
use anyhow::{Result, ensure};
use bytes::Bytes;
use kafka_protocol::protocol::buf::ByteBuf;
use kafka_protocol::protocol::{Decodable, Encodable, Message, Request};
use std::collections::VecDeque;
use std::fmt::Debug;

/// One served API.
#[derive(Debug)]
pub struct Api {
    pub key: i16,
    pub name: &'static str,
    /// The lowest version that ApiVersions advertises. It is below `min` only where clients need to see an older one.
    pub advertised_min: i16,
    pub min: i16,
    pub max: i16,
    /// From this version on lengths are varints and every struct ends in tagged fields (KIP-482).
    pub flexible_from: i16,
    pub listeners: Listeners,
    pub(crate) request: &'static [Field],
    pub(crate) response: &'static [Field],
}

impl Api {
    pub fn serves(&self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }

    pub(crate) fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible_from
    }
}

/// The listeners that serve an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listeners {
    Clients,
    Replicas,
    Both,
}

/// The request or the response of a served API.
pub trait Declared: Message + Encodable + Decodable + Default + Debug {
    const API: &'static Api;
    /// `None` if the protocol crate encodes and decodes the message.
    const OWN_CODEC: Option<OwnCodec<Self>> = None;
}

/// The encoder and the decoder that `structs!` has derived for a message.
pub struct OwnCodec<M> {
    pub(crate) put: fn(&M, &mut Output, i16),
    pub(crate) take: fn(&mut Bytes, i16) -> Result<M>,
}

pub trait HasErrorCodes {
    /// Calls `add` with each code in the response that is not 0.
    fn error_codes(&self, add: &mut dyn FnMut(i16));
}

/// Code that is generic over the messages of an API, for tests and fuzz targets.
pub trait Visitor {
    fn api<Q: Declared + Request<Response: Declared>>(&mut self);
}

/// Declares APIs, in the form that the module's comment shows.
macro_rules! apis {
    ($(
        $(#[$doc:meta])*
        $key_name:ident = $key:literal, versions $min:tt - $max:tt, $(advertised $advertised:tt +,)?
            $(flexible $flexible:tt +,)? for $listeners:ident;
        $request:ident $request_layout:tt
        $response:ident $response_layout:tt
        errors $($($code:ident).+),+;
    )+) => {
        $($(#[$doc])* pub const $key_name: i16 = $key;)+

        pub(super) const APIS: &[&$crate::apis::declare::Api] =
            &[$(<$request as $crate::apis::declare::Declared>::API),+];

        pub(super) fn visit_each(visitor: &mut impl $crate::apis::declare::Visitor) {
            $(visitor.api::<$request>();)+
        }

        const _: () = {
            use $crate::apis::declare::*;
            use $crate::layout::first;
            $(
                impl Declared for $request {
                    const API: &'static Api = &Api {
                        key: $key,
                        name: stringify!($request).split_at(stringify!($request).len() - "Request".len()).0,
                        advertised_min: first!($($advertised,)? $min),
                        min: $min,
                        max: $max,
                        flexible_from: first!($($flexible,)? i16::MAX),
                        listeners: Listeners::$listeners,
                        request: apis!(@layout $request $request_layout).fields(),
                        response: apis!(@layout $response $response_layout).fields(),
                    };
                    apis!(@codec $request_layout);
                }

                impl Declared for $response {
                    const API: &'static Api = <$request as Declared>::API;
                    apis!(@codec $response_layout);
                }

                impl HasErrorCodes for $response {
                    fn error_codes(&self, add: &mut dyn FnMut(i16)) {
                        $(apis!(@codes add, self, $($code).+);)+
                    }
                }

                apis!(@traits $request $request_layout, header 2, answered by $response);
                apis!(@traits $response $response_layout, header 1);
            )+
        };
    };

    (@layout $message:ident own) => { <$message as $crate::structs::Value>::KIND };
    (@layout $message:ident $layout:tt) => { $crate::layout::layout!($layout) };

    (@codec { $($layout:tt)* }) => {};
    (@codec own) => {
        const OWN_CODEC: Option<OwnCodec<Self>> =
            Some(OwnCodec { put: $crate::structs::Value::put, take: $crate::structs::Value::take });
    };

    // Every field of a path but the last is an array.
    (@codes $add:ident, $holder:ident, $code:ident) => {
        if $holder.$code != 0 {
            $add($holder.$code);
        }
    };
    (@codes $add:ident, $holder:ident, $array:ident $(.$rest:ident)+) => {
        for item in &$holder.$array {
            apis!(@codes $add, item, $($rest).+);
        }
    };

    // With the protocol crate's traits, clients treat a message of our own like any other.
    (@traits $message:ident own, header $header:literal $(, answered by $response:ident)?) => {
        const _: () = {
            use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
            use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, VersionRange};

            impl Message for $message {
                const VERSIONS: VersionRange = VersionRange { min: Self::API.min, max: Self::API.max };
                const DEPRECATED_VERSIONS: Option<VersionRange> = None;
            }

            impl HeaderVersion for $message {
                fn header_version(_: i16) -> i16 {
                    $header
                }
            }

            impl Encodable for $message {
                fn encode<B: ByteBufMut>(&self, out: &mut B, version: i16) -> anyhow::Result<()> {
                    encode_own(self, version)?.iter().for_each(|piece| out.put_slice(piece));
                    Ok(())
                }

                fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
                    Ok(encode_own(self, version)?.iter().map(bytes::Bytes::len).sum())
                }
            }

            impl Decodable for $message {
                fn decode<B: ByteBuf>(body: &mut B, version: i16) -> anyhow::Result<Self> {
                    decode_own(body, version)
                }
            }

            $(impl kafka_protocol::protocol::Request for $message {
                const KEY: i16 = Self::API.key;
                type Response = $response;
            })?
        };
    };
    (@traits $($of_the_protocol_crate:tt)*) => {};
}

pub(super) use apis;

pub(super) fn encode_own<M: Declared + Value>(message: &M, version: i16) -> Result<VecDeque<Bytes>> {
    ensure!(M::API.serves(version), "the version is not known");
    let mut out = Output::default();
    message.put(&mut out, version);
    Ok(out.into_pieces())
}

pub(super) fn decode_own<M: Declared + Value>(body: &mut impl ByteBuf, version: i16) -> Result<M> {
    ensure!(M::API.serves(version), "the version is not known");
    let mut rest = body.peek_bytes(0..body.remaining());
    let message = M::take(&mut rest, version)?;
    body.advance(body.remaining() - rest.len());
    Ok(message)
}
