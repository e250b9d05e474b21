//! Python: frozen dataclasses and string enums. Durations are seconds, and times are `datetime`.

use heck::{ToShoutySnakeCase, ToSnakeCase};

use crate::model::{Definition, Field, Message, Model, Type};
use crate::{NOTICE, join};

const RECORDS_HEADER: &str = r#""""The values that calls return. Durations are in seconds, and times are in UTC."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from leasehold.errors import LockError
"#;

const PROTOCOL_HEADER: &str = r#""""Encodes the messages to the native module, and decodes their results."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import Any, Generic, Literal, NotRequired, TypeAlias, TypedDict, TypeVar

from leasehold import records
from leasehold.errors import LockError, from_failure

_T = TypeVar("_T")
_encode = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode

#: The JSON of a response or an event, and the byte strings that it refers to.
Payload: TypeAlias = tuple[str, bytes]


def _time(seconds: float) -> datetime:
    # Another process may have stored a time after the year 9999, which `datetime` rejects.
    return datetime.fromtimestamp(min(seconds, 253_402_300_799), UTC)


class _Message:
    __slots__ = ("data", "json", "name")

    def __init__(self, name: str, fields: dict[str, object], data: bytes | None = None) -> None:
        self.name = name
        self.json = _encode(fields)
        self.data = data or b""


class _MessageWithResult(_Message, Generic[_T]):
    __slots__ = ("_convert",)

    def __init__(
        self,
        name: str,
        fields: dict[str, object],
        convert: Callable[[Any, bytes], _T],
        data: bytes | None = None,
    ) -> None:
        super().__init__(name, fields, data)
        self._convert = convert

    def decode(self, payload: Payload) -> _T:
        text, data = payload
        return self._convert(json.loads(text), data)


class Spec(_Message):
    __slots__ = ()


class Acquisition(_Message):
    __slots__ = ()


class Request(_MessageWithResult[_T]):
    __slots__ = ()


class Topic(_MessageWithResult[_T]):
    __slots__ = ()
"#;

