"""The first Python program: acquire a lock, use it, and release it."""

import leasehold

client = leasehold.connect()
with client.lock("invoice:42", ttl=30, wait=5) as lease:
    print(f"holding {lease.name} with fencing token {lease.fencing_token}")
