-- Acquires or converts one lock. ARGV: a request as `read_request` lists it.
local lock = load_lock()
local request = read_request()

local rejection = reject_data(lock)
if rejection then return rejection end
prepare(lock, request)
local response = acquire(lock, request, ARGV[1] == 'convert')
finish(lock)
return response
