//! Kotlin: data classes and enums. Durations are `java.time.Duration`, which Java can use too.

use heck::{ToLowerCamelCase, ToShoutySnakeCase};

use crate::model::{Definition, Field, Message, Model, Type};
use crate::{NOTICE, block_comment, join};

const RECORDS_HEADER: &str = "package leasehold

import java.time.Duration
import java.time.Instant
";

const PROTOCOL_HEADER: &str = "package leasehold

import java.time.Duration
import java.time.Instant
import leasehold.internal.Payload

internal class Spec(val name: String, val json: String)

internal class Acquisition(val name: String, val json: String, val bytes: ByteArray? = null)

internal class Request<T>(
    val name: String,
    val json: String,
    val bytes: ByteArray? = null,
    private val convert: ByteArray.(Any?) -> T,
) {
    fun decode(response: Payload): T = response.bytes.convert(parseJson(response.json))
}

internal class Topic<T>(val name: String, val json: String, private val convert: ByteArray.(Any?) -> T) {
    fun decode(event: Payload): T = event.bytes.convert(parseJson(event.json))
}

private fun rangeOf(bytes: ByteArray): List<Int> = listOf(0, bytes.size)

private fun ByteArray.copyOfRange(range: List<*>): ByteArray =
    copyOfRange((range[0] as Number).toInt(), (range[1] as Number).toInt())

private fun toDuration(seconds: Double): Duration =
    Duration.ofSeconds(seconds.toLong(), Math.round(seconds % 1 * 1e9))
";

pub(crate) fn records(model: &Model) -> String {
    let record = |record: &Definition| {
        let name = &record.name;
        let comment = block_comment("", &record.doc);
        let visibility = if record.is_internal { "internal" } else { "public" };
        let fields = join(&record.fields, "", |Field { name, doc, of }| {
            let field = if record.is_enum {
                name.to_shouty_snake_case()
            } else {
                format!("val {}: {}", name.to_lower_camel_case(), type_name(of))
            };
            format!("{}    {field},\n", block_comment("    ", doc))
        });
        let class = if record.is_enum {
            format!("enum class {name} {{\n{fields}}}")
        } else {
            format!("data class {name}(\n{fields}){}", equality(record))
        };
        format!("\n{comment}{visibility} {class}\n")
    };
    format!("// {NOTICE}\n{RECORDS_HEADER}{}", join(&model.records, "", record))
}

/// A data class would compare a byte array by identity.
fn equality(Definition { name, fields, .. }: &Definition) -> String {
    let as_list = |of: &Type| match of {
        Type::Bytes => ".asList()",
        Type::Optional(of) if matches!(**of, Type::Bytes) => "?.asList()",
        _ => "",
    };
    if fields.iter().all(|field| as_list(&field.of).is_empty()) {
        return String::new();
    }
    let values =
        join(fields, ", ", |Field { name, of, .. }| name.to_lower_camel_case() + as_list(of));
    format!(
        " {{\n    private fun values() = listOf({values})\n\n    \
         override fun equals(other: Any?): Boolean = other is {name} && values() == other.values()\n\n    \
         override fun hashCode(): Int = values().hashCode()\n}}"
    )
}

pub(crate) fn protocol(model: &Model) -> String {
    let inputs = join(&model.inputs, "", input);
    let decoders = join(&model.records, "", decoder);
    let messages = join(&model.messages, "\n", message);
    format!(
        "// {NOTICE}\n{PROTOCOL_HEADER}{inputs}\n/** Encodes the messages to the native library. */\n\
         internal object Protocol {{\n{messages}}}\n{decoders}"
    )
}

fn input(input: &Definition) -> String {
    let name = &input.name;
    let comment = block_comment("", &input.doc);
    if input.is_enum {
        let variants = join(&input.fields, ", ", |variant| variant.name.to_shouty_snake_case());
        return format!(
            "\n{comment}internal enum class {name} {{\n    {variants};\n\n    \
             fun toJson(): String = name.lowercase()\n}}\n"
        );
    }
    let fields = join(&input.fields, "", |field| {
        format!("{}    val {},\n", block_comment("    ", &field.doc), parameter(field))
    });
    let to_json = format!("fun toJson(): Map<String, Any> = {}", encode_fields(input));
    format!("\n{comment}internal data class {name}(\n{fields}) {{\n    {to_json}\n}}\n")
}

