-- ARGV: each token, with "ms of the tombstone " before it where it is to have one. KEYS for each, or once where
-- all are of one lock: then the last holds it, and the others held the same tenure before (acquire/run.rs). Or L and Q
-- alone for each of three or more, as in acquire.lua: answers false where it is not as simple, and nothing was done.
-- Answers 1, where all were released; "in turn", where the last was and the others left the queue; or for each token:
-- 1 released, 2 left the queue, 3 neither held nor waited, or an error.
--
-- What comes most comes first, for the functions below cost more than all of this: locks that are
-- held, alone and waited for by nobody, and one lock whose first waiter is alive and hears. S stays as
-- it is where nobody waits: the tenure is over because L is gone before its time.
local done = {}
if #KEYS == 4 then
  local call, sub, format, turns, token = redis.call, string.sub, string.format, #ARGV - 1, ARGV[#ARGV]
  local L, S, H, Q = KEYS[1], KEYS[2], KEYS[3], KEYS[4]
  -- An error or nil where L is no string, and so held by a library with another layout. Where several had it in
  -- turn, others wait, as a rule: S is wanted then.
  local both = turns > 0 and call('MGET', L, S) or { redis.pcall('GET', L) }
  if both[1] == token then
    if turns == 0 and call('EXISTS', Q) == 0 then
      call('DEL', L)
      return 1
    end
    -- For a number among its words a command takes as long again. A "%d" has 32 bits on some servers.
    local function whole(number) return format(number < 2147483648 and '%d' or '%.0f', number) end
    local s = both[2] or call('GET', S)
    -- Those who held it before are first in line still. Of the others as many as of this client, and one: it is
    -- likely that no more are the next one's.
    local queue = call('ZRANGE', Q, '0', whole(math.min(2 * turns + 1, turns + 15)))
    local head, other = queue[turns + 1], queue[turns + 2]
    for at = 1, turns do head = head and sub(queue[at], 27) == ARGV[at] and head end
    local waits = head and string.byte(head) ~= 120
    if not s or string.byte(s) ~= 49 or sub(s, 31, 62) ~= token then
      waits = false
    elseif head and not waits and turns == 0 then
      -- Only tombstones are there.
      call('DEL', L)
      return 1
    end
    if waits then
      local next = sub(head, 27)
      local time, known = redis.call('TIME'), call('HMGET', H, next, 'k')
      local clock = time[1] * 1000000 + time[2]
      local now = math.floor(clock / 1000)
      local waiter, kept = known[1] or '', known[2]
      local till, claim, count, channel, profile = string.match(waiter, '^(%d+) (%d+)/?(%d*) (%S+) ()', 27)
      local fence = sub(s, 2, 17) + (sub(s, 63, 63) == '+' and 15 or 0) + (tonumber(count) or 1)
      local last = math.max(fence, clock)
      if till and kept and till - now > 0 and last <= 9007199254740991 then
        local digits = time[1] .. sub('00000' .. time[2], -6)
        fence = last == clock and #digits == 16 and digits or format('%016.0f', last)
        local word = next .. ' ' .. (fence == digits and fence or format('%.0f', last)) .. ' ' .. claim
        -- Tokens of one client begin alike.
        local client = sub(next, 1, 8)
        local near = count == '' and sub(other or '', 27, 34) == client
        if near then
          -- The entries of those of the same client behind it, and whether others follow.
          if #queue == 2 * turns + 2 and sub(queue[#queue], 27, 34) == client then
            queue = call('ZRANGE', Q, '0', whole(turns + 15))
          end
          local past = turns + 3
          while queue[past] and sub(queue[past], 27, 34) == client do past = past + 1 end
          local followed = queue[past] and string.byte(queue[past]) ~= 120
          word = word .. ' ' .. table.concat(queue, ' ', turns + 2, past - 1) .. (followed and ' +' or '')
        end
        -- As `tell` in lock.lua, this is a write before it.
        call('ZREMRANGEBYRANK', Q, '0', whole(turns))
        local heard = redis.pcall('PUBLISH', channel, word)
        if type(heard) == 'number' and heard > 0 then
          local flag = other and '1' or '0'
          if other and string.byte(other) ~= 120 then
            call('HDEL', H, next, unpack(ARGV, 1, turns))
          else
            call('DEL', H)
          end
          local span, ahead = claim - 1, math.floor(last / 1000) - now
          call('SET', L, next, 'PX', whole(math.max(span, 1)))
          local keep = math.max(math.max(span + 1, ahead) + 3600000, other and kept - now or 0)
          local lasts = format(span < 2147483648 and '%013d' or '%013.0f', span - ahead)
          local note = next .. (near and '+0 1 ' or ' 0 1 ') .. sub(waiter, profile)
          call('SET', S, flag .. fence .. lasts .. note, 'PX', whole(keep))
          return turns == 0 and 1 or 'in turn'
        end
        -- Nobody heard it, or it is forbidden. All get their places back, and the functions below look for one who
        -- hears.
        local places = {}
        for at = 1, turns + 1 do places[2 * at - 1], places[2 * at] = '0', queue[at] end
        call('ZADD', Q, unpack(places))
        if not other then call('PEXPIRE', Q, whole(kept - now)) end
      end
    end
  end
else
  local call, held, queues, free, each = redis.call, {}, {}, #KEYS <= 16000, #KEYS / #ARGV
  for index, token in ipairs(ARGV) do
    held[index], queues[index] = KEYS[each * index - each + 1], KEYS[each * index]
    free = free and #token == 32
  end
  if free and call('EXISTS', unpack(queues)) == 0 then
    for index, token in ipairs(call('MGET', unpack(held))) do
      free = free and token == ARGV[index]
    end
    if free then
      if call('DEL', unpack(held)) == #held then return 1 end
      -- One was given back twice.
      local seen = {}
      for index, L in ipairs(held) do
        done[index] = seen[L] and 3 or 1
        seen[L] = true
      end
      return done
    end
  end
  if each == 2 then return false end
end
