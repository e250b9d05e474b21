import Foundation

/// Converts the values of a ``Cache``, and the input and results of a ``Saga``, to and from bytes.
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
