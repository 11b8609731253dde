#![no_main]
#![allow(clippy::disallowed_methods, reason = "the macro of libfuzzer-sys creates a file")]
highwater_fuzz::target!(schemas);
