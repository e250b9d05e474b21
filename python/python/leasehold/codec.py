"""The encoding of cached values, and of the inputs and results of sagas."""

from __future__ import annotations

import json
from typing import Any, Protocol


class Codec(Protocol):
    """Converts values to bytes and back. It never receives ``None``, which means absent."""

    def encode(self, value: Any, /) -> bytes:
        """Returns the bytes to store."""

    def decode(self, data: bytes, /) -> Any:
        """Returns the value that ``data`` encodes."""


class JsonCodec:
    """The default codec: JSON in UTF-8, which programs in other languages can share."""

    def encode(self, value: Any, /) -> bytes:
        """Returns the JSON of ``value``.

        Raises:
            TypeError: If decoding would not give an equal value, as for a tuple, a ``datetime`` or
                a key that is not a string.
            ValueError: If it contains NaN, an infinity or a cycle.
        """
        text = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
        if json.loads(text) != value:
            raise TypeError(
                f"this {type(value).__name__} would change in JSON, which has no tuples, and only "
                "strings as keys: convert those, or pass a codec"
            )
        return text.encode()

    def decode(self, data: bytes, /) -> Any:
        """Raises ``ValueError`` if ``data`` is not JSON."""
        return json.loads(data)


JSON = JsonCodec()


def encode(codec: Codec, value: object) -> bytes | None:
    if value is None:
        return None
    data: object = codec.encode(value)
    if not isinstance(data, bytes):
        raise TypeError(f"{codec!r} returned a {type(data).__name__} from encode: expected bytes")
    return data


def decode(codec: Codec, data: bytes | None) -> Any:
    return None if data is None else codec.decode(data)


def encode_checked(codec: Codec, value: object) -> tuple[bytes | None, Any]:
    """Returns the bytes to store, and the value that every reader gets from them."""
    data = encode(codec, value)
    return data, decode(codec, data)
