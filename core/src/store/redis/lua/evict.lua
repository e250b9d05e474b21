-- ARGV: the fencing token that the lease must have, or ""; "1" if a foreign key may be deleted.
-- Returns {1, fence, profile} for the released lease, {0} if there is none, or {2} for a foreign key.
local s, foreign = load(1), ARGV[2] == '1'
-- An eviction deletes the key: somebody's data may lie there.
if s.odd == 'alien' or dual and s.two.odd == 'alien' then
  return redis.error_reply('WRONGTYPE no lock of this layout lies at the key: delete it yourself')
end
local ours = s.t and s.v == s.t
if ARGV[1] == '' and not foreign and not ours and (s.v or s.odd or dual and dual.held(s)) then
  return { 2 }
end
if s.kinds then
  local answer = kinds().evict(s, ARGV[1], foreign)
  save(s)
  return answer
end
local held = holder(s)
if not held or (ARGV[1] ~= '' and (held == 2 or tonumber(ARGV[1]) ~= s.f)) then
  if not held then pass_on(s) end
  save(s)
  return { 0 }
end
-- Another library's has no fence: the last one is of a tenure that was given back.
local ended, profile = held == 1 and s.f or 0, shown(s)
local fence = next_fence(s)
-- For its next renewal, which a long tenure may be far from.
if held == 1 then bury(s, s.t, REVOKED, now + math.max(left(s), ENDED)) end
number(s, fence)
-- Whoever has the second lock, it is a part of this one.
if dual and foreign then s.two.along = dual.held(s) end
let_go(s)
save(s)
return { 1, ended, profile }
