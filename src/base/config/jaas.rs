//! Reads JAAS, the format of `sasl.jaas.config` and of the file that `java.security.auth.login.config` names.
//!
//! ```text
//! KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret"; };
//! └ section ┘   └ login module: class, flag, options ───────────────────────────────────────────────┘
//! ```

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

/// One login module with its options. It has no `Debug`, because options hold passwords.
#[derive(Clone, PartialEq, Eq)]
pub struct LoginModule {
    pub class: String,
    pub options: BTreeMap<String, String>,
}

/// A syntax error. The message quotes nothing, because the text holds passwords.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid JAAS: expected {0}")]
pub struct JaasError(&'static str);

impl LoginModule {
    /// Returns the class without its package, such as `PlainLoginModule`.
    pub(crate) fn name(&self) -> &str {
        self.class.rsplit('.').next().unwrap_or_default()
    }

    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    /// Returns the names and passwords of the options `user_NAME`, with which a broker checks PLAIN logins.
    pub(crate) fn users(&self) -> impl Iterator<Item = (&str, &str)> {
        self.options.iter().filter_map(|(key, password)| Some((key.strip_prefix("user_")?, password.as_str())))
    }
}

/// Parses a value of `sasl.jaas.config`: at least one login module.
pub fn parse(text: &str) -> Result<Vec<LoginModule>, JaasError> {
    let mut tokens = tokens(text)?.into_iter().peekable();
    let mut modules = vec![module(&mut tokens)?];
    while tokens.peek().is_some() {
        modules.push(module(&mut tokens)?);
    }
    Ok(modules)
}

/// Parses a JAAS file, and returns the login modules of each section, such as `KafkaServer`.
pub(crate) fn parse_file(text: &str) -> Result<BTreeMap<String, Vec<LoginModule>>, JaasError> {
    let mut tokens = tokens(text)?.into_iter().peekable();
    let mut sections = BTreeMap::new();
    while tokens.peek().is_some() {
        let name = word(&mut tokens, "the name of a section, such as KafkaServer")?;
        tokens.next_if_eq(&Token::Sign('{')).ok_or(JaasError("{ after the name of a section"))?;
        let mut modules = Vec::new();
        while tokens.next_if_eq(&Token::Sign('}')).is_none() {
            modules.push(module(&mut tokens)?);
        }
        tokens.next_if_eq(&Token::Sign(';'));
        sections.insert(name, modules);
    }
    Ok(sections)
}

#[derive(PartialEq)]
enum Token {
    Word(String),
    Sign(char),
}

type Tokens = Peekable<std::vec::IntoIter<Token>>;

fn module(tokens: &mut Tokens) -> Result<LoginModule, JaasError> {
    const FLAG: &str = "required, requisite, sufficient or optional after the class of the login module";
    let class = word(tokens, "the class of a login module")?;
    if !["required", "requisite", "sufficient", "optional"].contains(&word(tokens, FLAG)?.to_lowercase().as_str()) {
        return Err(JaasError(FLAG));
    }
    let mut options = BTreeMap::new();
    while tokens.next_if_eq(&Token::Sign(';')).is_none() {
        let name = word(tokens, "an option, or ; at the end of the login module")?;
        tokens.next_if_eq(&Token::Sign('=')).ok_or(JaasError("= after the name of an option"))?;
        options.insert(name, word(tokens, "a value in quotes after =")?);
    }
    Ok(LoginModule { class, options })
}

fn word(tokens: &mut Tokens, expected: &'static str) -> Result<String, JaasError> {
    match tokens.next() {
        Some(Token::Word(word)) => Ok(word),
        _ => Err(JaasError(expected)),
    }
}

fn tokens(text: &str) -> Result<Vec<Token>, JaasError> {
    let (mut chars, mut tokens) = (text.chars().peekable(), Vec::new());
    while let Some(c) = chars.next() {
        match c {
            '=' | ';' | '{' | '}' => tokens.push(Token::Sign(c)),
            '"' | '\'' => tokens.push(Token::Word(quoted(&mut chars, c)?)),
            '/' if chars.next_if_eq(&'*').is_some() => {
                while chars.next().ok_or(JaasError("*/ at the end of a comment"))? != '*'
                    || chars.next_if_eq(&'/').is_none()
                {}
            }
            '/' => while chars.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {},
            _ if c.is_whitespace() || c == '\u{feff}' => {}
            _ => {
                let rest = std::iter::from_fn(|| chars.next_if(|c| !c.is_whitespace() && !"=;{}\"'/".contains(*c)));
                tokens.push(Token::Word(std::iter::once(c).chain(rest).collect()));
            }
        }
    }
    Ok(tokens)
}

/// Reads up to the closing quote, with the escapes of Java's `StreamTokenizer`.
fn quoted(chars: &mut Peekable<Chars<'_>>, quote: char) -> Result<String, JaasError> {
    const UNCLOSED: JaasError = JaasError("a closing quote on the same line");
    let mut text = String::new();
    loop {
        text.push(match chars.next().ok_or(UNCLOSED)? {
            c if c == quote => return Ok(text),
            '\n' | '\r' => return Err(UNCLOSED),
            '\\' => match chars.next().ok_or(UNCLOSED)? {
                first @ '0'..='7' => {
                    let more = std::iter::from_fn(|| chars.next_if(|c| c.is_digit(8)));
                    let digits = std::iter::once(first).chain(more.take(if first <= '3' { 2 } else { 1 }));
                    char::from(digits.fold(0, |code, digit| code * 8 + (digit as u8 - b'0')))
                }
                'a' => '\u{7}',
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\u{b}',
                other => other,
            },
            other => other,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_module_has_options_and_users() {
        let text = r#"a.b.PlainLoginModule Required username=admin user_a-1="x\"; //\\\101" user_bob = 'y';"#;
        let modules = parse(text).unwrap();
        assert_eq!((modules[0].name(), modules[0].option("username")), ("PlainLoginModule", Some("admin")));
        assert_eq!(modules[0].users().collect::<Vec<_>>(), [("a-1", "x\"; //\\A"), ("bob", "y")]);
    }

    #[test]
    fn a_file_has_sections_and_comments() {
        let text =
            "\u{feff}// one\r\nKafkaServer {\r\n a.A required /* x=\"1\" **/;\r\n a.B optional;\r\n};\nClient{};";
        let sections = parse_file(text).unwrap();
        assert_eq!((sections["KafkaServer"].len(), sections["Client"].len()), (2, 0));
        assert!(sections["KafkaServer"][0].options.is_empty());
    }

    #[test]
    fn errors_show_no_password() {
        for text in ["", "A hush;", "A required p=\"hush\"", "A required p=\"hush;", "A required hush;", "/* hush"] {
            assert!(!parse(text).err().unwrap().to_string().contains("hush"), "{text}");
        }
        assert!(parse_file("KafkaServer { A required;").is_err());
    }
}
