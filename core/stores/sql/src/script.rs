//! The statements of one round trip, and the values in them.
//!
//! Values are sent as text, because several statements with the protocol's parameters cannot share a
//! round trip. They are only numbers and hexadecimal literals, so nothing needs escaping.

use std::cell::{Cell, RefCell};
use std::fmt::Display;

use leasehold_engine::Name;
use leasehold_engine::raw::AttemptId;

/// The statements that are sent together.
#[derive(Default)]
pub(super) struct Script {
    pub(super) statements: Vec<Statement>,
    /// Ends the transaction that stays open if a statement fails.
    pub(super) rollback: Option<&'static str>,
}

/// How long a request may wait in the server for a row that another session has locked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RowWait {
    None,
    /// For the commits of a few other clients, if the server has so short a timeout.
    Short,
    Long,
}

pub(super) enum Statement {
    Text(String),
    /// One statement that PostgreSQL should plan only once. `$1` stands for the first argument.
    Template {
        text: String,
        arguments: Vec<String>,
        has_array: bool,
    },
    /// Limits how long the later statements wait for a row. It has a text for each [`RowWait`], which may
    /// be empty.
    WaitLimit([String; 3]),
    /// Depends on the response time, which a new client knows only once it has connected.
    Deferred(Box<dyn Fn() -> String + Send + Sync>),
}

impl Script {
    pub(super) fn waits_for_rows(&self) -> bool {
        self.statements.iter().any(|it| matches!(it, Statement::WaitLimit(_)))
    }

    /// Returns the statements with all values written out.
    pub(super) fn to_text(&self, wait: RowWait) -> String {
        let texts = self.statements.iter().map(|statement| statement.to_text(wait));
        texts.filter(|text| !text.is_empty()).collect::<Vec<_>>().join("; ")
    }
}

impl From<String> for Script {
    /// The text may start a transaction.
    fn from(text: String) -> Self {
        Self { statements: vec![Statement::Text(text)], rollback: Some("ROLLBACK") }
    }
}

impl Statement {
    pub(super) fn to_text(&self, wait: RowWait) -> String {
        match self {
            Self::Text(text) => text.clone(),
            Self::Template { text, arguments, .. } => substitute(text, arguments),
            Self::Deferred(text) => text(),
            Self::WaitLimit(texts) => texts[wait as usize].clone(),
        }
    }
}

/// Replaces each `$N::TYPE` in `template`. No name of a table or a schema contains a `$`.
fn substitute(template: &str, arguments: &[String]) -> String {
    let mut parts = template.split('$');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for (number, rest) in parts.filter_map(|part| part.split_once("::")) {
        let number: usize = number.parse().expect("a placeholder");
        text += &format!("({})::{rest}", arguments[number - 1]);
    }
    text
}

/// A value of a column.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Value {
    Bytes(Vec<u8>),
    Text(Option<String>),
    /// An attempt or an owner.
    Id(Option<u128>),
    Number(Option<i128>),
}

impl From<&Name> for Value {
    fn from(name: &Name) -> Self {
        Self::Bytes(name.as_str().into())
    }
}

impl From<AttemptId> for Value {
    fn from(id: AttemptId) -> Self {
        Self::Id(Some(u128::from_be_bytes(*id.as_bytes())))
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(Some(text))
    }
}

impl Value {
    pub(super) fn number(number: impl Into<i128>) -> Self {
        Self::Number(Some(number.into()))
    }

    fn postgres_type(&self) -> &'static str {
        match self {
            Self::Bytes(_) => "bytea",
            Self::Text(_) => "text",
            Self::Id(_) => "bpchar",
            Self::Number(_) => "bigint",
        }
    }

    fn literal(&self, postgres: bool) -> String {
        let bytes = |bytes: &[u8]| {
            let digits = hex::encode(bytes);
            if postgres { format!("decode('{digits}', 'hex')") } else { format!("x'{digits}'") }
        };
        match self {
            Self::Bytes(value) => bytes(value),
            Self::Text(Some(text)) if postgres => {
                format!("convert_from({}, 'UTF8')", bytes(text.as_bytes()))
            }
            Self::Text(Some(text)) => bytes(text.as_bytes()),
            Self::Id(Some(id)) => format!("'{id:032x}'"),
            Self::Number(Some(number)) => number.to_string(),
            Self::Text(None) | Self::Id(None) | Self::Number(None) => "NULL".to_owned(),
        }
    }
}

