"""Binary bodies, which are stored and sent as Base64."""

import base64
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from ._json import PayloadError

BINARY_HEADER = "outbox-binary"

_CONTENT_TYPE = re.compile(r"([\w.+-]+/[\w.+-]+) *(?:;[ -~]*)?", re.ASCII)


@dataclass(frozen=True)
class BinaryBody:
    content_type: str
    data: bytes = field(repr=False)

    def as_text(self) -> str:
        """The text body that stores it. That cannot be empty, so zero bytes are a newline."""
        return base64.b64encode(self.data).decode() or "\n"


class BinaryCodec:
    """Errors of the caller's functions can quote the payload, so only their type is passed on."""

    def __init__(self, content_type: str, encode: Callable[[Any], bytes], decode: Callable[[bytes], Any]) -> None:
        if _media_type(content_type) is None:
            raise ValueError("content_type is malformed: pass one such as 'application/x-protobuf'")
        self._content_type, self._encode, self._decode = content_type, encode, decode

    def encode(self, payload: object) -> BinaryBody:
        try:
            data = self._encode(payload)
        except Exception as error:
            raise PayloadError(f"encode raised {type(error).__name__}") from None
        if not isinstance(data, bytes):
            raise PayloadError(f"encode must return bytes, not {type(data).__name__}")
        body = BinaryBody(self._content_type, data)
        self.decode(body)
        return body

    def decode(self, body: BinaryBody) -> Any:
        if _media_type(body.content_type) != _media_type(self._content_type):
            raise PayloadError(f"the content type is not {self._content_type}: define the event as its producer does")
        try:
            return self._decode(body.data)
        except Exception as error:
            raise PayloadError(f"decode raised {type(error).__name__}") from None


def _media_type(content_type: str) -> str | None:
    """In lowercase, and without parameters."""
    match = _CONTENT_TYPE.fullmatch(content_type)
    return match[1].lower() if match else None
