//! Puts keys, values and headers into JSON without loss.

use serde_json::{Value, json};

/// Puts the bytes into a JSON object. If they are no text, they become hexadecimal digits under another name.
pub fn put(object: &mut Value, name: &str, bytes: Option<&[u8]>) {
    match bytes.map(|bytes| std::str::from_utf8(bytes).map_err(|_| bytes)) {
        None => object[name] = Value::Null,
        Some(Ok(text)) => object[name] = json!(text),
        Some(Err(bytes)) => object[format!("{name}_hex")] = json!(hex(bytes)),
    }
}

/// Puts a record's headers into a JSON object. They are a list, because keys may repeat.
pub fn put_headers<'a>(object: &mut Value, headers: impl Iterator<Item = (impl AsRef<str>, Option<&'a [u8]>)>) {
    let headers = headers.map(|(key, value)| {
        let mut header = json!({ "key": key.as_ref() });
        put(&mut header, "value", value);
        header
    });
    object["headers"] = headers.collect();
}

pub fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}
