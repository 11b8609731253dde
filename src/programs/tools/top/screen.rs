//! Draws the live view: the cluster's state, three charts, the lists of the chosen view, and the keys.

use super::source::Snapshot;
use super::state::{State, View};
use super::tables::{self, Listing};
use highwater_proto::admin::TrafficSample;
use highwater_text::amounts::{bytes, duration};
use highwater_text::escape::escaped;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Style, Stylize};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Paragraph, Sparkline, Tabs};

/// A lower screen has no room for the charts.
const CHARTS_ROWS_MIN: u16 = 20;
const KEYS: &str = "1-6 view  s sort  ↑↓ scroll  / filter  h hour  p pause  q quit";

/// `problem` says why the snapshot is old, if it is.
pub(crate) fn draw(frame: &mut Frame<'_>, snapshot: &Snapshot, state: &mut State, problem: Option<&str>, now_ms: i64) {
    let chart_rows = match frame.area().height {
        ..CHARTS_ROWS_MIN => 1,
        height => (height / 6).min(9),
    };
    let rows = [1, chart_rows, 1].map(Constraint::Length);
    let rows = Layout::vertical([rows[0], rows[1], rows[2], Constraint::Fill(1), Constraint::Length(1)]);
    let [head, charts, tabs, body, foot] = rows.areas(frame.area());

    let (health, needs_attention) = tables::health(snapshot);
    let health = match problem {
        Some(problem) => format!("NOT UPDATED: {}", escaped(problem)).red().bold(),
        None if needs_attention => health.yellow(),
        None => health.green(),
    };
    frame.render_widget(Line::from(vec!["Highwater  ".bold(), health]), head);
    draw_charts(frame, charts, snapshot);
    let names = (1..).zip(View::ALL).map(|(key, view)| format!("{key} {view:?}"));
    frame.render_widget(Tabs::new(names).select(state.view as usize).divider(""), tabs);
    let listings = tables::all(snapshot, &state.query, now_ms);
    let lines = match listings.iter().find(|listing| listing.view == state.view) {
        Some(listing) => {
            state.page_rows = usize::from(body.height).saturating_sub(2);
            state.scroll = state.scroll.min(listing.rows.len().saturating_sub(state.page_rows));
            lines_of(listing, state.scroll, state.page_rows)
        }
        None => overview(&listings, usize::from(body.height)),
    };
    let is_cut: Vec<bool> = lines.iter().map(|line| line.width() > usize::from(body.width)).collect();
    frame.render_widget(Paragraph::new(lines), body);
    // A number that has lost its last digits must not look like a smaller one.
    for (row, _) in body.rows().zip(is_cut).filter(|(_, is_cut)| *is_cut) {
        frame.render_widget(Line::from("…").right_aligned(), row);
    }
    frame.render_widget(footer(snapshot, state), foot);
}

fn draw_charts(frame: &mut Frame<'_>, area: Rect, snapshot: &Snapshot) {
    type Chart = (fn(&TrafficSample) -> f64, fn(f64) -> String, Color);
    let charts: [Chart; 3] = [
        (|sample| sample.rates.unwrap_or_default().bytes_in, bytes, Color::Cyan),
        (|sample| sample.rates.unwrap_or_default().bytes_out, bytes, Color::Blue),
        (|sample| sample.produce_p99_ms.unwrap_or(0.0), duration, Color::Magenta),
    ];
    let titles = tables::load(snapshot);
    if area.height < 3 {
        return frame.render_widget(Line::from(titles.join("; ")), area);
    }
    let areas: [Rect; 3] = Layout::horizontal([Constraint::Fill(1); 3]).areas(area);
    for ((area, title), (value, unit, color)) in areas.into_iter().zip(titles).zip(charts) {
        let width = usize::from(area.width.saturating_sub(2)).max(1);
        let values: Vec<f64> = snapshot.traffic.history.iter().map(value).collect();
        // Single seconds get a column each. A column of the hour is the highest of its samples.
        let step_ms = snapshot.traffic.step_ms;
        let per_column = if step_ms > 1_000 { 360usize.div_ceil(width) } else { 1 };
        let highest = |values: &[f64]| values.iter().copied().fold(0.0, f64::max);
        let mut columns: Vec<f64> = values.rchunks(per_column).take(width).map(highest).collect();
        columns.resize(width, 0.0);
        let span = duration(((width * per_column) as u64 * step_ms / 1_000).min(3_600) * 1_000);
        let scale = Line::from(format!("{span}, peak {}", unit(highest(&columns)))).right_aligned();
        let title = if title.len() > width { title.split(", ").next().unwrap_or_default() } else { title.as_str() };
        let block = Block::bordered().border_style(Style::new().dim()).title(title.not_dim()).title_bottom(scale);
        let data = columns.iter().rev().map(|value| (value * 1_000.0) as u64);
        frame.render_widget(Sparkline::default().block(block).data(data).style(color), area);
    }
}

