-- ARGV, where all ask on the same terms: ms to keep less 1, ms for S, "" or "alive claim limit rank channel"
-- as lock.lua has them; then for each ask "the first number in 13 digits, token, grace claimed profile". KEYS for
-- each, or once where all are of one lock. Or L and S alone for each of three or more: reading fewer words saves the
-- server a tenth, and what is not free is answered with false.
-- Or five for each lock: token, ms to keep less 1, ms for S, that, "alive …"; and one more at the end: "all"
-- for all or nothing, "held" for what the tokens hold already.
--
-- Answers a fence, which all have; "queued", where all are and none is first, for a list costs the server as much as a
-- command; or for each ask a fence or:
-- {1, fence} granted, {2} queued, {2, 1, left} for the first in line behind a holder of ours, {2, 2, left} behind
-- another library's, {2, 0, left} for the waiters behind the first; {3, left, holder} busy, {4, limit} the queue is full,
-- {5} cancelled, an error.
--
-- What is asked for most comes first, for the functions below cost more than all of this: a lock that
-- is free, and one that a client of ours holds. What is not as simple is left to them, as it was.
-- Numbers stay strings, of one width each, for Lua is slow to write them; and the words are few, for
-- reading them costs the server a quarter of a pair.
local done
if #ARGV[1] ~= 32 then
  local call, sub, byte, format = redis.call, string.sub, string.byte, string.format
  local span, keep, wait = ARGV[1], ARGV[2], ARGV[3]
  local time, asks, each = redis.call('TIME'), #ARGV - 3, 0
  if #KEYS > 4 then each = #KEYS / asks end
  local lean = each == 2
  local fence = time[2]
  if #fence < 6 then fence = sub('00000' .. fence, -6) end
  fence = time[1] .. fence
  local us = fence + 0
  -- From the first ask on that is not granted: how many are still to be answered; whose are for a lock
  -- that is taken, by lock, and those that wait.
  local left, taken, lines
  -- Where several ask for one lock, it is held, as a rule: both L and S are wanted then.
  local both = each == 0 and asks > 1 and wait ~= '' and call('MGET', KEYS[1], KEYS[2])
  if both and not both[1] then both = false end
  if both then
    -- A list that grows is made anew each time it doubles. `unpack` gives it its room at once, here and below.
    left, done, lines = asks, {}, { { unpack(ARGV, 4) } }
    for index = 1, asks do lines[1][index] = index end
  end
  for index = 1, both and 0 or asks do
    local at, own = each * (index - 1), ARGV[3 + index]
    local L, S = KEYS[at + 1], KEYS[at + 2]
    local line, fine = left and taken[L], false
    if not line and fence < '9007199254740992' and call('SET', L, sub(own, 14, 45), 'NX', 'PX', span) then
      local s = redis.pcall('SET', S, '0' .. fence .. own, 'PX', keep, 'GET')
      local odd, tombs = s and s.err, false
      fine = not s
      local flag = s and not odd and byte(s)
      if flag == 49 and not lean then
        -- Nobody waits either where Q has only tombstones: none of them this token's, and none that is over,
        -- for the functions below clear those away.
        local Q = KEYS[at + 4]
        local first = redis.pcall('ZRANGE', Q, '0', '0', 'WITHSCORES')
        tombs = first[1] and byte(first[1]) == 120 and first[2] - math.floor(us / 1000) * 4 > 3
          and not call('ZSCORE', Q, 'x' .. sub(own, 14, 45))
      end
      if flag == 48 or tombs then
        -- The last fence is behind, with room for the 15 after it and, where more than one is wanted, for
        -- those before this one; and its tenure was given back, not run out, or ran out more than a minute ago.
        local since = us - sub(s, 2, 17)
        fine = since > 1038 or since > 15 and not string.find(wait, '/', 1, true)
        -- No ttl is shorter than 10 ms.
        if fine and since > 10000 then
          local lasts = sub(s, 18, 30) * 1000
          fine = since <= lasts or since > lasts + 60001000
        end
      end
      if not fine then
        -- Of another type S was left as it is, and the functions below fail for it.
        call('DEL', L)
        if not odd then
          local ahead = (tonumber(sub(s, 2, 14)) or 0) - math.floor(us / 1000)
          -- S outlasts Q. Where that is not here, whoever asks again in a moment corrects it.
          local queue = lean and 172800000 or call('PTTL', KEYS[at + 4])
          call('SET', S, s, 'PX', math.max(keep, queue, ahead + 3600000))
        end
        -- None of them waits.
        line = { false }
      elseif tombs then
        call('SET', S, '1' .. fence .. own, 'PX', math.max(keep, call('PTTL', KEYS[at + 4])))
      end
    elseif line then
      line[#line + 1] = index
    else
      line = { index }
    end
    if fine then
      if left then done[index], left = fence, left - 1 end
    else
      if not left then
        left, taken, lines, done = asks - index + 1, {}, {}, {}
        for before = 1, index - 1 do done[before] = fence end
      end
      if line[1] == index and wait ~= '' then lines[#lines + 1] = line end
      taken[L] = line
    end
  end
  if not left then return fence end
  if lean then
    for index = 1, asks do done[index] = done[index] or false end
    return done
  end
  local now = math.floor(us / 1000)
  local lives, claim, limit, rank, channel, due, till, terms
  -- A pattern that reads long words, and a number as a word of a command, cost more than most commands.
  local match, find = string.match, string.find
  -- Those who wait for one lock get their places together: all, or it is left to the functions below.
  for _, line in ipairs(lines) do
    local at = each * (line[1] - 1)
    local L, S, H, Q = KEYS[at + 1], KEYS[at + 2], KEYS[at + 3], KEYS[at + 4]
    -- What is no string is nil here, and so left to the functions below.
    local known = both or call('MGET', L, S)
    local s = known[2]
    -- Whether nobody waits yet; where somebody does, and is no tombstone, it is the head.
    local none = s and byte(s) == 48
    local held = (none or s and byte(s) == 49) and sub(s, 31, 62)
    local queue = held and known[1] == held and call('ZRANGE', Q, '0', '0')
    local head, tombs = queue and queue[1], false
    if head and byte(head) ~= 120 then
      tombs = call('ZCOUNT', Q, '1', '+inf') > 0
    elseif head and not none and call('ZSCORE', Q, head) - now * 4 > 3 then
      -- Nothing else is there, and none is over, for the functions below clear those away.
      head, tombs, none = nil, true, true
    end
    if queue and none == not head and (none or byte(head) ~= 120) then
      local ahead, size = head and sub(head, 27) or '', #line
      local tokens = { unpack(line) }
      for index = 1, size do tokens[index] = sub(ARGV[3 + line[index]], 14, 45) end
      local count = 0
      known = none and {} or call('HMGET', H, 'k', 'z', ahead, 's', unpack(tokens))
      -- Tombstones are no waiters.
      if not none then count = tombs and call('ZCOUNT', Q, '0', '0') or call('ZCARD', Q) end
      -- The server collects garbage after each 50th script, and that one takes three times as long. The heartbeats
      -- of a crowd leave much behind, so each does a part of it. A short queue would pay a twentieth of its hand-offs.
      if count >= 100 then collectgarbage('step', 0) end
      if not lives then
        lives, claim, limit, rank, channel = match(wait, '^(%S+) (%S+) (%S+) (%S+) ()')
        due, limit = now + lives, limit + 0
        till = format('%.0f', due)
        terms = till .. ' ' .. claim .. ' ' .. sub(wait, channel)
      end
      -- H and Q need not be kept for longer; whoever is first is alive; there is room.
      local fine = none or (known[1] or 0) - due >= 1800000
      local alive = none or known[3] and match(known[3], '^%d+', 27) - now > 0
      local new = 0
      for index = 1, size do
        local token = tokens[index]
        alive = alive or token == ahead
        if not known[4 + index] then new = new + 1 end
        for before = 1, index - 1 do fine = fine and tokens[before] ~= token end
        fine = fine and alive and token ~= held and (known[4 + index] or count + new <= limit)
          and not (tombs and call('ZSCORE', Q, 'x' .. token))
      end
      if fine then
        local places, entries = { unpack(line, 1, 2 * new) }, { unpack(line, 1, 2 * size + 6) }
        local seq = (none and call('HGET', H, 's') or known[4] or 0) + 0
        -- A "%d" has 32 bits on some servers.
        local whole = seq + new < 2147483648 and 'd' or '.0f'
        local digits = rank .. '%016' .. whole
        -- Which of these is first in line.
        local first, front, placed = false, head and sub(head, 1, 26), 0
        for index = 1, size do
          local token, waiter, own = tokens[index], known[4 + index], ARGV[3 + line[index]]
          local place = waiter and sub(waiter, 1, 26)
          if not waiter then
            seq = seq + 1
            place = format(digits, seq)
            places[placed + 1], places[placed + 2], placed = '0', place .. token, placed + 2
          end
          -- Its profile is behind "grace 0".
          entries[2 * index - 1] = token
          entries[2 * index] = place .. terms .. sub(own, find(own, ' ', 47, true) + 2)
          if not front or place < front then front, ahead = place, token end
          if ahead == token then first = line[index] end
        end
        local words = 2 * size
        local function put(field, value) entries[words + 1], entries[words + 2], words = field, value, words + 2 end
        if new > 0 then put('s', format('%' .. whole, seq)) end
        if (known[2] or 0) - due > 0 then put('z', till) end
        left = left - #line
        local rest = call('PTTL', L)
        if rest >= 0 then rest = rest + 1 end
        local keep = lives + 3600000
        -- A tombstone may want Q for longer, and H and S last as long.
        if none and tombs then keep = math.max(keep, call('PTTL', Q)) end
        if none then put('k', format('%.0f', now + keep)) end
        call('HSET', H, unpack(entries, 1, words))
        if new > 0 then call('ZADD', Q, unpack(places)) end
        if none then
          call('PEXPIRE', H, keep)
          call('PEXPIRE', Q, keep)
          call('SET', S, '1' .. sub(s, 2), 'PX', math.max(keep, math.max(rest, sub(s, 2, 14) - now) + 3600000))
        end
        if #line == asks and not first and rest > lives + 0 then return 'queued' end
        for index = 1, #line do done[line[index]] = { 2, 0, rest } end
        if first then done[first] = { 2, 1, rest } end
      end
    end
  end
  if left == 0 then return done end
else
  done = {}
end
