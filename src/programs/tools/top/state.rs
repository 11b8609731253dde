//! The choices of the user, and the keys that change them. Pure.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

/// The orders of each list, the default first. Nodes sort topics and clients, by these names.
pub(crate) const TOPIC_SORTS: [&str; 6] = ["rate", "size", "records", "last_write", "partitions", "name"];
pub(crate) const CLIENT_SORTS: [&str; 3] = ["in", "out", "requests"];
pub(crate) const GROUP_SORTS: [&str; 4] = ["lag", "age", "growth", "name"];
pub(crate) const NODE_SORTS: [&str; 4] = ["id", "in", "out", "size"];
const FILTER_BYTES_MAX: usize = 249;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum View {
    #[default]
    Overview,
    Nodes,
    Topics,
    Groups,
    Clients,
    Elections,
}

impl View {
    pub(crate) const ALL: [View; 6] =
        [View::Overview, View::Nodes, View::Topics, View::Groups, View::Clients, View::Elections];
}

/// The contents and the order of the lists. Each sort is an index into its list of orders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Query {
    pub topic_sort: usize,
    pub client_sort: usize,
    pub group_sort: usize,
    pub node_sort: usize,
    /// Part of the names of topics and groups.
    pub filter: String,
    /// The only topic to show; empty for all.
    pub topic: String,
    pub limit: u32,
    pub shows_hour: bool,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub query: Query,
    pub view: View,
    /// The first row that is shown. The screen lowers it if the list is shorter.
    pub scroll: usize,
    /// The rows that fit on the screen.
    pub page_rows: usize,
    pub is_typing: bool,
    pub is_paused: bool,
    pub has_quit: bool,
}

impl State {
    pub(crate) fn press(&mut self, key: KeyEvent) {
        if key.modifiers.contains(KeyModifiers::CONTROL) {
            self.has_quit |= matches!(key.code, KeyCode::Char('c' | 'd'));
            return;
        }
        if self.is_typing {
            return self.edit_filter(key.code);
        }
        let place = self.view as usize;
        match key.code {
            KeyCode::Char('q' | 'Q') => self.has_quit = true,
            KeyCode::Char(digit @ '1'..='6') => self.show(digit as usize - '1' as usize),
            KeyCode::Tab | KeyCode::Right => self.show(place + 1),
            KeyCode::BackTab | KeyCode::Left => self.show(place + View::ALL.len() - 1),
            KeyCode::Down | KeyCode::Char('j') => self.scroll = self.scroll.saturating_add(1),
            KeyCode::Up | KeyCode::Char('k') => self.scroll = self.scroll.saturating_sub(1),
            KeyCode::PageDown => self.scroll = self.scroll.saturating_add(self.page_rows),
            KeyCode::PageUp => self.scroll = self.scroll.saturating_sub(self.page_rows),
            KeyCode::Home => self.scroll = 0,
            KeyCode::End => self.scroll = usize::MAX,
            KeyCode::Char('s') => self.sort_by_next(),
            KeyCode::Char('h') => self.query.shows_hour ^= true,
            KeyCode::Char('p' | ' ') => self.is_paused ^= true,
            KeyCode::Char('/') => self.is_typing = true,
            KeyCode::Esc => self.query.filter.clear(),
            _ => {}
        }
    }

    fn show(&mut self, place: usize) {
        (self.view, self.scroll) = (View::ALL[place % View::ALL.len()], 0);
    }

    fn sort_by_next(&mut self) {
        let (sort, orders) = match self.view {
            View::Overview | View::Topics => (&mut self.query.topic_sort, TOPIC_SORTS.len()),
            View::Nodes => (&mut self.query.node_sort, NODE_SORTS.len()),
            View::Groups => (&mut self.query.group_sort, GROUP_SORTS.len()),
            View::Clients => (&mut self.query.client_sort, CLIENT_SORTS.len()),
            View::Elections => return,
        };
        *sort = (*sort + 1) % orders;
        self.scroll = 0;
    }

    fn edit_filter(&mut self, key: KeyCode) {
        let filter = &mut self.query.filter;
        match key {
            KeyCode::Char(character) if filter.len() < FILTER_BYTES_MAX => filter.push(character),
            KeyCode::Backspace => drop(filter.pop()),
            KeyCode::Esc => filter.clear(),
            _ => {}
        }
        self.is_typing = !matches!(key, KeyCode::Enter | KeyCode::Esc);
        self.scroll = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_switch_and_sort_unless_they_are_typed_into_the_filter() {
        let mut state = State::default();
        "5ss3s/q1".chars().for_each(|key| state.press(KeyCode::Char(key).into()));
        assert_eq!((state.view, state.query.client_sort, state.query.topic_sort), (View::Topics, 2, 1));
        assert_eq!((state.query.filter.as_str(), state.has_quit), ("q1", false));
        for key in [KeyCode::Enter, KeyCode::Left, KeyCode::Left, KeyCode::Left, KeyCode::Char('q')] {
            state.press(key.into());
        }
        assert_eq!((state.view, state.query.filter.as_str(), state.has_quit), (View::Elections, "q1", true));
    }
}
