"""Checks the gateway's responses against its OpenAPI document. gateway.py and rxon_workers.py pass every response through here.

The published schemas allow fields and values that a later release may add. These checks do not: a status, media type, field, value or
X- header that the document lacks is a failure. Describe it in tools/gateway/api/openapi_fields.c or openapi_responses.c."""

import functools
import http.client
import importlib
import json
import re
import signal
import sys
import tempfile
import urllib.parse
from typing import Any, Optional

from broker import HILLOCK, WAIT_S, Process

ROWS = 20  # checked at each end of a longer list
HEADERS = re.compile(r"(?i)x-(?!content-type-options|accel-buffering|rxon-version).*|location|retry-after|www-authenticate")
succeeded: set[str] = set()  # the ids of the operations that have answered with a status below 300


@functools.cache
def document() -> Any:
    """From a gateway of its own, without a broker, so that no test finds this request in its metrics."""
    validator_class()  # now, and not while a test measures a response
    with tempfile.TemporaryDirectory() as folder:
        gateway = Process([HILLOCK, "gateway", "--server", f"unix://{folder}/none", "--listen", "http://127.0.0.1:0"])
        connection = http.client.HTTPConnection("127.0.0.1", int(gateway.wait_for(r"http://127\.0\.0\.1:(\d+)\n")[1]), timeout=WAIT_S)
        connection.request("GET", "/v1/openapi.json")
        found = json.load(connection.getresponse())
        connection.close()
        gateway.end(signal.SIGTERM)
    return found


def resolved(node: Any) -> Any:
    return functools.reduce(dict.__getitem__, node["$ref"].split("/")[1:], document()) if "$ref" in node else node


def strict(schema: Any, partial: bool = False) -> Any:
    """As JSON Schema, with closed objects and closed sets of values. partial: the rows of a list need not have all fields."""
    schema = dict(resolved(schema))
    for key in schema.keys() & {"anyOf", "allOf"}:
        schema[key] = [strict(one, partial) for one in schema[key]]
    for key in schema.keys() & {"items", "additionalProperties"}:
        schema[key] = strict(schema[key])
    if partial and "items" in schema:
        schema["items"].pop("required", None)
    if "properties" in schema:
        schema["properties"] = {name: strict(one) for name, one in schema["properties"].items()}
        schema.setdefault("additionalProperties", False)
    if "x-extensible-enum" in schema:
        schema["enum"] = schema["x-extensible-enum"]
    if schema.get("nullable"):
        schema["type"] = [schema["type"], "null"]
    return schema


@functools.cache
def validator_class() -> Any:
    """Imported late: the build imports this module through permissions_rows.py, and must not need the package."""
    sys.path.append("/usr/lib/python3/dist-packages")  # a Python other than Debian's can use what tools/setup.sh test installs
    try:
        return importlib.import_module("jsonschema").Draft4Validator
    finally:
        sys.path.pop()


@functools.cache
def validator(schema: str, partial: bool) -> Any:
    return validator_class()(strict(json.loads(schema), partial))


def validate(value: Any, schema: Any, what: str, partial: bool = False) -> None:
    if isinstance(value, list) and len(value) > 2 * ROWS:
        value = value[:ROWS] + value[-ROWS:]
    for error in validator(json.dumps(schema), partial).iter_errors(value):
        causes = "; ".join(f"{one.json_path}: {one.message[-200:]}" for one in error.context or [error])
        raise AssertionError(f"{what} differs from the OpenAPI document: {causes} in {json.dumps(value)[:500]}")


@functools.cache
def operations() -> list[tuple[str, "re.Pattern[str]", Any]]:
    """A path with fewer parameters comes first, as OpenAPI says."""
    paths = sorted(document()["paths"].items(), key=lambda item: item[0].count("{"))
    return [(method.upper(), re.compile(re.sub(r"\{\w+\}", "[^/]+", path)), one) for path, ones in paths for method, one in ones.items()]


def operation_of(method: str, target: str) -> Any:
    """None for what is no operation: the console, a preflight, HEAD, an unknown path."""
    path = target.partition("?")[0]
    return next((one for verb, pattern, one in operations() if verb == method and pattern.fullmatch(path)), None)


class Check:
    """Checks the head of one response. Then give it the body, the lines of its stream, or the messages of its WebSocket."""

    def __init__(self, method: str, target: str, status: int, headers: http.client.HTTPMessage) -> None:
        self.what, self.event = f"the {status} of {method} {target[:200]}", "message"
        self.partial = "fields" in urllib.parse.parse_qs(target.partition("?")[2])
        self.response: Any = {}
        self.media: Any = {}
        self.type = headers.get_content_type() if "Content-Type" in headers else None
        if not (operation := operation_of(method, target)):
            return
        assert str(status) in operation["responses"], f"{self.what}: the OpenAPI document lacks this status"
        self.response = resolved(operation["responses"][str(status)])
        content = self.response.get("content", {None: {}})
        assert self.type in content, f"{self.what}: the OpenAPI document lacks the media type {self.type}"
        self.media = content[self.type]
        described = {name.lower(): header["schema"] for name, header in self.response.get("headers", {}).items()}
        for name in filter(HEADERS.fullmatch, headers):
            assert name.lower() in described, f"{self.what}: the OpenAPI document lacks the header {name}"
            assert described[name.lower()]["type"] != "integer" or headers[name].isdigit(), f"{self.what}: {name} is no integer"
        if status < 300:
            succeeded.add(operation["operationId"])

    def body(self, data: bytes) -> None:
        if self.media and self.type == "application/json":
            validate(json.loads(data), self.media["schema"], self.what, self.partial)
        elif self.media.keys() & {"x-line", "x-events"}:
            lines = data.splitlines(keepends=True)
            for line in lines[:10 * ROWS] if "x-line" in self.media else lines:
                self.line(line)

    def line(self, line: bytes) -> None:
        if not line.endswith(b"\n"):  # the stream was cut off
            return
        if "x-line" in self.media:
            validate(json.loads(line), self.media["x-line"], self.what)
        elif line.startswith(b"event: "):
            self.event = line[7:].strip().decode()
        elif line.startswith(b"data: ") and "x-events" in self.media:
            assert self.event in self.media["x-events"], f"{self.what}: the OpenAPI document lacks the event {self.event}"
            validate(json.loads(line[6:]), self.media["x-events"][self.event], f"the event {self.event} in {self.what}")
            self.event = "message"

    def message(self, value: Any) -> None:
        if "x-message" in self.response:
            validate(value, self.response["x-message"], f"a message after {self.what}")


class Response(http.client.HTTPResponse):
    """Checks its head, and a body that is read whole or by lines."""

    def __init__(self, *args: Any, request: tuple[str, str], **more: Any) -> None:
        super().__init__(*args, **more)
        self.request, self.in_pieces = request, False

    def begin(self) -> None:
        super().begin()
        self.check = Check(*self.request, self.status, self.headers)

    def read(self, amt: Optional[int] = None) -> bytes:
        data = super().read(amt)
        if amt is None and not self.in_pieces:
            self.check.body(data)
        self.in_pieces = True
        return data

    def readline(self, limit: int = -1) -> bytes:
        in_pieces = self.in_pieces
        line = super().readline(limit)  # calls read() if the body is chunked
        self.in_pieces = in_pieces
        if not in_pieces:
            self.check.line(line)
        return line
