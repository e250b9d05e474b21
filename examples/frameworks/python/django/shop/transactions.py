"""A transaction that runs under a lock."""

import contextlib
from collections.abc import Iterator

import leasehold
from django.db import transaction

from shop.locks import locks


@contextlib.contextmanager
def locked_transaction(name: str, ttl: float = 30) -> Iterator[leasehold.Lease]:
    """Commits before the lock is released, and rolls back if the lease was lost."""
    # `durable` rejects an enclosing transaction, which would commit after the release.
    with locks.lock(name, ttl=ttl, wait=3) as lease, transaction.atomic(durable=True):
        yield lease
        lease.check(1)  # leaves a second for the commit
