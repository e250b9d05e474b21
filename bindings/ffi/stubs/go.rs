//! Go: structs with tags. `encoding.go` converts them to and from JSON by reflection.

use heck::{ToLowerCamelCase, ToUpperCamelCase};

use crate::join;
use crate::model::{Definition, Field, Message, Model, Type};

/// Go's tools recognize this form, and do not report what such a file leaves unused.
const NOTICE: &str =
    "// Code generated from bindings/ffi/src/features by `make stubs`. DO NOT EDIT.";
/// The package has no function that returns these.
const ALSO_INTERNAL: [&str; 7] = [
    "AuditAction",
    "AuditEvent",
    "AuditOutcome",
    "EtcdCondition",
    "FencingHeader",
    "SagaContext",
    "SagaLock",
];

pub(crate) fn records(model: &Model) -> String {
    let records = join(&model.records, "", |record| declaration(model, record));
    format!("{NOTICE}\n\npackage leasehold\n\nimport \"time\"\n{records}")
}

pub(crate) fn protocol(model: &Model) -> String {
    let inputs = join(&model.inputs, "", |input| declaration(model, input));
    let messages = join(&model.messages, "", |it| message(model, it));
    format!(
        "{NOTICE}\n\npackage leasehold\n\nimport \"time\"\n\n\
         // Version is the release of this package, which the native library must have too.\n\
         const Version = \"{}\"\n{inputs}{messages}",
        env!("CARGO_PKG_VERSION")
    )
}

fn declaration(model: &Model, definition: &Definition) -> String {
    let name = type_name(model, &definition.name);
    let comment = comment("", &sentence_about(&name, &definition.doc));
    if !definition.is_enum {
        return format!("\n{comment}type {name} {}\n", structure(model, definition));
    }
    let variants = join(&definition.fields, "\n", |Field { name: value, doc, .. }| {
        format!("{}\t{name}{} {name} = \"{value}\"\n", self::comment("\t", doc), exported(value))
    });
    format!("\n{comment}type {name} string\n\n// The values of {name}.\nconst (\n{variants})\n")
}

/// A message's methods give its name, its kind, and the type of its response or events.
fn message(model: &Model, Message { kind, input, output }: &Message) -> String {
    let name = format!("msg{}", exported(&input.name));
    let output = output.as_ref().map(|of| field_type(model, of)).unwrap_or_default();
    format!(
        "\n{}type {name} {}\n\nfunc ({name}) name() string {{ return \"{}\" }}\n\n\
         func ({name}) is{kind}({output}) {{}}\n",
        comment("", &input.doc),
        structure(model, input),
        input.name,
    )
}

/// The fields are separated by empty lines, so that gofmt has nothing to align.
fn structure(model: &Model, definition: &Definition) -> String {
    if definition.fields.is_empty() {
        return "struct{}".to_owned();
    }
    let fields = join(&definition.fields, "\n", |Field { name, doc, of }| {
        let omit = if of.is_optional() { ",omitzero" } else { "" };
        let declared = format!("{} {}", exported(name), field_type(model, of));
        format!("{}\t{declared} `json:\"{name}{omit}\"`\n", comment("\t", doc))
    });
    format!("struct {{\n{fields}}}")
}

fn field_type(model: &Model, of: &Type) -> String {
    match of {
        Type::Unit => "struct{}".into(),
        Type::Bool => "bool".into(),
        Type::Int32 => "int".into(),
        Type::Int64 => "int64".into(),
        Type::Float => "float64".into(),
        Type::String => "string".into(),
        Type::Bytes => "[]byte".into(),
        Type::Seconds => "time.Duration".into(),
        Type::Timestamp => "time.Time".into(),
        Type::Failure => "*Error".into(),
        Type::Named(name) => type_name(model, name),
        // Their zero values stand for none.
        Type::Optional(of)
            if matches!(**of, Type::String | Type::Bytes | Type::List(_) | Type::Failure) =>
        {
            field_type(model, of)
        }
        Type::Optional(of) => format!("*{}", field_type(model, of)),
        Type::List(item) => format!("[]{}", field_type(model, item)),
    }
}

fn type_name(model: &Model, name: &str) -> String {
    let is_public = model.records.iter().any(|record| record.name == name && !record.is_internal);
    if is_public && !ALSO_INTERNAL.contains(&name) {
        exported(name)
    } else {
        initialisms(&name.to_lower_camel_case())
    }
}

fn exported(name: &str) -> String {
    initialisms(&name.to_upper_camel_case())
}

fn initialisms(name: &str) -> String {
    let name = name.replace("Ttl", "TTL").replace("Sql", "SQL").replace("Url", "URL");
    let name = name.replace("Pid", "PID").replace("Http", "HTTP");
    name.strip_suffix("Id").map_or(name.clone(), |start| format!("{start}ID"))
}

/// Go's documentation starts with the name. A type's description is a noun phrase.
fn sentence_about(name: &str, doc: &str) -> String {
    match doc.split_at_checked(1) {
        Some((first, rest)) => format!("{name} is {}{rest}", first.to_lowercase()),
        None => String::new(),
    }
}

fn comment(indent: &str, text: &str) -> String {
    join(text.lines(), "", |line| {
        format!("{indent}//{}{line}\n", if line.is_empty() { "" } else { " " })
    })
}
