//! A Lua script that runs a Redis command only if no higher fencing token has been seen. It works
//! with any client library.

/// The prefix of the error that the script returns for a stale token.
pub const STALE: &str = "LEASEHOLD_STALE";

/// The script. Call it as `EVAL SCRIPT numkeys token_key key… fencing_token command argument…`.
///
/// * The first key is a string that stores the highest token seen. The other keys are those that
///   the command accesses. On a cluster they must all be in one slot, so give them the same
///   `{tag}`.
/// * The first argument is the fencing token. The rest is the command, whose reply the script
///   returns.
///
/// A stale token produces an error that starts with [`STALE`]. An invalid token produces a
/// different error. Neither changes anything.
///
/// The token key does not expire. Deleting it lets a former holder write again, so delete it only
/// when no former holder can still be running. A server with `maxmemory-policy allkeys-…` may also
/// evict it.
///
/// Redis's Lua has no integer type, so an integer reply above 2^53 is rounded. The stored data is
/// not affected.
///
/// ```text
/// EVAL <script> 2 {stock}:fence {stock}:left 1795487746175228 DECRBY {stock}:left 3
/// ```
pub const SCRIPT: &str = "\
local fence_key, fence_text = KEYS[1], ARGV[1]
local fence = tonumber(fence_text)
local seen = tonumber(redis.call('GET', fence_key) or 0)
if not (fence and fence >= 1 and fence <= 9007199254740991) or #ARGV < 2 then
  return redis.error_reply('ERR expected a fencing token from 1 to 9007199254740991 and a command')
end
if seen > fence then
  return redis.error_reply(string.format('LEASEHOLD_STALE fencing token %.0f is lower than %.0f', fence, seen))
end
redis.call('SET', fence_key, fence_text)
return redis.call(unpack(ARGV, 2))
";
