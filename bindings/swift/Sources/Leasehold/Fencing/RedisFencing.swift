import Foundation

/// A Lua script that runs a Redis command unless a higher fencing token has been seen.
///
/// It works with any Redis client. The script's first key stores the highest token. That key never
/// expires, and deleting it lets a stale holder write again. The keys that the command accesses follow
/// it, and all must share a slot on Redis Cluster.
///
/// ```swift
/// let arguments = try RedisFencing.arguments(fencingToken: lease.fencingToken, command: ["DECRBY", "{stock}:left", "3"])
/// try await redis.eval(RedisFencing.script, keys: ["{stock}:token", "{stock}:left"], arguments: arguments)
/// ```
public enum RedisFencing {
    /// The script's source. It returns the command's reply, or an error that ``isStaleTokenError(_:)`` recognizes.
    public static var script: String { fencingConstants.redisScript }

    /// Returns the script's arguments: the token, followed by the command.
    public static func arguments(fencingToken: Int, command: [String]) throws -> [String] {
        [String(try checkedToken(fencingToken))] + command
    }

    /// Returns whether a Redis client's error is the script's rejection of a stale token, judging by its description.
    public static func isStaleTokenError(_ error: any Error) -> Bool {
        String(describing: error).contains(fencingConstants.redisStaleError)
    }
}
