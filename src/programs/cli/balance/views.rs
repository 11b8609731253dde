//! Prints the balancer's status and plans.

use crate::output::{self, Format, Table, list};
use crate::{cells, json};
use highwater_proto::admin::{BalanceMove, BrokerLoad, DescribeBalanceResponse};
use highwater_text::words::plural;
use highwater_text::{amounts, times};
use serde_json::{Value, json};

/// Returns a text such as "12 moves with 3.5 GiB to copy".
pub(crate) fn work(moves: u32, bytes: i64) -> String {
    let noun = plural(moves as usize, "move");
    format!("{} {noun} with {} to copy", amounts::thousands(moves.into()), amounts::bytes(bytes))
}

pub(crate) fn status(described: &DescribeBalanceResponse, format: Format) -> anyhow::Result<()> {
    let DescribeBalanceResponse { enabled, applying, state, moves_left, bytes_left, recent, .. } = described;
    if format == Format::Json {
        return output::json(&json!({
            "enabled": enabled, "applying": applying, "state": state, "moves_left": moves_left,
            "bytes_left": bytes_left, "recent": Value::from_iter(recent.iter().map(move_json)),
        }));
    }
    let request = if *applying { "; `balance apply` is at work" } else { "" };
    output::line(format!("balancer  {}{request}", if *enabled { "on" } else { "off" }))?;
    output::line(format!("state     {state}"))?;
    if *moves_left > 0 {
        output::line(format!("left      {}", work(*moves_left, *bytes_left)))?;
    }
    if recent.is_empty() {
        return Ok(());
    }
    output::line("")?;
    let mut table = Table::new(&["began (UTC)", "is", "partition", "from", "to", "copy", "reason"]);
    for made in recent {
        let began = output::or_dash(made.began_ms.map(times::shown));
        table.row([vec![began, outcome(made).to_string()], cells(made)].concat());
    }
    table.print()
}

pub(crate) fn plan(described: &DescribeBalanceResponse, format: Format) -> anyhow::Result<()> {
    let DescribeBalanceResponse { enabled, planned, planned_moves, planned_bytes, brokers, remarks, .. } = described;
    if format == Format::Json {
        return output::json(&json!({
            "enabled": enabled, "planned_moves": planned_moves, "planned_bytes": planned_bytes, "remarks": remarks,
            "brokers": json::list(brokers),
            "planned": Value::from_iter(planned.iter().map(move_json)),
        }));
    }
    let mut table = Table::new(&["broker", "replicas", "leaders", "size"]);
    for broker in brokers {
        let change = |show: fn(BrokerLoad) -> String| {
            let [now, then] = [broker.now, broker.planned].map(|load| show(load.unwrap_or_default()));
            if now == then { now } else { format!("{now} → {then}") }
        };
        table.row(cells![
            broker.broker,
            change(|load| load.replicas.to_string()),
            change(|load| load.leaders.to_string()),
            change(|load| amounts::bytes(load.bytes))
        ]);
    }
    table.print()?;
    output::line("")?;
    if !planned.is_empty() {
        let mut table = Table::new(&["partition", "from", "to", "copy", "reason"]);
        planned.iter().for_each(|next| table.row(cells(next)));
        table.print()?;
        let more = (*planned_moves as usize).saturating_sub(planned.len());
        if more > 0 {
            output::line(format!("… and {more} more; --limit lists them"))?;
        }
        output::line("")?;
    }
    remarks.iter().try_for_each(|remark| output::line(format!("note: {remark}")))?;
    output::line(match *planned_moves {
        0 if !remarks.is_empty() => "nothing more can move".to_string(),
        0 => "nothing to move: the brokers are as even as the tolerance asks, or as racks and sizes allow".to_string(),
        moves => format!("{}; `highwater balance apply` begins them", work(moves, *planned_bytes)),
    })
}

fn cells(shown: &BalanceMove) -> Vec<String> {
    let name = format!("{}-{}", shown.topic, shown.partition);
    vec![name, list(&shown.from), list(&shown.to), amounts::bytes(shown.bytes), shown.reason.clone()]
}

fn outcome(shown: &BalanceMove) -> &'static str {
    match (shown.began_ms, shown.ended_ms) {
        (None, _) => "planned",
        (Some(_), None) => "running",
        (Some(_), Some(_)) if shown.cancelled => "cancelled",
        (Some(_), Some(_)) => "complete",
    }
}

fn move_json(shown: &BalanceMove) -> Value {
    json::with(shown, json!({ "state": outcome(shown) }))
}
