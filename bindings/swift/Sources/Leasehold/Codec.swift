import Foundation

/// Converts the values of a ``Cache``, and the input and results of a ``Saga``, to and from bytes.
///
/// It never receives nil, which is stored as the absence of a value.
public protocol Codec: Sendable {
    /// Returns the bytes to store.
    func encode(_ value: some Encodable) throws -> Data
    /// Returns the value that the bytes represent.
    func decode<Value: Decodable>(_ type: Value.Type, from data: Data) throws -> Value
}

/// The default codec: JSON in UTF-8, which clients in other languages can read.
public struct JSONCodec: Codec {
    /// Creates a codec with Foundation's default strategies.
    public init() {}

    public func encode(_ value: some Encodable) throws -> Data {
        try JSONEncoder().encode(value)
    }

    public func decode<Value: Decodable>(_ type: Value.Type, from data: Data) throws -> Value {
        try JSONDecoder().decode(type, from: data)
    }
}

extension Codec {
    /// Returns the bytes to store, after it has checked that they can be decoded.
    func encodeChecked<Value: Encodable>(_ value: Value) throws -> Data? {
        if (value as? any OptionalValue)?.isNil == true { return nil }
        let data = try encode(value)
        if let type = Value.self as? any Decodable.Type { _ = try decode(type, from: data) }
        return data
    }

    func decodeStored<Value: Decodable>(_ type: Value.Type, from data: Data?) throws -> Value {
        if let data { return try decode(type, from: data) }
        if let optional = type as? any OptionalValue.Type, let absent = optional.absent as? Value { return absent }
        throw LockError(.invalidInput, "there is no stored value, but \(type) is not optional")
    }
}

private protocol OptionalValue {
    static var absent: Self { get }
    var isNil: Bool { get }
}

extension Optional: OptionalValue {
    fileprivate static var absent: Self { nil }
    fileprivate var isNil: Bool { self == nil }
}
