//! The syntax of `sasl.jaas.config` and of login files, which Java reads with `StreamTokenizer`.
//!
//! An error tells the line and the column but never the text there: after a forgotten quote, any
//! word may be a part of a password.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use ottla_base::common::Secret;

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// One entry: `class flag key=value …;`. The flag has no effect, since Kafka's modules never fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginModule {
    pub(super) class: String,
    options: BTreeMap<String, Secret>,
}

/// The modules of each section of a login file.
pub(super) type LoginFile = BTreeMap<String, Vec<LoginModule>>;

/// Gives the value of a Java system property.
pub(super) type PropertyLookup<'a> = &'a dyn Fn(&str) -> Option<Secret>;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {}, column {}: {reason}", position.line, position.column)]
pub struct JaasError {
    position: Position,
    reason: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Position {
    line: usize,
    column: usize,
}

impl LoginModule {
    /// Reads the value of `sasl.jaas.config`, which holds exactly one module.
    pub(super) fn parse(text: &str) -> Result<Self, JaasError> {
        let mut parser = Parser::new(text, None)?;
        let module = parser.module()?;
        parser
            .expect(&Token::End, "only one login module may stand here, and its `;` came before")?;
        Ok(module)
    }

    pub(super) fn option(&self, key: &str) -> Option<&str> {
        self.options.get(key).map(Secret::expose)
    }

    /// The options whose keys begin with `prefix`, each with the rest of its key.
    pub(super) fn options_with_prefix<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a str)> {
        let options = self.options.iter();
        options.filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value.expose())))
    }
}

/// Reads a login file: `Name { module … };` any number of times. `${name}` in a value is replaced
/// by that property.
pub(super) fn parse_file(text: &str, lookup: PropertyLookup<'_>) -> Result<LoginFile, JaasError> {
    let mut parser = Parser::new(text, Some(lookup))?;
    let mut sections = LoginFile::new();
    while parser.token != Token::End {
        let duplicate = parser.error("a section of this name came before");
        let name = parser
            .text("expected the name of a section, such as KafkaServer, in plain text in UTF-8")?;
        parser.expect(&Token::Symbol('{'), "expected `{` after the name of the section")?;
        let mut modules = Vec::new();
        while !parser.accept(&Token::Symbol('}'))? {
            modules.push(parser.module()?);
        }
        parser.expect(&Token::Symbol(';'), "expected `;` after the section's `}`")?;
        if sections.insert(name.expose().to_owned(), modules).is_some() {
            return Err(duplicate);
        }
    }
    Ok(sections)
}

#[derive(PartialEq, Eq)]
enum Token {
    /// A bare word or a quoted string.
    Text(Secret),
    Symbol(char),
    End,
}

