//! Swift: structs and enums. `Coding.swift` has the protocols that encode and decode their fields.

use heck::ToLowerCamelCase;

use crate::model::{Definition, Field, Message, Model, Type};
use crate::{NOTICE, join};

/// Other languages pass these to a standard logger. Swift has none, so the application receives them.
const ALSO_PUBLIC: [&str; 2] = ["LogEvent", "LogLevel"];

pub(crate) fn records(model: &Model) -> String {
    let record = |record: &Definition| {
        let is_public = !record.is_internal || ALSO_PUBLIC.contains(&record.name.as_str());
        let access = if is_public { "public " } else { "" };
        let protocols =
            if record.is_enum { "String, Sendable, CaseIterable" } else { "Sendable, Hashable" };
        declaration(record, access, protocols, "let", "")
    };
    format!("// {NOTICE}\n\nimport Foundation\n{}", join(&model.records, "", record))
}

pub(crate) fn protocol(model: &Model) -> String {
    let inputs = join(&model.inputs, "", input);
    let messages = join(&model.messages, "\n", message);
    let decoders = join(&model.records, "", decoder);
    format!(
        "// {NOTICE}\n\nimport Foundation\n{inputs}\n/// Encodes the messages to the native library.\n\
         enum Messages {{\n{messages}}}\n{decoders}"
    )
}

/// Declares a struct or an enum. `binding` is `let` or `var`, and `members` follow the fields.
fn declaration(
    definition: &Definition,
    access: &str,
    protocols: &str,
    binding: &str,
    members: &str,
) -> String {
    let fields = join(&definition.fields, "", |Field { name, doc, of }| {
        let field = if definition.is_enum {
            format!("case {} = \"{name}\"", member(name))
        } else {
            format!("{access}{binding} {}: {}", member(name), type_name(of))
        };
        format!("{}    {field}\n", comment("    ", doc))
    });
    let keyword = if definition.is_enum { "enum" } else { "struct" };
    let name = acronyms(&definition.name);
    let comment = comment("", &definition.doc);
    format!("\n{comment}{access}{keyword} {name}: {protocols} {{\n{fields}{members}}}\n")
}

fn input(input: &Definition) -> String {
    if input.is_enum {
        return declaration(input, "", "String, Argument", "", "");
    }
    let json = format!("\n    var json: String {{ {} }}\n", encode_fields(input));
    declaration(input, "", "Argument, Hashable", "var", &json)
}

fn message(Message { kind, input, output }: &Message) -> String {
    let parameters = join(&input.fields, ", ", |Field { name, of, .. }| {
        let default = if of.is_optional() { " = nil" } else { "" };
        format!("{}: {}{default}", member(name), type_name(of))
    });
    let bytes = input.bytes().map(|field| format!(", bytes: {}", member(&field.name)));
    let bytes = bytes.unwrap_or_default();
    format!(
        "{}    static func {}({parameters}) -> {kind}{} {{\n        \
         {kind}(name: \"{}\", json: {}{bytes})\n    }}\n",
        comment("    ", &input.doc),
        member(&input.name),
        output.as_ref().map(|of| format!("<{}>", type_name(of))).unwrap_or_default(),
        input.name,
        encode_fields(input),
    )
}

fn encode_fields(input: &Definition) -> String {
    let fields = join(&input.fields, ", ", |Field { name, of, .. }| {
        format!("\"{name}\": {}{}.json", member(name), if of.is_optional() { "?" } else { "" })
    });
    format!("object([{}])", if fields.is_empty() { ":" } else { &fields })
}

fn decoder(record: &Definition) -> String {
    let name = acronyms(&record.name);
    if record.is_enum {
        return format!("\nextension {name}: Response {{}}\n");
    }
    let fields = join(&record.fields, "", |Field { name, .. }| {
        format!("        {} = try fields.decode(\"{name}\")\n", member(name))
    });
    format!(
        "\nextension {name}: Response {{\n    init(response: any Decoder) throws {{\n        \
         let fields = try Fields(response)\n{fields}    }}\n}}\n"
    )
}

fn type_name(of: &Type) -> String {
    match of {
        Type::Unit => "Empty".into(),
        Type::Bool => "Bool".into(),
        // The package supports only 64-bit platforms.
        Type::Int32 | Type::Int64 => "Int".into(),
        Type::Float => "Double".into(),
        Type::String => "String".into(),
        Type::Bytes => "Data".into(),
        Type::Seconds => "Duration".into(),
        Type::Timestamp => "Date".into(),
        Type::Failure => "LockError".into(),
        Type::Named(name) => acronyms(name),
        Type::Optional(of) => format!("{}?", type_name(of)),
        Type::List(item) => format!("[{}]", type_name(item)),
    }
}

fn member(name: &str) -> String {
    acronyms(&name.to_lower_camel_case())
}

/// Swift's API design guidelines write an acronym in one case.
fn acronyms(name: &str) -> String {
    name.replace("Ttl", "TTL").replace("Sql", "SQL").replace("Url", "URL")
}

fn comment(indent: &str, text: &str) -> String {
    join(text.lines(), "", |line| format!("{indent}/// {line}\n"))
}
