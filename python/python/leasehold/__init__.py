"""Distributed locks with leases and fencing tokens.

    import leasehold

    client = leasehold.connect("redis://localhost")
    with client.lock("invoice:42", ttl=30, wait=5) as lease:
        save(row, token=lease.fencing_token)

The same lock object works with ``async with``, ``acquire()`` and ``await acquire_async()``.
A duration is a number of seconds, a ``datetime.timedelta``, or text such as ``"30s"``.
"""

from leasehold import _native, fencing
from leasehold._client_base import AuditSink
from leasehold.adaptive_ttl import AdaptiveLock, AdaptiveTtl
from leasehold.batcher import Batcher
from leasehold.cache import Cache
from leasehold.client import Client, connect
from leasehold.codec import Codec, JsonCodec
from leasehold.count_down_latch import CountDownLatch
from leasehold.double_barrier import BarrierGuard, DoubleBarrier
from leasehold.election import Campaign, Election, LeaderObserver, Leadership
from leasehold.errors import (
    Cancelled,
    Deadlock,
    Forked,
    InternalError,
    InvalidInput,
    LoadFailed,
    LockError,
    LockLost,
    LockTimeout,
    QueueFull,
    ShutDown,
    StateLost,
    StoreFailed,
    StoreUnavailable,
    Unsupported,
)
from leasehold.events import LockEventStream
from leasehold.job import Job, Tick
from leasehold.lease import Lease
from leasehold.lock import DetachedLease, Lock
from leasehold.lost_event import LostEvent
from leasehold.manager import Manager
from leasehold.multi_lock import AcquireResults, MultiLease, MultiLock, TryAcquireEach
from leasehold.rate_limiter import RateDecision, RateLimiter
from leasehold.records import (
    AuditAction,
    AuditEvent,
    AuditOutcome,
    ClientInfo,
    DeadlockStats,
    Distribution,
    HolderInfo,
    JobRun,
    JobStatus,
    Leader,
    LockEvent,
    LockEventKind,
    LockInfo,
    LockMode,
    LockStats,
    LockUsage,
    LostReason,
    ReleaseRequest,
    ReleaseStatus,
    RequestReleaseResult,
    RequestReleaseStatus,
    SagaState,
    Stats,
    StoreHealth,
    StoreLockInfo,
    TtlEstimate,
    WaiterInfo,
)
from leasehold.registry import (
    PendingRegistration,
    Registration,
    Service,
    ServiceInstance,
    ServiceWatcher,
)
from leasehold.release_request import ReleaseRequestStream
from leasehold.rwlock import RwLock
from leasehold.saga import PermanentFailure, Saga, SagaContext, SagaStatus, SagaStep
from leasehold.semaphore import Semaphore
from leasehold.types import (
    Credentials,
    CredentialsProvider,
    Duration,
    LockOptions,
    MetricsOptions,
    Owner,
    RetryPolicy,
    SagaRetry,
)

__version__: str = _native.VERSION

__all__ = [
    "AcquireResults",
    "AdaptiveLock",
    "AdaptiveTtl",
    "AuditAction",
    "AuditEvent",
    "AuditOutcome",
    "AuditSink",
    "BarrierGuard",
    "Batcher",
    "Cache",
    "Campaign",
    "Cancelled",
    "Client",
    "ClientInfo",
    "Codec",
    "CountDownLatch",
    "Credentials",
    "CredentialsProvider",
    "Deadlock",
    "DeadlockStats",
    "DetachedLease",
    "Distribution",
    "DoubleBarrier",
    "Duration",
    "Election",
    "Forked",
    "HolderInfo",
    "InternalError",
    "InvalidInput",
    "Job",
    "JobRun",
    "JobStatus",
    "JsonCodec",
    "Leader",
    "LeaderObserver",
    "Leadership",
    "Lease",
    "LoadFailed",
    "Lock",
    "LockError",
    "LockEvent",
    "LockEventKind",
    "LockEventStream",
    "LockInfo",
    "LockLost",
    "LockMode",
    "LockOptions",
    "LockStats",
    "LockTimeout",
    "LockUsage",
    "LostEvent",
    "LostReason",
    "Manager",
    "MetricsOptions",
    "MultiLease",
    "MultiLock",
    "Owner",
    "PendingRegistration",
    "PermanentFailure",
    "QueueFull",
    "RateDecision",
    "RateLimiter",
    "Registration",
    "ReleaseRequest",
    "ReleaseRequestStream",
    "ReleaseStatus",
    "RequestReleaseResult",
    "RequestReleaseStatus",
    "RetryPolicy",
    "RwLock",
    "Saga",
    "SagaContext",
    "SagaRetry",
    "SagaState",
    "SagaStatus",
    "SagaStep",
    "Semaphore",
    "Service",
    "ServiceInstance",
    "ServiceWatcher",
    "ShutDown",
    "StateLost",
    "Stats",
    "StoreFailed",
    "StoreHealth",
    "StoreLockInfo",
    "StoreUnavailable",
    "Tick",
    "TryAcquireEach",
    "TtlEstimate",
    "Unsupported",
    "WaiterInfo",
    "connect",
    "fencing",
]