struct Parser<'a> {
    characters: Peekable<Chars<'a>>,
    /// Where the next character stands.
    cursor: Position,
    /// The next token, and where it begins.
    token: Token,
    position: Position,
    lookup: Option<PropertyLookup<'a>>,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, lookup: Option<PropertyLookup<'a>>) -> Result<Self, JaasError> {
        let characters = text.chars().peekable();
        let start = Position { line: 1, column: 1 };
        let mut parser =
            Self { characters, cursor: start, token: Token::End, position: start, lookup };
        parser.advance()?;
        Ok(parser)
    }

    fn module(&mut self) -> Result<LoginModule, JaasError> {
        let class = self.text("expected the class of a login module")?.expose().trim().to_owned();
        let no_flag = self.error("expected required, requisite, sufficient or optional");
        let flag = self.text(no_flag.reason)?;
        if !FLAGS.iter().any(|it| it.eq_ignore_ascii_case(flag.expose())) {
            return Err(no_flag);
        }
        let mut options = BTreeMap::new();
        while !self.accept(&Token::Symbol(';'))? {
            let key = self.text(
                "expected an option, or the `;` that ends the module; a value with signs \
                 other than `_-.$` needs quotes",
            )?;
            self.expect(&Token::Symbol('='), "expected `=`; a key with `@` needs quotes")?;
            let no_property = self.error("the value names a ${property} that KAFKA_OPTS lacks");
            let value = self.text("expected a value; quote one that begins with no letter")?;
            let value = match self.lookup {
                Some(lookup) => expand(value.expose(), lookup).ok_or(no_property)?,
                None => value,
            };
            options.insert(key.expose().to_owned(), value);
        }
        Ok(LoginModule { class, options })
    }

    fn error(&self, reason: &'static str) -> JaasError {
        JaasError { position: self.position, reason }
    }

    fn text(&mut self, reason: &'static str) -> Result<Secret, JaasError> {
        let Token::Text(text) = &mut self.token else { return Err(self.error(reason)) };
        let text = std::mem::take(text);
        self.advance()?;
        Ok(text)
    }

    fn accept(&mut self, token: &Token) -> Result<bool, JaasError> {
        if self.token != *token {
            return Ok(false);
        }
        self.advance().map(|()| true)
    }

    fn expect(&mut self, token: &Token, reason: &'static str) -> Result<(), JaasError> {
        if self.accept(token)? { Ok(()) } else { Err(self.error(reason)) }
    }

    fn advance(&mut self) -> Result<(), JaasError> {
        self.token = loop {
            self.position = self.cursor;
            match self.next_if(|_| true) {
                None => break Token::End,
                Some('\0'..=' ') => {}
                Some('/') if self.next_if(|it| it == '/').is_some() => {
                    while self.next_if(|it| !is_line_end(it)).is_some() {}
                }
                Some('/') if self.next_if(|it| it == '*').is_some() => self.skip_comment()?,
                Some(quote @ ('"' | '\'')) => break Token::Text(self.quoted(quote)?),
                Some(first) if begins_word(first) => {
                    let rest = std::iter::from_fn(|| self.next_if(continues_word));
                    let word: String = std::iter::once(first).chain(rest).collect();
                    break Token::Text(Secret::new(word));
                }
                Some(other) => break Token::Symbol(other),
            }
        };
        Ok(())
    }

    fn next_if(&mut self, is_wanted: impl Fn(char) -> bool) -> Option<char> {
        let character = self.characters.next_if(|it| is_wanted(*it))?;
        self.cursor = match character {
            '\n' => Position { line: self.cursor.line + 1, column: 1 },
            _ => Position { column: self.cursor.column + 1, ..self.cursor },
        };
        Some(character)
    }

    fn skip_comment(&mut self) -> Result<(), JaasError> {
        while let Some(character) = self.next_if(|_| true) {
            if character == '*' && self.next_if(|it| it == '/').is_some() {
                return Ok(());
            }
        }
        Err(self.error("this comment does not end"))
    }

    fn quoted(&mut self, quote: char) -> Result<Secret, JaasError> {
        let mut text = String::new();
        loop {
            let character = match self.next_if(|it| !is_line_end(it)) {
                Some('\\') => self.escaped(),
                Some(character) if character == quote => return Ok(Secret::new(text)),
                other => other,
            };
            text.push(character.ok_or_else(|| self.error("this quote does not end on its line"))?);
        }
    }

    /// Reads what follows a backslash, as C does. An unknown escape stands for its character.
    fn escaped(&mut self) -> Option<char> {
        Some(match self.next_if(|_| true)? {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            first @ '0'..='7' => {
                let digits_max = if first <= '3' { 3 } else { 2 };
                let rest = std::iter::from_fn(|| self.next_if(|it| it.is_digit(8)));
                let digits = std::iter::once(first).chain(rest).take(digits_max);
                char::from(digits.fold(0, |code, digit| code * 8 + (digit as u8 - b'0')))
            }
            other => other,
        })
    }
}

fn is_line_end(character: char) -> bool {
    matches!(character, '\n' | '\r')
}

fn begins_word(character: char) -> bool {
    character.is_ascii_alphabetic() || matches!(character, '_' | '$' | '*' | '\u{a0}'..)
}

fn continues_word(character: char) -> bool {
    begins_word(character) || matches!(character, '0'..='9' | '.' | '-')
}

