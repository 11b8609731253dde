//! Stories of a whole log on a real disk: append, read, crash, recover, truncate, compact, fill up.

mod appending;
mod compacting;
mod damage;
mod first_records;
mod gaps;
mod high_watermarks;
mod inspecting;
mod journaling;
mod keyed_model;
mod many_logs;
mod model;
mod reading;
mod recovering;
mod recovery_points;
mod removing;
mod rolling;
mod shortages;
mod tails;
mod transactions;
