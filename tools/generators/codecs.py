"""The wire codecs and constants of the C, TypeScript, Go and Python libraries."""

from . import codecs_c, codecs_go, codecs_python, codecs_typescript, sources
from .codecs_schema import Schema


def files() -> dict[str, str]:
    schema = Schema(sources.schema())  # the committed file may still lack a new verb or queue setting
    return codecs_c.files(schema) | codecs_typescript.files(schema) | codecs_go.files(schema) | codecs_python.files(schema)