fn message(Message { kind, input, output }: &Message) -> String {
    let (result, convert) = output.as_ref().map_or_else(Default::default, |of| match of {
        Type::Unit => ("<Unit>".to_owned(), " {}".to_owned()),
        of => (format!("<{}>", type_name(of)), format!(" {{ v -> {} }}", decode(of, "v"))),
    });
    let bytes = input.bytes().map(|field| format!(", {}", field.name.to_lower_camel_case()));
    let bytes = bytes.unwrap_or_default();
    format!(
        "{}    fun {}({}): {kind}{result} =\n        {kind}(\"{}\", writeJson({}){bytes}){convert}\n",
        block_comment("    ", &input.doc),
        input.name.to_lower_camel_case(),
        join(&input.fields, ", ", parameter),
        input.name,
        encode_fields(input),
    )
}

fn parameter(Field { name, of, .. }: &Field) -> String {
    let default = if of.is_optional() { " = null" } else { "" };
    format!("{}: {}{default}", name.to_lower_camel_case(), type_name(of))
}

fn encode_fields(input: &Definition) -> String {
    let fields = join(&input.fields, ", ", |Field { name, of, .. }| {
        format!("\"{name}\" to {}", encode(of, &name.to_lower_camel_case()))
    });
    format!("jsonObjectOf({fields})")
}

fn encode(of: &Type, value: &str) -> String {
    match of {
        Type::Bytes => format!("rangeOf({value})"),
        Type::Named(_) => format!("{value}.toJson()"),
        Type::List(item) if needs_encoding(item) => {
            format!("{value}.map {{ {} }}", encode(item, "it"))
        }
        Type::Optional(of) if needs_encoding(of) => {
            format!("{value}?.let {{ {} }}", encode(of, "it"))
        }
        _ => value.to_owned(),
    }
}

fn needs_encoding(of: &Type) -> bool {
    match of {
        Type::Bytes | Type::Named(_) => true,
        Type::List(inner) | Type::Optional(inner) => needs_encoding(inner),
        _ => false,
    }
}

fn decoder(record: &Definition) -> String {
    let name = &record.name;
    let fields = join(&record.fields, "", |Field { name, of, .. }| {
        format!("    {},\n", decode(of, &format!("v.field(\"{name}\")")))
    });
    let value = if record.is_enum {
        format!("{name}.valueOf((v as String).uppercase())")
    } else {
        format!("{name}(\n{fields})")
    };
    format!("\nprivate fun ByteArray.to{name}(v: Any?): {name} = {value}\n")
}

/// In the generated code, the receiver is the bytes of the payload.
fn decode(of: &Type, value: &str) -> String {
    match of {
        Type::Unit => "Unit".into(),
        Type::Bool => format!("{value} as Boolean"),
        Type::Int32 => format!("({value} as Number).toInt()"),
        Type::Int64 => format!("({value} as Number).toLong()"),
        Type::Float => format!("({value} as Number).toDouble()"),
        Type::String => format!("{value} as String"),
        Type::Bytes => format!("copyOfRange({value} as List<*>)"),
        Type::Seconds => format!("toDuration({})", decode(&Type::Float, value)),
        Type::Timestamp => format!("Instant.EPOCH + {}", decode(&Type::Seconds, value)),
        Type::Failure => format!("fromFailure({value})"),
        Type::Named(name) => format!("to{name}({value})"),
        Type::Optional(of) => format!("if ({value} == null) null else {}", decode(of, value)),
        Type::List(item) => format!("({value} as List<*>).map {{ {} }}", decode(item, "it")),
    }
}

fn type_name(of: &Type) -> String {
    match of {
        Type::Unit => "Unit".into(),
        Type::Bool => "Boolean".into(),
        Type::Int32 => "Int".into(),
        Type::Int64 => "Long".into(),
        Type::Float => "Double".into(),
        Type::String => "String".into(),
        Type::Bytes => "ByteArray".into(),
        Type::Seconds => "Duration".into(),
        Type::Timestamp => "Instant".into(),
        Type::Failure => "LockException".into(),
        Type::Named(name) => name.clone(),
        Type::Optional(of) => format!("{}?", type_name(of)),
        Type::List(item) => format!("List<{}>", type_name(item)),
    }
}