/// The records that report an outcome, each with the expression for success. Without a `__bool__`,
/// `if result:` would also be true for a failure.
const SUCCESS: &[(&str, &str)] = &[
    ("ReleaseStatus", r#"self in ("released", "pending")"#),
    ("RequestReleaseResult", r#"self.status != "still_held""#),
    ("StoreHealth", "self.error is None"),
];

fn bool_method(record: &str) -> String {
    let success = SUCCESS.iter().filter(|(name, _)| *name == record);
    join(success, "", |(_, expression)| {
        format!(
            "\n    def __bool__(self) -> bool:\n        \"\"\"Returns ``{expression}``.\"\"\"\n        \
             return {expression}\n"
        )
    })
}

pub(crate) fn records(model: &Model) -> String {
    let record = |record: &Definition| {
        let Definition { name, doc, .. } = record;
        let fields = join(&record.fields, "", |Field { name, doc, of }| {
            let comment = join(doc.lines(), "", |line| format!("    #: {line}\n"));
            if record.is_enum {
                format!("{comment}    {} = \"{name}\"\n", name.to_shouty_snake_case())
            } else {
                format!("{comment}    {name}: {}\n", output_type(of, ""))
            }
        });
        let head = if record.is_enum {
            format!("class {name}(StrEnum)")
        } else {
            format!("@dataclass(frozen=True, slots=True)\nclass {name}")
        };
        format!("\n\n{head}:\n{}\n{fields}{}", docstring(doc), bool_method(name))
    };
    format!("# {NOTICE}\n{RECORDS_HEADER}{}", join(&model.records, "", record))
}

pub(crate) fn protocol(model: &Model) -> String {
    let inputs = join(&model.inputs, "", input);
    let decoders = join(&model.records, "", decoder);
    let messages = join(&model.messages, "", message);
    format!("# {NOTICE}\n{PROTOCOL_HEADER}{inputs}{messages}{decoders}")
}

fn input(input: &Definition) -> String {
    let Definition { name, doc, fields, .. } = input;
    if input.is_enum {
        // stubtest rejects an alias of one `Literal` with multiple values.
        let values = join(fields, " | ", |variant| format!("Literal[\"{}\"]", variant.name));
        return format!("\n\n{name}: TypeAlias = {values}\n");
    }
    let fields = join(fields, "", |Field { name, of, .. }| {
        if of.is_optional() {
            format!("    {name}: NotRequired[{}]\n", input_type(of))
        } else {
            format!("    {name}: {}\n", input_type(of))
        }
    });
    format!("\n\nclass {name}(TypedDict):\n{}\n{fields}", docstring(doc))
}

fn message(Message { kind, input, output }: &Message) -> String {
    let Definition { name, doc, fields, .. } = input;
    let parameters = join(fields, "", |Field { name, of, .. }| {
        format!(", {name}: {}{}", input_type(of), if of.is_optional() { " = None" } else { "" })
    });
    let parameters = if fields.is_empty() { parameters } else { format!("*{parameters}") };
    let values = join(fields, ", ", |Field { name, of, .. }| match of {
        Type::Bytes => format!("\"{name}\": (0, len({name}))"),
        Type::Optional(of) if matches!(**of, Type::Bytes) => {
            format!("\"{name}\": None if {name} is None else (0, len({name}))")
        }
        _ => format!("\"{name}\": {name}"),
    });
    let (result, convert) = output.as_ref().map_or_else(Default::default, |of| {
        (
            format!("[{}]", output_type(of, "records.")),
            format!(", lambda v, b: {}", decode(of, "v")),
        )
    });
    let data = input.bytes().map(|field| format!(", {}", field.name)).unwrap_or_default();
    let function = name.to_snake_case();
    let doc = docstring(doc);
    format!(
        "\n\ndef {function}({parameters}) -> {kind}{result}:\n\
         {doc}    return {kind}(\"{name}\", {{{values}}}{convert}{data})\n"
    )
}

fn decoder(record: &Definition) -> String {
    let name = &record.name;
    let function = record.name.to_snake_case();
    let arguments = if record.is_enum {
        "v".to_owned()
    } else {
        join(&record.fields, ", ", |it| decode(&it.of, &format!("v[\"{}\"]", it.name)))
    };
    format!(
        "\n\ndef _{function}(v: Any, b: bytes) -> records.{name}:\n    return records.{name}({arguments})\n"
    )
}

/// In the generated code, `b` has the bytes of the payload.
fn decode(of: &Type, value: &str) -> String {
    match of {
        Type::Bytes => format!("b[slice(*{value})]"),
        Type::Timestamp => format!("_time({value})"),
        Type::Failure => format!("from_failure({value})"),
        Type::Named(name) => format!("_{}({value}, b)", name.to_snake_case()),
        Type::List(item) => format!("tuple({} for x in {value})", decode(item, "x")),
        Type::Optional(of) if decode(of, value) != value => {
            format!("None if {value} is None else {}", decode(of, value))
        }
        _ => value.to_owned(),
    }
}

fn input_type(of: &Type) -> String {
    match of {
        Type::List(item) => format!("Sequence[{}]", input_type(item)),
        of => output_type(of, ""),
    }
}

fn output_type(of: &Type, module: &str) -> String {
    match of {
        Type::Unit => "None".into(),
        Type::Bool => "bool".into(),
        Type::Int32 | Type::Int64 => "int".into(),
        Type::Float | Type::Seconds => "float".into(),
        Type::Timestamp => "datetime".into(),
        Type::String => "str".into(),
        Type::Bytes => "bytes".into(),
        Type::Failure => "LockError".into(),
        Type::Named(name) => format!("{module}{name}"),
        Type::Optional(of) => format!("{} | None", output_type(of, module)),
        Type::List(item) => format!("tuple[{}, ...]", output_type(item, module)),
    }
}

fn docstring(doc: &str) -> String {
    format!("    \"\"\"{}\"\"\"\n", doc.replace('\n', "\n    "))
}
