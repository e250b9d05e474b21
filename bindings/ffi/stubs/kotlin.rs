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
import kotlinx.serialization.json.*
import leasehold.internal.Payload

internal class Spec(val name: String, val json: String)

internal class Acquisition(val name: String, val json: String, val bytes: ByteArray? = null)

internal class Request<T>(
    val name: String,
    val json: String,
    val bytes: ByteArray? = null,
    private val convert: ByteArray.(JsonElement) -> T,
) {
    fun decode(response: Payload): T = response.bytes.convert(Json.parseToJsonElement(response.json))
}

internal class Topic<T>(val name: String, val json: String, private val convert: ByteArray.(JsonElement) -> T) {
    fun decode(event: Payload): T = event.bytes.convert(Json.parseToJsonElement(event.json))
}

private fun rangeOf(bytes: ByteArray): JsonElement = JsonArray(listOf(JsonPrimitive(0), JsonPrimitive(bytes.size)))

private fun ByteArray.copyOfRange(range: JsonArray): ByteArray =
    copyOfRange(range[0].jsonPrimitive.int, range[1].jsonPrimitive.int)

private fun fields(vararg fields: Pair<String, JsonElement?>): JsonElement = buildJsonObject {
    for ((name, value) in fields) if (value != null) put(name, value)
}

private operator fun JsonElement.get(name: String): JsonElement = jsonObject.getValue(name)

private fun toDuration(seconds: Double): Duration =
    Duration.ofSeconds(seconds.toLong(), Math.round(seconds % 1 * 1e9))
";

pub(crate) fn records(model: &Model) -> String {
    let record = |record: &Definition| {
        let (name, comment) = (&record.name, block_comment("", &record.doc));
        let visibility = if record.is_internal { "internal" } else { "public" };
        let fields = join(&record.fields, "", |Field { name, doc, of }| {
            let field = match record.is_enum {
                true => name.to_shouty_snake_case(),
                false => format!("val {}: {}", name.to_lower_camel_case(), type_name(of)),
            };
            format!("{}    {field},\n", block_comment("    ", doc))
        });
        let class = match record.is_enum {
            true => format!("enum class {name} {{\n{fields}}}"),
            false => format!("data class {name}(\n{fields}){}", equality(record)),
        };
        format!("\n{comment}{visibility} {class}\n")
    };
    format!("// {NOTICE}\n{RECORDS_HEADER}{}", join(&model.records, "", record))
}

/// A data class would compare a byte array by identity.
fn equality(Definition { name, fields, .. }: &Definition) -> String {
    if !fields.iter().any(|field| matches!(field.of, Type::Bytes)) {
        return String::new();
    }
    let values = join(fields, ", ", |Field { name, of, .. }| {
        name.to_lower_camel_case() + if matches!(of, Type::Bytes) { ".asList()" } else { "" }
    });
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
    let (name, comment) = (&input.name, block_comment("", &input.doc));
    if input.is_enum {
        let variants = join(&input.fields, ", ", |variant| variant.name.to_shouty_snake_case());
        return format!(
            "\n{comment}internal enum class {name} {{\n    {variants};\n\n    \
             fun toJson(): JsonElement = JsonPrimitive(name.lowercase())\n}}\n"
        );
    }
    let fields = join(&input.fields, "", |field| {
        format!("{}    val {},\n", block_comment("    ", &field.doc), parameter(field))
    });
    let to_json = format!("fun toJson(): JsonElement = {}", encode_fields(input));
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
        "{}    fun {}({}): {kind}{result} =\n        {kind}(\"{}\", {}.toString(){bytes}){convert}\n",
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
    format!("fields({fields})")
}

fn encode(of: &Type, value: &str) -> String {
    match of {
        Type::Bytes => format!("rangeOf({value})"),
        Type::Named(_) => format!("{value}.toJson()"),
        Type::List(item) => format!("JsonArray({value}.map {{ {} }})", encode(item, "it")),
        Type::Optional(of) => format!("{value}?.let {{ {} }}", encode(of, "it")),
        _ => format!("JsonPrimitive({value})"),
    }
}

fn decoder(record: &Definition) -> String {
    let name = &record.name;
    let fields = join(&record.fields, "", |Field { name, of, .. }| {
        format!("    {},\n", decode(of, &format!("v[\"{name}\"]")))
    });
    let value = match record.is_enum {
        true => format!("{name}.valueOf(v.jsonPrimitive.content.uppercase())"),
        false => format!("{name}(\n{fields})"),
    };
    format!("\nprivate fun ByteArray.to{name}(v: JsonElement): {name} = {value}\n")
}

/// In the generated code, the receiver is the bytes of the payload.
fn decode(of: &Type, value: &str) -> String {
    match of {
        Type::Unit => "Unit".into(),
        Type::Bool => format!("{value}.jsonPrimitive.boolean"),
        Type::Int32 => format!("{value}.jsonPrimitive.long.toInt()"),
        Type::Int64 => format!("{value}.jsonPrimitive.long"),
        Type::Float => format!("{value}.jsonPrimitive.double"),
        Type::String => format!("{value}.jsonPrimitive.content"),
        Type::Bytes => format!("copyOfRange({value}.jsonArray)"),
        Type::Seconds => format!("toDuration({value}.jsonPrimitive.double)"),
        Type::Timestamp => format!("Instant.EPOCH + toDuration({value}.jsonPrimitive.double)"),
        Type::Failure => format!("fromFailure({value})"),
        Type::Named(name) => format!("to{name}({value})"),
        Type::Optional(of) => format!("if ({value} is JsonNull) null else {}", decode(of, value)),
        Type::List(item) => format!("{value}.jsonArray.map {{ {} }}", decode(item, "it")),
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
