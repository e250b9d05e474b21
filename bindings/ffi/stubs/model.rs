//! The messages and records, read from their JSON schemas.

use leasehold_ffi::message::{Acquisition, Input, Record, Request, Spec, Topic, Visitor};
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::Value;

pub(crate) enum Type {
    Unit,
    Bool,
    Int32,
    Int64,
    Float,
    String,
    Bytes,
    Seconds,
    Timestamp,
    Failure,
    /// An enum or a struct of the model.
    Named(String),
    Optional(Box<Type>),
    List(Box<Type>),
}

pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) doc: String,
    pub(crate) of: Type,
}

pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) doc: String,
    pub(crate) is_internal: bool,
    pub(crate) is_enum: bool,
    /// A struct's fields, or an enum's variants.
    pub(crate) fields: Vec<Field>,
}

pub(crate) struct Message {
    /// The name of the trait, which is also the name of the stubs' class.
    pub(crate) kind: &'static str,
    pub(crate) input: Definition,
    /// The response or the event.
    pub(crate) output: Option<Type>,
}

pub(crate) struct Model {
    pub(crate) messages: Vec<Message>,
    /// The types within messages.
    pub(crate) inputs: Vec<Definition>,
    pub(crate) records: Vec<Definition>,
}

struct Collector {
    messages: Vec<Message>,
    inputs: SchemaGenerator,
    records: SchemaGenerator,
}

impl Model {
    pub(crate) fn collect() -> Self {
        let mut collector = Collector {
            messages: Vec::new(),
            inputs: SchemaSettings::default().for_deserialize().into_generator(),
            records: SchemaSettings::default().for_serialize().into_generator(),
        };
        leasehold_ffi::visit_messages(&mut collector);
        let definitions = |generator: &SchemaGenerator| {
            let all = generator.definitions().iter();
            let named = all.filter(|(name, _)| matches!(Type::named(name), Type::Named(_)));
            named.map(|(name, schema)| Definition::parse(name, schema)).collect()
        };
        let inputs = definitions(&collector.inputs);
        let records = definitions(&collector.records);
        let model = Self { messages: collector.messages, inputs, records };
        for input in &model.inputs {
            let name = &input.name;
            assert!(input.bytes().is_none(), "move the byte string of {name} into its message");
        }
        model
    }
}

impl Collector {
    fn add<T: Input>(&mut self, kind: &'static str, output: Option<Type>) {
        let input =
            Definition::parse(&T::schema_name(), T::json_schema(&mut self.inputs).as_value());
        let byte_strings = input.fields.iter().filter(|field| field.of.is_bytes()).count();
        let limit = usize::from(matches!(kind, "Request" | "Acquisition"));
        assert!(byte_strings <= limit, "the stubs allow {limit} byte strings in {}", input.name);
        self.messages.push(Message { kind, input, output });
    }

    fn output<T: Record>(&mut self) -> Option<Type> {
        Some(Type::parse(self.records.subschema_for::<T>().as_value()))
    }
}

impl Visitor for Collector {
    fn spec<T: Spec>(&mut self) {
        self.add::<T>("Spec", None);
    }

    fn request<T: Request>(&mut self) {
        let response = self.output::<T::Response>();
        self.add::<T>("Request", response);
    }

    fn acquisition<T: Acquisition>(&mut self) {
        self.add::<T>("Acquisition", None);
    }

    fn topic<T: Topic>(&mut self) {
        let event = self.output::<T::Event>();
        self.add::<T>("Topic", event);
    }

    fn record<T: Record>(&mut self) {
        self.output::<T>();
    }
}

impl Definition {
    /// Returns the field of a message that is sent beside its JSON.
    pub(crate) fn bytes(&self) -> Option<&Field> {
        self.fields.iter().find(|field| field.of.is_bytes())
    }

    fn parse(name: &str, schema: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let field =
            |name, schema: &Value, of| Field { name, doc: text(&schema["description"]), of };
        let variants = schema["oneOf"].as_array().into_iter().flatten();
        let mut fields: Vec<_> =
            variants.map(|it| field(text(&it["const"]), it, Type::Unit)).collect();
        let is_enum = !fields.is_empty();
        let properties = schema["properties"].as_object().into_iter().flatten();
        fields.extend(properties.map(|(name, it)| field(name.clone(), it, Type::parse(it))));
        // Only `required` has the order of declaration. It lists every field of a record.
        let required = schema["required"].as_array().cloned().unwrap_or_default();
        let position = |field: &Field| required.iter().position(|it| *it == field.name);
        fields.sort_by_key(|field| position(field).unwrap_or(usize::MAX));
        let doc = text(&schema["description"]);
        let is_internal = schema["internal"] == true;
        Self { name: name.to_owned(), doc, is_internal, is_enum, fields }
    }
}

impl Type {
    fn parse(schema: &Value) -> Self {
        if let Some(reference) = schema["$ref"].as_str() {
            return Self::named(reference.rsplit('/').next().unwrap_or_default());
        }
        if schema["anyOf"].is_array() {
            return Self::Optional(Box::new(Self::parse(&schema["anyOf"][0])));
        }
        let is_optional = schema["type"].is_array();
        let name = if is_optional { &schema["type"][0] } else { &schema["type"] };
        let base = match (name.as_str(), schema["format"].as_str()) {
            (Some("null"), _) => Self::Unit,
            (Some("boolean"), _) => Self::Bool,
            (Some("integer"), Some("int32" | "uint32")) => Self::Int32,
            (Some("integer"), _) => Self::Int64,
            (Some("number"), _) => Self::Float,
            (Some("string"), _) => Self::String,
            (Some("array"), _) => Self::List(Box::new(Self::parse(&schema["items"]))),
            _ => panic!("the stubs do not support this type: {schema}"),
        };
        if is_optional { Self::Optional(Box::new(base)) } else { base }
    }

    fn named(name: &str) -> Self {
        match name {
            "Bytes" => Self::Bytes,
            "DurationText" => Self::String,
            "Failure" => Self::Failure,
            "Seconds" => Self::Seconds,
            "Timestamp" => Self::Timestamp,
            name => Self::Named(name.to_owned()),
        }
    }

    fn is_bytes(&self) -> bool {
        match self {
            Self::Optional(of) => of.is_bytes(),
            of => matches!(of, Self::Bytes),
        }
    }

    pub(crate) fn is_optional(&self) -> bool {
        matches!(self, Self::Optional(_))
    }
}
