"""Brings the news of a loss to Python code: a mailbox, and the callbacks that wait for its numbers.

The lease thread only puts a number into the mailbox. The callback runs in the event loop where it
was registered, or else in a daemon thread of ours: it may do what it likes without costing
anybody's lease, also wait for what another callback does.

Callbacks are held by their lease and only watched from here: a registry that held them would hold
the lease that such a callback mentions, and an unreachable lease would never be reported.
"""

from __future__ import annotations

import _thread
import contextlib
import contextvars
import select
import sys
import threading
import weakref
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Protocol, TypeVar

from leasehold import _process
from leasehold._greenlets import original, start
from leasehold._native import Held, Mailbox

_News = TypeVar("_News")


class Ringing(Protocol):
    """Something that news is brought to."""

    def ring(self) -> None: ...

    def listen_at(self, postbox: Postbox) -> None:
        """Has its next news come there."""


class Notice:
    """One callback, to be called once with the reason of the loss, in the context in which it was
    registered."""

    __slots__ = ("__weakref__", "_callback", "_context", "_rung", "held")

    def __init__(self, held: Held, callback: Callable[[str], object]) -> None:
        self.held = held
        self._callback = callback
        self._context = contextvars.copy_context()
        self._rung = False

    def listen_at(self, postbox: Postbox) -> None:
        """Has the loss told there."""
        postbox.expect(self.held.on_lost, self)

    def ring(self) -> None:
        """Calls the callback."""
        self._rung = True
        _unheard.discard(self)
        reason = self.held.lost_reason()
        if reason is not None:
            self._context.run(self._callback, reason)

    def outlast(self) -> None:
        """Is kept until it has rung: the news is on its way, and the lease may be gone before."""
        if self.held.lost_reason() is None:
            # Another of several was lost.
            return
        _unheard.add(self)
        if self._rung:
            _unheard.discard(self)


# Those whose lease was found to be lost by its own release.
_unheard: set[Notice] = set()
# The event loop only watches its tasks.
_tasks: set[object] = set()


def tell(callback: Callable[[_News], object], news: _News) -> None:
    """Calls ``callback(news)``; that of an ``async def`` becomes a task of the running loop."""
    result = callback(news)
    if not isinstance(result, Coroutine):
        return
    loops = sys.modules.get("asyncio.events")
    loop = None if loops is None else loops._get_running_loop()
    if loop is None:
        result.close()
        raise TypeError(f"{callback!r} is async: register it where an event loop runs")
    task = loop.create_task(result)
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)


class Postbox:
    """A mailbox and the notices that wait for its numbers."""

    def __init__(self) -> None:
        self.mailbox = Mailbox()
        self._notices: weakref.WeakValueDictionary[int, Ringing] = weakref.WeakValueDictionary()

    def expect(self, news: Callable[[Mailbox, int], None], listener: Ringing) -> None:
        """Has ``listener`` rung when the number comes that ``news`` is given for the mailbox."""
        key = self.mailbox.key()
        self._notices[key] = listener
        news(self.mailbox, key)

    def pass_on(self, other: Callable[[], Postbox]) -> None:
        """Has all who listen here do so at ``other()``."""
        for listener in list(self._notices.values()):
            listener.listen_at(other())

    def take(self, key: int) -> Ringing | None:
        """Who waits for ``key``, unless it is forgotten."""
        return self._notices.pop(key, None)


# So many callbacks may wait at once; then the news waits for one of them.
_MOST = 100


class Bellringer(Postbox):
    """The postbox of all threads without an event loop. One thread listens; while it calls back,
    the next one does. The first starts with the first notice."""

    def __init__(self) -> None:
        super().__init__()
        self._turn = original(_thread, "allocate_lock")()
        self._keys: deque[int] = deque()
        # As many as wait for their turn.
        self._next: list[None] = []
        self._threads: list[None] = []
        self._ready = original(select, "poll")()
        self._ready.register(self.mailbox.fileno(), select.POLLIN)
        self._start()

    def _start(self) -> None:
        start(self._run, "leasehold-notices")

    def _run(self) -> None:
        self._threads.append(None)
        while len(self._next) < 2:
            self._next.append(None)
            with self._turn:
                self._next.pop()
                notice = self._listen()
            if not self._next and len(self._threads) < _MOST and not _process.child_is_exiting:
                with contextlib.suppress(RuntimeError):
                    # The system has no more threads: the next news waits for this callback.
                    self._start()
            try:
                notice.ring()
            except BaseException:
                # As for any thread; and the next one's news must still arrive.
                kind, error, trace = sys.exc_info()
                assert kind is not None
                threading.excepthook(
                    threading.ExceptHookArgs((kind, error, trace, threading.current_thread()))
                )
            # It may be the last that refers to a lease which is to be given back.
            del notice
        self._threads.pop()

    def _listen(self) -> Ringing:
        while True:
            while not self._keys:
                # Waits in C code of Python's own, where the end of the interpreter may catch it.
                self._ready.poll()
                self._keys.extend(self.mailbox.drain())
            if (notice := self.take(self._keys.popleft())) is not None:
                return notice


_bellringer: Bellringer | None = None
# A finalizer or a signal's handler may come here again in the same thread. Where it finds one half
# made it makes another: then there are two, and each rings for those who came to it.
_lock = threading.RLock()


def bellringer() -> Bellringer:
    """The one bellringer of the process."""
    global _bellringer
    with _lock:
        # Whoever forks in C, as uWSGI does, may have left out Python's own hooks.
        if _bellringer is None or _bellringer.mailbox.is_inherited():
            _bellringer = Bellringer()
        return _bellringer


def _forget() -> None:
    global _bellringer, _lock
    _bellringer = None
    _lock = threading.RLock()


_process.after_fork_in_child(_forget)