/// Replaces each `${name}`. As in Java, `${{…}}` and a `${` without its end stay as they are.
fn expand(mut value: &str, lookup: PropertyLookup<'_>) -> Option<Secret> {
    let mut result = String::new();
    while let Some((before, rest)) = value.split_once("${") {
        let is_literal = rest.starts_with('{');
        let Some((name, after)) = rest.split_once(if is_literal { "}}" } else { "}" }) else {
            break;
        };
        result.push_str(before);
        match name {
            _ if is_literal => result.extend(["${", name, "}}"]),
            "/" => result.push('/'),
            _ => result.push_str(lookup(name)?.expose()),
        }
        value = after;
    }
    result.push_str(value);
    Some(Secret::new(result))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lookup(name: &str) -> Option<Secret> {
        (name == "pw").then(|| Secret::new("s3"))
    }

    #[test]
    fn a_value_is_read_as_java_reads_it() {
        for [options, value] in [
            ["k=word-1.x_$", "word-1.x_$"],
            ["k = 'a \"b\"; c=d'", "a \"b\"; c=d"],
            [r#"k="\" k='you';""#, r#"" k='you';"#],
            [r#"k="p\\q""#, r"p\q"],
            [r#"k="p\q""#, "pq"],
            [r#"k="\t\101\0612\477""#, "\tA12'7"],
            [r#"k="""#, ""],
            ["k=first k=last", "last"],
            ["/* k=a; **/ k=\"//b/*\" // k=c\r\n", "//b/*"],
            ["\"user_a@b\"=x k=grün", "grün"],
            [r#"k="${pw}""#, "${pw}"],
        ] {
            let module = LoginModule::parse(&format!("a.B Required {options};")).unwrap();
            assert_eq!((module.class.as_str(), module.option("k")), ("a.B", Some(value)));
        }
    }

    #[test]
    fn an_error_tells_the_place_and_no_text() {
        for [text, error] in [
            ["", "line 1, column 1: expected the class"],
            ["M hunter2;", "line 1, column 3: expected required"],
            ["M required k=hunter2", "line 1, column 21: expected an option"],
            ["M required\n k=2hunter;", "line 2, column 4: expected a value"],
            ["M required k=\"hunter2;\n\";", "line 1, column 14: this quote does not end"],
            ["M required k=\"hunter2\\", "line 1, column 14: this quote does not end"],
            ["M required k=my hunter2;", "line 1, column 24: expected `=`"],
            ["M required k=my/hunter2\n;", "line 1, column 16: expected an option"],
            ["M required k=my;hunter2;", "line 1, column 17: only one login module"],
            ["M required; /* hunter2", "line 1, column 13: this comment does not end"],
        ] {
            let message = LoginModule::parse(text).unwrap_err().to_string();
            assert!(message.starts_with(error) && !message.contains("hunter"), "{message}");
        }
    }

    #[test]
    fn a_login_file_has_sections_and_expands_properties() {
        let text = "// users\r\nKafkaServer {\r\n A required k=\"${pw}${/}${{x}}${y\";\r\n \
                    B optional;\r\n};\r\n/* none */ app.KafkaServer {};";
        let sections = parse_file(text, &lookup).unwrap();
        assert_eq!(sections["KafkaServer"][0].option("k"), Some("s3/${{x}}${y"));
        assert_eq!(sections["KafkaServer"][1].class, "B");
        assert!(sections["app.KafkaServer"].is_empty());
    }

    #[test]
    fn a_faulty_login_file_is_refused() {
        for [text, error] in [
            ["S { A required k=\"${hunter2}\"; };", "line 1, column 18: the value names a $"],
            ["S { A required; }", "line 1, column 18: expected `;`"],
            ["S { A required;", "line 1, column 16: expected the class"],
            ["S {};\nS {};", "line 2, column 1: a section of this name"],
        ] {
            let message = parse_file(text, &lookup).unwrap_err().to_string();
            assert!(message.starts_with(error) && !message.contains("hunter"), "{message}");
        }
    }
}
