//! Reads the text of a `.proto` file.

use super::elements::*;
use super::tokens::{Tokens, is_name};
use crate::flaw::{Flaw, brief};

/// Messages within messages, as for `protoc`. The same bound holds within the value of an option.
const NESTING_MAX: usize = 32;
/// The values in all options together. Each is printed on a line of its own, with its indentation.
const CONSTANTS_MAX: usize = 50_000;

pub(super) fn parse(text: &str) -> Result<File, Flaw> {
    let mut parser = Parser { tokens: Tokens::new(text), edition: None, depth: 0, constants: 0 };
    let mut file = File::default();
    if parser.tokens.skip("edition") {
        file.edition = Some(parser.edition()?);
    }
    while !parser.tokens.peek().is_empty() {
        parser.statement(&mut file)?;
    }
    Ok(file)
}

pub(super) fn unknown_edition(name: &str) -> String {
    format!("the edition {name} is not supported; use edition 2023 or 2024, or the syntax proto2 or proto3")
}

struct Parser<'a> {
    tokens: Tokens<'a>,
    edition: Option<u16>,
    depth: usize,
    constants: usize,
}

impl Parser<'_> {
    fn edition(&mut self) -> Result<u16, Flaw> {
        self.tokens.expect("=")?;
        let name = self.tokens.text()?;
        let known = EDITIONS.iter().find(|(year, _)| year.to_string() == name);
        let &(year, _) = known.ok_or_else(|| self.tokens.error(&unknown_edition(&brief(&name))))?;
        self.edition = Some(year);
        self.tokens.expect(";").map(|()| year)
    }

    fn visibility(&mut self) -> Result<&'static str, Flaw> {
        match self.tokens.skip_visibility() {
            "" => Ok(""),
            word => self.since_2024(word.trim_end()).map(|()| word),
        }
    }

    fn since_2024(&self, words: &str) -> Result<(), Flaw> {
        if self.edition >= Some(2024) { Ok(()) } else { Err(self.tokens.error(&format!("{words} needs edition 2024"))) }
    }

    fn statement(&mut self, file: &mut File) -> Result<(), Flaw> {
        let (visibility, tokens) = (self.visibility()?, &mut self.tokens);
        if tokens.skip("message") {
            file.messages.push(Message { visibility, ..self.message()? });
        } else if tokens.skip("enum") {
            file.enums.push(Enum { visibility, ..self.enumeration()? });
        } else if tokens.skip("extend") {
            file.extends.push(self.field_set()?);
        } else if tokens.skip("service") {
            file.services.push(self.service()?);
        } else if tokens.skip("option") {
            file.options.push(self.option()?);
        } else if file.syntax.is_none() && file.edition.is_none() && tokens.skip("syntax") {
            tokens.expect("=")?;
            let syntax = Some(tokens.text()?).filter(|syntax| syntax == "proto2" || syntax == "proto3");
            file.syntax = Some(syntax.ok_or_else(|| tokens.error("the syntax must be proto2 or proto3"))?);
            tokens.expect(";")?;
        } else if file.package.is_none() && tokens.skip("package") {
            let package = file.package.insert(tokens.dotted_name()?.trim_start_matches('.').to_string());
            // The linker looks for each type in each of the parts.
            if package.split('.').count() > NESTING_MAX {
                return Err(tokens.error(&format!("the package has more than {NESTING_MAX} parts")));
            }
            tokens.expect(";")?;
        } else if tokens.skip("import") {
            let modifier =
                ["public ", "weak ", "option "].into_iter().find(|modifier| tokens.skip(modifier.trim_end()));
            file.imports.push((modifier.unwrap_or_default(), tokens.text()?));
            tokens.expect(";")?;
            if modifier == Some("option ") {
                self.since_2024("import option")?;
            }
        } else if tokens.peek() == "edition" {
            return Err(tokens.error("the edition must be the first statement, and takes the place of the syntax"));
        } else if !tokens.skip(";") {
            return Err(tokens.expected("message, enum, import, option or another declaration"));
        }
        Ok(())
    }

    /// Reads members up to the sign `close`.
    fn block(
        &mut self,
        [open, close]: [&str; 2],
        mut member: impl FnMut(&mut Self) -> Result<(), Flaw>,
    ) -> Result<(), Flaw> {
        self.tokens.expect(open)?;
        self.depth += 1;
        if self.depth > NESTING_MAX {
            return Err(self.tokens.error(&format!("it is nested more than {NESTING_MAX} levels deep")));
        }
        while !self.tokens.skip(close) {
            if !self.tokens.skip(";") {
                member(self)?;
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn message(&mut self) -> Result<Message, Flaw> {
        let name = self.tokens.name()?;
        self.body(name)
    }

    fn body(&mut self, name: String) -> Result<Message, Flaw> {
        let mut message = Message { name, ..Message::default() };
        self.block(["{", "}"], |parser| parser.member(&mut message))?;
        Ok(message)
    }

    fn member(&mut self, message: &mut Message) -> Result<(), Flaw> {
        let (visibility, tokens) = (self.visibility()?, &mut self.tokens);
        if tokens.skip_keyword("message", "{") {
            message.messages.push(Message { visibility, ..self.message()? });
        } else if tokens.skip_keyword("enum", "{") {
            message.enums.push(Enum { visibility, ..self.enumeration()? });
        } else if tokens.skip_keyword("oneof", "{") {
            message.oneofs.push(self.field_set()?);
        } else if tokens.skip_keyword("extend", "{") {
            message.extends.push(self.field_set()?);
        } else if tokens.skip("option") {
            message.options.push(self.option()?);
        } else if tokens.skip("reserved") {
            message.reserved.push(self.ranges(FIELD_NUMBER_MAX)?);
        } else if tokens.skip("extensions") {
            message.extensions.push(self.ranges(FIELD_NUMBER_MAX)?);
        } else {
            message.fields.push(self.field()?);
        }
        Ok(())
    }

    fn field(&mut self) -> Result<Field, Flaw> {
        let tokens = &mut self.tokens;
        let label = ["optional", "required", "repeated"].into_iter().find(|label| tokens.skip(label));
        let word = tokens.dotted_name()?;
        let mut kind = FieldKind::Named(word.clone());
        if word == "map" && tokens.skip("<") {
            let key = tokens.name()?;
            tokens.expect(",")?;
            kind = FieldKind::Map { key, value: tokens.dotted_name()? };
            tokens.expect(">")?;
        }
        let name = tokens.name()?;
        tokens.expect("=")?;
        let (number, options) = (tokens.number()?, self.bracketed_options()?);
        if word == "group" && self.tokens.peek() == "{" {
            kind = FieldKind::Group(Box::new(self.body(name.clone())?));
        } else {
            self.tokens.expect(";")?;
        }
        Ok(Field { label, kind, name, number, options })
    }

    fn field_set(&mut self) -> Result<FieldSet, Flaw> {
        let mut set = FieldSet { name: self.tokens.dotted_name()?, ..FieldSet::default() };
        self.block(["{", "}"], |parser| match parser.tokens.skip("option") {
            true => parser.option().map(|option| set.options.push(option)),
            false => parser.field().map(|field| set.fields.push(field)),
        })?;
        Ok(set)
    }

    fn enumeration(&mut self) -> Result<Enum, Flaw> {
        let mut one = Enum { name: self.tokens.name()?, ..Enum::default() };
        self.block(["{", "}"], |parser| {
            if parser.tokens.skip("option") {
                one.options.push(parser.option()?);
            } else if parser.tokens.skip("reserved") {
                one.reserved.push(parser.ranges(i32::MAX)?);
            } else {
                let name = parser.tokens.name()?;
                parser.tokens.expect("=")?;
                one.values.push((name, parser.tokens.number()?, parser.bracketed_options()?));
                parser.tokens.expect(";")?;
            }
            Ok(())
        })?;
        Ok(one)
    }

    fn service(&mut self) -> Result<Service, Flaw> {
        let mut service = Service { name: self.tokens.name()?, ..Service::default() };
        self.block(["{", "}"], |parser| match parser.tokens.skip("option") {
            true => parser.option().map(|option| service.options.push(option)),
            false => parser.method().map(|method| service.methods.push(method)),
        })?;
        Ok(service)
    }

    fn method(&mut self) -> Result<Method, Flaw> {
        let argument = |tokens: &mut Tokens<'_>| {
            tokens.expect("(")?;
            let typed = (tokens.skip("stream"), tokens.dotted_name()?);
            tokens.expect(")").map(|()| typed)
        };
        self.tokens.expect("rpc")?;
        let (name, request) = (self.tokens.name()?, argument(&mut self.tokens)?);
        self.tokens.expect("returns")?;
        let mut method = Method { name, types: [request, argument(&mut self.tokens)?], options: Vec::new() };
        if !self.tokens.skip(";") {
            self.block(["{", "}"], |parser| {
                parser.tokens.expect("option")?;
                parser.option().map(|option| method.options.push(option))
            })?;
        }
        Ok(method)
    }

    /// Reads the rest of `reserved` or `extensions`. Options of extensions only guide `protoc`, and are dropped.
    fn ranges(&mut self, max: i32) -> Result<Vec<Reserved>, Flaw> {
        let (tokens, mut ranges) = (&mut self.tokens, Vec::new());
        while ranges.is_empty() || tokens.skip(",") {
            if tokens.is_at_string() && self.edition.is_some() {
                return Err(tokens.error("editions write reserved names without quotes"));
            } else if tokens.is_at_string() {
                ranges.push(Reserved::Name(tokens.text()?));
                continue;
            } else if self.edition.is_some() && is_name(tokens.peek()) {
                ranges.push(Reserved::Identifier(tokens.name()?));
                continue;
            }
            let first = tokens.number()?;
            let last = match tokens.skip("to") {
                true if tokens.skip("max") => max,
                true => tokens.number()?,
                false => first,
            };
            ranges.push(Reserved::Numbers(first..=last));
        }
        self.bracketed_options()?;
        self.tokens.expect(";").map(|()| ranges)
    }

    fn option(&mut self) -> Result<Setting, Flaw> {
        let setting = self.setting()?;
        self.tokens.expect(";").map(|()| setting)
    }

    fn bracketed_options(&mut self) -> Result<Vec<Setting>, Flaw> {
        let mut options = Vec::new();
        if self.tokens.peek() == "[" {
            self.block(["[", "]"], |parser| {
                options.push(parser.setting()?);
                if parser.tokens.peek() == "]" { Ok(()) } else { parser.tokens.expect(",") }
            })?;
        }
        Ok(options)
    }

    fn setting(&mut self) -> Result<Setting, Flaw> {
        let mut name = String::new();
        for parts in 0.. {
            if parts > NESTING_MAX {
                return Err(self.tokens.error("the name of the option has too many parts"));
            } else if parts > 0 && self.tokens.skip("=") {
                break;
            } else if self.tokens.skip("(") {
                name += &format!("({})", self.tokens.dotted_name()?);
                self.tokens.expect(")")?;
            } else if parts == 0 || self.tokens.peek().starts_with('.') {
                name += self.tokens.word()?;
            } else {
                return Err(self.tokens.expected("="));
            }
        }
        Ok((name, self.constant()?))
    }

    fn constant(&mut self) -> Result<Constant, Flaw> {
        self.constants += 1;
        if self.constants > CONSTANTS_MAX {
            return Err(self.tokens.error(&format!("the options have more than {CONSTANTS_MAX} values")));
        }
        let (mut items, mut fields) = (Vec::new(), Vec::new());
        match self.tokens.peek() {
            "\"" | "'" => self.tokens.string().map(Constant::Text),
            "[" => {
                self.block(["[", "]"], |parser| {
                    items.push(parser.constant()?);
                    parser.tokens.skip(",");
                    Ok(())
                })?;
                Ok(Constant::List(items))
            }
            open @ ("{" | "<") => {
                let signs = [open, if open == "{" { "}" } else { ">" }];
                self.block(signs, |parser| parser.constant_field().map(|field| fields.push(field)))?;
                Ok(Constant::Fields(fields))
            }
            _ => {
                let sign = if !self.tokens.skip("+") && self.tokens.skip("-") { "-" } else { "" };
                Ok(Constant::Word(format!("{sign}{}", self.tokens.word()?)))
            }
        }
    }

    fn constant_field(&mut self) -> Result<Setting, Flaw> {
        let is_extension = self.tokens.skip("[");
        let mut name = self.tokens.dotted_name()?;
        if is_extension {
            // The content of an `Any` is named by a URL.
            while self.tokens.skip("/") {
                name += &format!("/{}", self.tokens.dotted_name()?);
            }
            self.tokens.expect("]")?;
            name = format!("[{name}]");
        }
        self.tokens.skip(":");
        let value = self.constant()?;
        self.tokens.skip(",");
        Ok((name, value))
    }
}
