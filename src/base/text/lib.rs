//! Text for people: amounts, times and lists in words, and names from users that must stay text.

pub mod amounts;
pub mod escape;
pub mod quoting;
pub mod times;
pub mod words;
