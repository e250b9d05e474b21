"""Resource-side checks of fencing tokens.

A holder can be paused between checking its lease and writing. The resource must therefore record
the highest token that it has seen, and reject a write with a lower one.

The check and the write must be atomic. ``FencingTable`` and ``FencingColumn`` use an SQL
transaction for that, ``redis_command`` uses a script, and ``etcd_condition`` is for a transaction
of etcd. With a ``FencingValidator``, the caller must serialize the writes.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from leasehold import _protocol
from leasehold._fencing_table import FencingTable, require_token
from leasehold._operation import ROOT, call_local, open_handle
from leasehold._options import require_str, type_error
from leasehold.lease import _NamedLease
from leasehold.records import EtcdCondition, FencingHeader

if TYPE_CHECKING:
    from leasehold._fencing_table import _Vendor

__all__ = [
    "HTTP_HEADER",
    "HTTP_STALE",
    "REDIS_SCRIPT",
    "EtcdCondition",
    "FencingColumn",
    "FencingHeader",
    "FencingTable",
    "FencingValidator",
    "etcd_condition",
    "format_header",
    "is_stale_token_error",
    "parse_header",
    "redis_command",
]

_CONSTANTS = call_local(ROOT, _protocol.get_fencing_constants())

#: The name of the HTTP header that carries a fencing token.
HTTP_HEADER = _CONSTANTS.http_header
#: The HTTP status for a request with a stale token: 412 Precondition Failed.
HTTP_STALE = _CONSTANTS.http_stale_status
#: The Lua script that ``redis_command`` runs.
REDIS_SCRIPT = _CONSTANTS.redis_script


@dataclass(frozen=True, slots=True, init=False)
class FencingColumn:
    """SQL fragments for a table that stores the highest token in a column of each row.

    If an update changes no row, the token is stale or the row does not exist.

    Args:
        name: The column's name.
        vendor: The kind of database.
        placeholder: Stands for the token, which appears once in each of the two fragments.

    Raises:
        InvalidInput: The name is not an SQL identifier, or the vendor is unknown.

    Examples:
        >>> token = fencing.FencingColumn("fencing_token", "postgresql", "%s")
        >>> update = f"UPDATE account SET balance = %s, {token.set_sql} WHERE {token.where_sql}"
    """

    #: The column definition for ``CREATE TABLE``. On MySQL a second column counts writes, because
    #: an update that changes no value would look like a rejection.
    definition_sql: str
    #: The assignment for the ``SET`` clause.
    set_sql: str
    #: The condition for the ``WHERE`` clause.
    where_sql: str

    def __init__(self, name: str, vendor: _Vendor, placeholder: str = "?") -> None:
        request = _protocol.fencing_column_sql(
            vendor=require_str("vendor", vendor),
            name=require_str("the column's name", name),
            placeholder=require_str("placeholder", placeholder),
        )
        sql = call_local(ROOT, request)
        for field in ("definition_sql", "set_sql", "where_sql"):
            object.__setattr__(self, field, getattr(sql, field))


class FencingValidator:
    """The highest token of each resource, in this process's memory.

    Use it in a task that performs all writes in sequence: validate, write, then take the next one.

    Examples:
        >>> validator = fencing.FencingValidator()
        >>> validator.validate("account:42", 7)
        >>> validator.validate("account:42", 6)
        Traceback (most recent call last):
        leasehold.errors.LockLost: ...
    """

    __slots__ = ("_handle",)

    def __init__(self) -> None:
        self._handle = open_handle(ROOT, _protocol.open_validator())

    def validate(self, resource: str, fencing_token: int) -> None:
        """Records a token, unless the resource has seen a higher one.

        Args:
            resource: The name of what is written.
            fencing_token: The lease's token.

        Raises:
            LockLost: The token is stale.
        """
        request = _protocol.validate_token(
            resource=require_str("resource", resource), fencing_token=require_token(fencing_token)
        )
        call_local(self._handle, request)

    def remove(self, resource: str) -> None:
        """Deletes a resource's token."""
        require_str("resource", resource)
        call_local(self._handle, _protocol.remove_resource(resource=resource))


def redis_command(
    token_key: str, keys: Sequence[str], fencing_token: int, *command: str | bytes | int | float
) -> tuple[str | bytes | int | float, ...]:
    """Wraps a Redis command so that it runs only if no higher token has been seen.

    Args:
        token_key: Stores the highest token, and never expires.
        keys: The keys that the command uses. On a cluster, all keys must be in one slot.
        fencing_token: The lease's token.
        *command: The command and its arguments.

    Returns:
        The arguments for redis-py's ``execute_command``. ``is_stale_token_error`` recognizes a
        rejection.

    Examples:
        >>> key = "{stock}:left"
        >>> with client.lock("stock") as lease:
        ...     token = lease.fencing_token
        ...     command = fencing.redis_command("{stock}:token", [key], token, "DECRBY", key, 3)
    """
    require_token(fencing_token)
    if isinstance(keys, str | bytes):
        raise type_error("keys", keys, "a list of keys")
    return ("EVAL", REDIS_SCRIPT, 1 + len(keys), token_key, *keys, fencing_token, *command)


def is_stale_token_error(error: BaseException) -> bool:
    """Returns whether a Redis client's error is the rejection of a ``redis_command``."""
    # In a pipeline, redis-py puts the command before the server's reply.
    return str(error).rpartition("caused error: ")[2].startswith(_CONSTANTS.redis_stale_error)


def etcd_condition(lease: _NamedLease) -> EtcdCondition:
    """Returns the comparison that makes an etcd transaction conditional on a lock in its cluster.

    Args:
        lease: A lease from an ``etcd://`` client.

    Returns:
        A key and the create revision that it has for as long as etcd has the lease.

    Raises:
        LockLost: The lease has ended.
        Unsupported: The lock is in another store.

    Examples:
        >>> def save(etcd, lease):  # with python-etcd3
        ...     held = fencing.etcd_condition(lease)
        ...     compare = [etcd.transactions.create(held.key) == held.create_revision]
        ...     write = [etcd.transactions.put("balance", "70")]
        ...     succeeded, _ = etcd.transaction(compare, write, [])
        ...     return succeeded
    """
    return _require_lease(lease)._call_local(_protocol.get_etcd_condition())


def format_header(lease: _NamedLease) -> str:
    """Returns the value of ``HTTP_HEADER``, such as ``1795487746175228; lock=invoice:42``.

    Args:
        lease: The lease under which the request is sent.

    Examples:
        >>> with client.lock("invoice:42") as lease:
        ...     headers = {fencing.HTTP_HEADER: fencing.format_header(lease)}
    """
    _require_lease(lease)
    request = _protocol.format_header(lock=lease.name, fencing_token=lease.fencing_token)
    return call_local(ROOT, request)


def parse_header(value: str) -> FencingHeader:
    """Parses the value of ``HTTP_HEADER``.

    The server must check that the header names the lock that protects the resource.

    Args:
        value: The header's value.

    Raises:
        InvalidInput: The value is malformed.

    Examples:
        >>> fencing.parse_header("1795487746175228; lock=invoice:42")
        FencingHeader(lock='invoice:42', fencing_token=1795487746175228)
    """
    return call_local(ROOT, _protocol.parse_header(value=require_str(HTTP_HEADER, value)))


def _require_lease(lease: _NamedLease) -> _NamedLease:
    if not isinstance(lease, _NamedLease):
        raise type_error("lease", lease, "the lease of one lock")
    return lease
