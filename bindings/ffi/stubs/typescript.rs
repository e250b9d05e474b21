//! TypeScript: read-only interfaces and unions of strings. Durations are milliseconds.

use heck::ToLowerCamelCase;

use crate::model::{Definition, Field, Message, Model, Type};
use crate::{NOTICE, block_comment, join};

const RECORDS_HEADER: &str = r#"/** The values that calls return. Durations are in milliseconds. */

import type { LockError } from "./errors.js";
"#;

const PROTOCOL_HEADER: &str = r#"/** Encodes the messages to the native module, and decodes their results. */

import { type LockError, fromFailure } from "./errors.js";
import type * as records from "./records.js";

interface Message<Kind> {
  readonly kind: Kind;
  readonly name: string;
  readonly json: string;
  readonly bytes?: Uint8Array | undefined;
}
export type Spec = Message<"Spec">;
export type Acquisition = Message<"Acquisition">;
export type Request<T> = Message<"Request"> & { convert(value: any, bytes: Uint8Array): T };
export type Topic<T> = Message<"Topic"> & { convert(value: any, bytes: Uint8Array): T };
"#;

pub(crate) fn records(model: &Model) -> String {
    let record = |record: &Definition| {
        definition(record, |Field { name, of, .. }| {
            format!("{}: {}", name.to_lower_camel_case(), type_name(of, ""))
        })
    };
    format!("// {NOTICE}\n{RECORDS_HEADER}{}", join(&model.records, "", record))
}

pub(crate) fn protocol(model: &Model) -> String {
    let inputs = join(&model.inputs, "", |input| definition(input, input_field));
    let decoders = join(&model.records, "", decoder);
    let messages = join(&model.messages, "", message);
    format!("// {NOTICE}\n{PROTOCOL_HEADER}{inputs}{messages}{decoders}")
}

fn definition(definition: &Definition, declare: impl Fn(&Field) -> String) -> String {
    let name = &definition.name;
    let comment = block_comment("", &definition.doc);
    let fields = join(&definition.fields, "\n", |field| {
        let comment = block_comment("  ", &field.doc);
        if definition.is_enum {
            format!("{comment}  | \"{}\"", field.name)
        } else {
            format!("{comment}  readonly {};", declare(field))
        }
    });
    if definition.is_enum {
        format!("\n{comment}export type {name} =\n{fields};\n")
    } else {
        format!("\n{comment}export interface {name} {{\n{fields}\n}}\n")
    }
}

/// Inputs keep the names of the JSON, so that they need no conversion.
fn input_field(Field { name, of, .. }: &Field) -> String {
    match of {
        Type::Optional(of) => format!("{name}?: {} | undefined", type_name(of, "")),
        of => format!("{name}: {}", type_name(of, "")),
    }
}

fn message(Message { kind, input, output }: &Message) -> String {
    let Definition { name, doc, fields, .. } = input;
    let parameter = if fields.is_empty() {
        String::new()
    } else {
        format!("fields: {{ {} }}", join(fields, "; ", input_field))
    };
    let payload = match input.bytes() {
        Some(Field { name, .. }) => format!(
            "json: JSON.stringify({{ ...fields, {name}: fields.{name} && [0, fields.{name}.length] }}), \
             bytes: fields.{name}"
        ),
        None if fields.is_empty() => "json: \"{}\"".to_owned(),
        None => "json: JSON.stringify(fields)".to_owned(),
    };
    let (result, convert) = output.as_ref().map_or_else(Default::default, |of| {
        let convert = format!(", convert: (v, _bytes) => {}", decode(of, "v"));
        (format!("<{}>", type_name(of, "records.")), convert)
    });
    let function = name.to_lower_camel_case();
    let comment = block_comment("", doc);
    format!(
        "\n{comment}export function {function}({parameter}): {kind}{result} {{\n  \
         return {{ kind: \"{kind}\", name: \"{name}\", {payload}{convert} }};\n}}\n"
    )
}

fn decoder(record: &Definition) -> String {
    let name = &record.name;
    let fields = join(&record.fields, "", |Field { name, of, .. }| {
        format!("    {}: {},\n", name.to_lower_camel_case(), decode(of, &format!("v.{name}")))
    });
    let value = if record.is_enum { "v".to_owned() } else { format!("{{\n{fields}  }}") };
    format!(
        "\nexport function to{name}(v: any, _bytes: Uint8Array): records.{name} {{\n  return {value};\n}}\n"
    )
}

/// In the generated code, `_bytes` has the bytes of the payload. Most records do not use them.
fn decode(of: &Type, value: &str) -> String {
    match of {
        Type::Unit => format!("void {value}"),
        Type::Bytes => format!("new Uint8Array(_bytes.subarray(...{value}))"),
        Type::Seconds => format!("{value} * 1000"),
        Type::Timestamp => format!("new Date({value} * 1000)"),
        Type::Failure => format!("fromFailure({value})"),
        Type::Named(name) => format!("to{name}({value}, _bytes)"),
        Type::List(item) => format!("{value}.map((x: any) => {})", decode(item, "x")),
        Type::Optional(of) if decode(of, value) != value => {
            format!("({value} === null ? null : {})", decode(of, value))
        }
        _ => value.to_owned(),
    }
}

fn type_name(of: &Type, module: &str) -> String {
    match of {
        Type::Unit => "void".into(),
        Type::Bool => "boolean".into(),
        Type::Int32 | Type::Int64 | Type::Float | Type::Seconds => "number".into(),
        Type::String => "string".into(),
        Type::Bytes => "Uint8Array".into(),
        Type::Timestamp => "Date".into(),
        Type::Failure => "LockError".into(),
        Type::Named(name) => format!("{module}{name}"),
        Type::Optional(of) => format!("{} | null", type_name(of, module)),
        Type::List(item) => format!("readonly {}[]", type_name(item, module)),
    }
}
