//! Counts the fields of a request before it is decoded. An empty item of a list takes two bytes on the wire, and up to
//! some hundred in memory.

use super::methods;
use highwater_admin_api::messages::method;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{Kind, MessageDescriptor};
use tonic::Status;

/// This is enough to name each partition of a large topic.
const FIELDS_MAX: usize = 50_000;
const DEPTH_MAX: usize = 16;

pub(super) fn check_field_count(path: &str, request: &[u8]) -> Result<(), Status> {
    let Some(method) = method(methods::short_name(path)) else { return Ok(()) };
    count(&method.input(), request, &mut { FIELDS_MAX }, DEPTH_MAX).ok_or_else(|| {
        Status::invalid_argument(format!("the request is malformed, or has more than {FIELDS_MAX} fields; split it"))
    })
}

fn count(message: &MessageDescriptor, mut bytes: &[u8], left: &mut usize, depth: usize) -> Option<()> {
    while !bytes.is_empty() {
        *left = left.checked_sub(1)?;
        let (number, wire_type) = decode_key(&mut bytes).ok()?;
        if wire_type != WireType::LengthDelimited {
            skip_field(wire_type, number, &mut bytes, DecodeContext::default()).ok()?;
            continue;
        }
        let length = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
        let content = bytes.split_off(..length)?;
        match message.get_field(number).map(|field| field.kind()) {
            Some(Kind::Message(inner)) => count(&inner, content, left, depth.checked_sub(1)?)?,
            None | Some(Kind::String | Kind::Bytes) => {}
            // A packed list of numbers has at most one for each byte.
            Some(_) => *left = left.checked_sub(content.len())?,
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::admin::{RegisterSchemaRequest, SchemaVersion, SendRecordRequest};
    use prost::Message;

    #[test]
    fn many_empty_items_are_refused_and_a_large_value_is_not() {
        let register = |references: usize| {
            let schema = SchemaVersion { references: vec![Default::default(); references], ..Default::default() };
            let request = RegisterSchemaRequest { schema: Some(schema), normalize: true }.encode_to_vec();
            check_field_count(&methods::path("Schemas/Register"), &request).is_ok()
        };
        assert_eq!([1_000, FIELDS_MAX].map(register), [true, false]);
        let record = SendRecordRequest { value: Some(vec![0; 1 << 20]), ..Default::default() }.encode_to_vec();
        let send = |bytes: &[u8]| check_field_count(&methods::path("Records/Send"), bytes).is_ok();
        assert_eq!([send(&record), send(&record[..1_000])], [true, false]);
    }
}
