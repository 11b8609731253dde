//! A problem in a schema or a value, with the field that has it.

use std::borrow::Cow;
use std::fmt;

const NAME_BYTES_MAX: usize = 120;
const PATH_BYTES_MAX: usize = 400;
const PROBLEM_BYTES_MAX: usize = 600;

/// Displayed as `Order.items[2].price: the problem`. It is boxed, because every step of a check returns a `Result`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flaw(Box<Parts>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Parts {
    path: String,
    problem: String,
    is_limit: bool,
}

impl Flaw {
    #[cold]
    pub fn new(problem: impl AsRef<str>) -> Flaw {
        let problem = cut(problem.as_ref(), PROBLEM_BYTES_MAX).into_owned();
        Flaw(Box::new(Parts { path: String::new(), problem, is_limit: false }))
    }

    /// Returns a flaw that ends a walk before its result is known.
    #[cold]
    pub(crate) fn limit(problem: impl AsRef<str>) -> Flaw {
        let mut flaw = Flaw::new(problem);
        flaw.0.is_limit = true;
        flaw
    }

    /// Tells whether a limit of depth or work was reached. The value may then fit its schema.
    pub fn is_limit(&self) -> bool {
        self.0.is_limit
    }

    /// Puts a field's name, or an index such as `[2]`, in front of the path. A long path loses its middle.
    #[cold]
    pub(crate) fn within(mut self, part: &str) -> Flaw {
        let path = &mut self.0.path;
        if path.len() > PATH_BYTES_MAX {
            *path = format!("…{}", &path[path.ceil_char_boundary(path.len() - PATH_BYTES_MAX / 2)..]);
        }
        let dot = if path.is_empty() || path.starts_with('[') || part.is_empty() { "" } else { "." };
        *path = format!("{}{dot}{path}", brief(part));
        self
    }

    #[cold]
    pub(crate) fn at_index(self, index: impl fmt::Display) -> Flaw {
        self.within(&format!("[{index}]"))
    }
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0 {
            Parts { path, problem, .. } if path.is_empty() => f.write_str(problem),
            Parts { path, problem, .. } => write!(f, "{path}: {problem}"),
        }
    }
}

impl std::error::Error for Flaw {}

/// Shortens a name or a value for a message.
pub(crate) fn brief(text: &str) -> Cow<'_, str> {
    cut(text, NAME_BYTES_MAX)
}

fn cut(text: &str, bytes_max: usize) -> Cow<'_, str> {
    match text.len() > bytes_max {
        true => format!("{}…", &text[..text.floor_char_boundary(bytes_max)]).into(),
        false => text.into(),
    }
}