/// Shares the height among all lists, one row at a time. A low screen leaves out the empty lists, and then the last.
fn overview(listings: &[Listing], height: usize) -> Vec<Line<'_>> {
    let is_roomy = height >= 5 * listings.len();
    let shown: Vec<&Listing> = listings.iter().filter(|listing| is_roomy || !listing.rows.is_empty()).collect();
    let mut rows = vec![0; shown.len()];
    let mut free = height.saturating_sub(shown.len() * if is_roomy { 3 } else { 2 });
    for round in 0..height {
        for (rows, listing) in rows.iter_mut().zip(&shown) {
            if free > 0 && round < listing.rows.len() {
                *rows += 1;
                free -= 1;
            }
        }
    }
    let gap = is_roomy.then(Line::default);
    shown.into_iter().zip(rows).flat_map(|(one, rows)| gap.clone().into_iter().chain(lines_of(one, 0, rows))).collect()
}

fn lines_of(listing: &Listing, skip: usize, rows: usize) -> Vec<Line<'_>> {
    let mut title = Line::from(listing.title.as_str().bold());
    if listing.rows.is_empty() {
        return vec![title, Line::from(listing.if_empty).dim()];
    }
    if rows < listing.rows.len() {
        title.push_span(format!("  rows {}-{} of {}", skip + 1, skip + rows, listing.rows.len()).dim());
    }
    let shown = listing.rows.iter().skip(skip).take(rows).map(|(row, needs_attention)| {
        if *needs_attention { Line::from(row.as_str()).yellow() } else { Line::from(row.as_str()) }
    });
    [title, Line::from(listing.head.as_str()).dim()].into_iter().chain(shown).collect()
}

fn footer(snapshot: &Snapshot, state: &State) -> Line<'static> {
    let filter = escaped(&state.query.filter);
    if state.is_typing {
        return Line::from(vec![Span::from(format!("filter: {filter}▏")), "  Enter keeps it, Esc clears it".dim()]);
    }
    let notes = [
        state.is_paused.then(|| "PAUSED  ".yellow().bold()),
        (!filter.is_empty()).then(|| format!("filter: {filter} (Esc)  ").yellow()),
        Some(format!("{KEYS}  via node {}", snapshot.cluster.answered_by).dim()),
    ];
    notes.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::admin::{ClientTraffic, Rates};
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    fn shown(snapshot: &Snapshot, view: View, (width, height): (u16, u16)) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        let mut state = State { view, scroll: usize::MAX, ..State::default() };
        terminal.draw(|frame| draw(frame, snapshot, &mut state, None, 0)).unwrap();
        terminal.backend().buffer().content().iter().map(|cell| cell.symbol()).collect()
    }

    #[test]
    fn every_view_fits_any_screen_and_names_stay_text() {
        let mut snapshot = Snapshot::default();
        let rates = Some(Rates { bytes_in: 2_048.0, ..Rates::default() });
        snapshot.traffic.history = vec![TrafficSample { rates, ..TrafficSample::default() }; 300];
        let client = |number| ClientTraffic { client_id: format!("\x1b[2J{number}"), rates, ..Default::default() };
        snapshot.clients.clients = (0..100).map(client).collect();
        for size in [(0, 0), (1, 1), (3, 30), (80, 5), (80, 24), (250, 70)] {
            assert!(View::ALL.iter().all(|view| !shown(&snapshot, *view, size).contains('\x1b')));
        }
        let clients = shown(&snapshot, View::Clients, (80, 24));
        assert!(clients.contains(r"\u{1b}[2J99  2.0 KiB") && clients.contains("rows 86-100 of 100"), "{clients}");
    }
}
