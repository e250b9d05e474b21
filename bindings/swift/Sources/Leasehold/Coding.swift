// The JSON encoding of messages. It has its own protocols, because `Codable` conformances of the
// records would be public, and the standard one for `Duration` has another format.

import Foundation

/// A value in a message to the native library.
protocol Argument: Sendable {
    var json: String { get }
}

/// Encodes an object, and omits the fields that are nil.
func object(_ fields: KeyValuePairs<String, String?>) -> String {
    "{" + fields.compactMap { name, value in value.map { "\"\(name)\":\($0)" } }.joined(separator: ",") + "}"
}

extension Bool: Argument {
    var json: String { description }
}

extension Int: Argument {
    var json: String { description }
}

extension String: Argument {
    var json: String {
        var json = "\""
        for scalar in unicodeScalars {
            switch scalar {
            case "\"", "\\": json += "\\\(scalar)"
            case ..<" ": json += String(format: "\\u%04x", scalar.value)
            default: json.unicodeScalars.append(scalar)
            }
        }
        return json + "\""
    }
}

extension Data: Argument {
    /// The range in the bytes that are sent beside the JSON.
    var json: String { [0, count].json }
}

extension Array: Argument where Element: Argument {
    var json: String { "[" + map(\.json).joined(separator: ",") + "]" }
}

extension Argument where Self: RawRepresentable<String> {
    var json: String { rawValue.json }
}

extension Duration {
    /// The number of seconds, whose range the core validates.
    var text: String { String(self / .seconds(1)) }
}

/// A value in a response or an event from the native library.
protocol Response: Sendable {
    init(response: any Decoder) throws
}

extension CodingUserInfoKey {
    fileprivate static let bytes = CodingUserInfoKey(rawValue: "bytes")!
}

extension Response {
    /// The JSON has a range of `bytes` in place of each byte string.
    init(parsing json: String, bytes: Data = Data()) throws {
        let decoder = JSONDecoder()
        decoder.userInfo[.bytes] = bytes
        self = try decoder.decode(Decoded<Self>.self, from: Data(json.utf8)).value
    }
}

private struct Decoded<Value: Response>: Decodable {
    let value: Value

    init(from decoder: any Decoder) throws {
        value = try Value(response: decoder)
    }
}

/// The fields of an object in a response.
struct Fields {
    private struct Key: CodingKey {
        let stringValue: String
        var intValue: Int? { nil }

        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    private let container: KeyedDecodingContainer<Key>

    init(_ decoder: any Decoder) throws {
        container = try decoder.container(keyedBy: Key.self)
    }

    func decode<Value: Response>(_ name: String) throws -> Value {
        try container.decode(Decoded<Value>.self, forKey: Key(stringValue: name)).value
    }
}

/// The response to a request that returns nothing.
struct Empty: Response {
    init(response: any Decoder) {}
}

extension Bool: Response {
    init(response: any Decoder) throws { try self.init(from: response) }
}

extension Int: Response {
    init(response: any Decoder) throws { try self.init(from: response) }
}

extension Double: Response {
    init(response: any Decoder) throws { try self.init(from: response) }
}

extension String: Response {
    init(response: any Decoder) throws { try self.init(from: response) }
}

extension Data: Response {
    init(response: any Decoder) throws {
        let range = try Range<Int>(from: response)
        let bytes = response.userInfo[.bytes] as? Data ?? Data()
        self = bytes.subdata(in: range)
    }
}

extension Duration: Response {
    init(response: any Decoder) throws { self = .seconds(try Double(from: response)) }
}

extension Date: Response {
    init(response: any Decoder) throws { self.init(timeIntervalSince1970: try Double(from: response)) }
}

extension Array: Response where Element: Response {
    init(response: any Decoder) throws { self = try [Decoded<Element>](from: response).map(\.value) }
}

extension Optional: Response where Wrapped: Response {
    init(response: any Decoder) throws {
        self = try response.singleValueContainer().decodeNil() ? nil : Wrapped(response: response)
    }
}

extension Response where Self: RawRepresentable<String> {
    init(response: any Decoder) throws {
        let name = try String(from: response)
        guard let value = Self(rawValue: name) else {
            throw LockError(.internalError, "internal error: \(name) is not a \(Self.self)")
        }
        self = value
    }
}