/// Writes the values of one statement, as literals or as the arguments of a template.
pub(super) struct Values {
    postgres: bool,
    arguments: Option<RefCell<Vec<String>>>,
    has_array: Cell<bool>,
}

impl Values {
    pub(super) fn literals(postgres: bool) -> Self {
        Self { postgres, arguments: None, has_array: Cell::new(false) }
    }

    /// Returns the statement that `write` writes, as a template on PostgreSQL.
    pub(super) fn statement(postgres: bool, write: impl FnOnce(&Self) -> String) -> Statement {
        let values =
            Self { arguments: postgres.then(RefCell::default), ..Self::literals(postgres) };
        let text = write(&values);
        let has_array = values.has_array.get();
        match values.arguments {
            Some(it) => Statement::Template { text, arguments: it.into_inner(), has_array },
            None => Statement::Text(text),
        }
    }

    /// Returns the expression for `value`. The statement must use it, or PostgreSQL cannot tell its type.
    pub(super) fn of(&self, value: impl Into<Value>) -> String {
        let value = value.into();
        let literal = value.literal(self.postgres);
        if self.arguments.is_some() { self.bind(literal, value.postgres_type()) } else { literal }
    }

    pub(super) fn number(&self, number: impl Into<i128>) -> String {
        self.of(Value::number(number))
    }

    /// Returns the condition that `column` has one of `values`, of which there is at least one.
    pub(super) fn any(&self, column: &str, values: impl IntoIterator<Item: Into<Value>>) -> String {
        let values: Vec<Value> = values.into_iter().map(Into::into).collect();
        match &values[..] {
            [value] => format!("{column} = {}", self.of(value.clone())),
            _ if self.postgres => format!("{column} = ANY ({})", self.array(&values)),
            _ => format!("{column} IN ({})", self.list(&values)),
        }
    }

    /// Returns the expression that maps each key in `column` to its value. There is at least one pair.
    pub(super) fn lookup(
        &self,
        column: &str,
        pairs: impl IntoIterator<Item = (impl Into<Value>, impl Into<Value>)>,
    ) -> String {
        let (keys, values): (Vec<Value>, Vec<Value>) =
            pairs.into_iter().map(|(key, value)| (key.into(), value.into())).unzip();
        if values.iter().all(|value| *value == values[0]) {
            self.of(values[0].clone())
        } else if self.postgres {
            format!("({})[array_position({}, {column})]", self.array(&values), self.array(&keys))
        } else {
            let case = |(key, value)| format!("WHEN {} THEN {}", self.of(key), self.of(value));
            let cases: Vec<_> = keys.into_iter().zip(values).map(case).collect();
            format!("CASE {column} {} END", cases.join(" "))
        }
    }

    /// Returns a PostgreSQL array of at least one value.
    pub(super) fn array(&self, values: &[Value]) -> String {
        self.has_array.set(true);
        let literal = format!("ARRAY[{}]", self.list(values));
        self.bind(literal, format_args!("{}[]", values[0].postgres_type()))
    }

    fn list(&self, values: &[Value]) -> String {
        values.iter().map(|value| value.literal(self.postgres)).collect::<Vec<_>>().join(", ")
    }

    fn bind(&self, literal: String, postgres_type: impl Display) -> String {
        let Some(arguments) = &self.arguments else { return format!("{literal}::{postgres_type}") };
        let mut arguments = arguments.borrow_mut();
        arguments.push(literal);
        format!("${}::{postgres_type}", arguments.len())
    }
}
