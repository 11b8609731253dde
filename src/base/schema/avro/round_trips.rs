//! Decodes random values of random schemas, and encodes the JSON again.

use crate::Schema;
use crate::framing::put_zigzag;
use crate::source::Format::Avro;
use crate::testing::payload;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

/// A schema in which `#` stands for a fresh name, with a value as a serializer writes it.
type Sample = (String, Vec<u8>);

fn zigzag(number: impl TryInto<i64>) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_zigzag(&mut bytes, number.try_into().ok().unwrap());
    bytes
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&zigzag(bytes.len()), bytes].concat()
}

fn plain() -> impl Strategy<Value = Sample> {
    let of = |name: &str, bytes: Vec<u8>| (format!("'{name}'"), bytes);
    let logical = |kind: &str, name: &str| format!("{{'type':'{kind}','logicalType':'{name}'}}");
    let long = || (any::<i64>(), 0..64).prop_map(|(number, shift)| number >> shift);
    let decimal = || (any::<i128>(), 0..128, 0..40_u8).prop_map(|(number, shift, scale)| (number >> shift, scale));
    // Random bits are seldom a NaN, an infinity or a zero.
    let double = prop_oneof![
        any::<u64>(),
        any::<u64>().prop_map(|bits| bits | 0x7ff << 52),
        (0..64).prop_map(|n| u64::MAX << n)
    ];
    let float =
        prop_oneof![any::<u32>(), any::<u32>().prop_map(|bits| bits | 0xff << 23), (0..32).prop_map(|n| u32::MAX << n)];
    prop_oneof![
        Just(of("null", Vec::new())),
        any::<bool>().prop_map(move |value| of("boolean", vec![value.into()])),
        any::<i32>().prop_map(move |number| of("int", zigzag(number))),
        long().prop_map(move |number| of("long", zigzag(number))),
        float.prop_map(move |bits: u32| of("float", bits.to_le_bytes().into())),
        double.prop_map(move |bits: u64| of("double", bits.to_le_bytes().into())),
        "(?s).{0,5}|NaN|12|2020-01-01".prop_map(move |text| of("string", sized(text.as_bytes()))),
        vec(any::<u8>(), 0..5).prop_map(move |bytes| of("bytes", sized(&bytes))),
        any::<[u8; 2]>().prop_map(|bytes| ("{'type':'fixed','name':'#','size':2}".into(), bytes.into())),
        (0..2).prop_map(|place| ("{'type':'enum','name':'#','symbols':['NaN','int']}".into(), zigzag(place))),
        (any::<i32>(), 0..32).prop_map(move |(days, shift)| (logical("int", "date"), zigzag(days >> shift))),
        (long(), "timestamp-(millis|micros|nanos)")
            .prop_map(move |(time, name)| (logical("long", &name), zigzag(time))),
        (decimal(), any::<bool>()).prop_map(|((number, scale), is_fixed): ((i128, u8), _)| {
            let (all, rest) = (number.to_be_bytes(), format!("'logicalType':'decimal','precision':40,'scale':{scale}"));
            let spare = (number.leading_zeros().max(number.leading_ones()) as usize - 1) / 8;
            match is_fixed {
                true => (format!("{{'type':'fixed','name':'#','size':16,{rest}}}"), all.into()),
                false => (format!("{{'type':'bytes',{rest}}}"), sized(&all[spare..])),
            }
        }),
    ]
}

fn sample() -> impl Strategy<Value = Sample> {
    let block = |items: Vec<Vec<u8>>| match items.len() {
        0 => vec![0],
        count => [zigzag(count), items.concat(), vec![0]].concat(),
    };
    plain().prop_recursive(4, 24, 4, move |inner| {
        let field_name = ["array", "map", "long", "null"];
        prop_oneof![
            (inner.clone(), 0..3_usize).prop_map(move |((text, bytes), count)| {
                (format!("{{'type':'array','items':{text}}}"), block(vec![bytes; count]))
            }),
            (inner.clone(), btree_set("map|int|N1|.?", 0..3)).prop_map(move |((text, bytes), keys)| {
                let entries = keys.iter().map(|key| [sized(key.as_bytes()), bytes.clone()].concat());
                (format!("{{'type':'map','values':{text}}}"), block(entries.collect()))
            }),
            vec(inner.clone(), 0..4).prop_map(move |parts| {
                let fields =
                    parts.iter().zip(field_name).map(|((text, _), name)| format!("{{'name':'{name}','type':{text}}}"));
                let text = format!("{{'type':'record','name':'#','fields':[{}]}}", Vec::from_iter(fields).join(","));
                (text, parts.into_iter().flat_map(|(_, bytes)| bytes).collect())
            }),
            (vec(inner, 1..5), any::<prop::sample::Index>()).prop_map(|(mut branches, chosen)| {
                // A union has no union, and each type without a name only once.
                let mut kinds = std::collections::BTreeSet::new();
                branches.retain(|(text, _)| {
                    let kind = text.trim_start_matches("{'type':").split('\'').nth(1).unwrap_or_default();
                    !text.starts_with('[')
                        && (["record", "enum", "fixed"].contains(&kind) || kinds.insert(kind.to_string()))
                });
                branches.extend(kinds.insert("null".into()).then(|| ("'null'".to_string(), Vec::new())));
                let (place, texts) =
                    (chosen.index(branches.len()), Vec::from_iter(branches.iter().map(|(text, _)| &**text)));
                (format!("[{}]", texts.join(",")), [&zigzag(place), &branches[place].1[..]].concat())
            }),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn the_json_of_a_value_gives_the_same_bytes((text, bytes) in sample()) {
        let text = format!("{{'type':'record','name':'#','fields':[{{'name':'a','type':{text}}}]}}");
        let named = text.split('#').enumerate().map(|(n, part)| if n == 0 { part.into() } else { format!("N{n}{part}") });
        let schema = Schema::parse(Avro, &String::from_iter(named).replace('\'', "\""), &[]).unwrap();
        let json = schema.to_json(payload(&bytes)).unwrap();
        prop_assert_eq!(schema.payload_of(&json, None), Ok(bytes), "{}", json);
    }
}
