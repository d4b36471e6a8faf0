"""The guide's wrappers for knex, Drizzle and Prisma, and TypeORM without one, with the real packages and PostgreSQL.

npm installs the packages into ~/.cache/hillock once. Without npm or its registry the test is skipped."""

import pathlib
import re
import shutil

import npm_tools
import postgres
import toolchains
from broker import Skip, main

PRISMA_SCHEMA = """
generator client {
  provider = "prisma-client"
  output = "generated"
  moduleFormat = "esm"
  importFileExtension = "js"
}
datasource db {
  provider = "postgresql"
}
model orders {
  id Int @id
}
"""
# Only migrations need Prisma's engine. With a path to one, the command downloads none. It must not look for updates either.
PRISMA_OFFLINE = {"PRISMA_SCHEMA_ENGINE_BINARY": "/bin/false", "CHECKPOINT_DISABLE": "1"}


def wrappers_of_the_guide() -> str:
    guide = (toolchains.ROOT / "docs/guides/outbox.md").read_text()
    [block] = re.findall(r"<!-- tested by: tests/e2e/long/long_outbox_libraries.py -->\n```ts\n(.*?)```", guide, re.DOTALL)
    return str(block)


def each_library_submits_only_in_its_transaction(scratch: pathlib.Path) -> None:
    if not postgres.programs():
        raise Skip("it needs PostgreSQL")

    libraries, prisma = npm_tools.database_libraries() / "node_modules", npm_tools.prisma() / "node_modules"
    toolchains.make_node_project(scratch)
    for package in *(libraries / name for name in ("pg", "postgres", "knex", "drizzle-orm", "typeorm")), prisma / "@prisma":
        (scratch / "node_modules" / package.name).symlink_to(package)

    (scratch / "schema.prisma").write_text(PRISMA_SCHEMA)
    toolchains.run([prisma / ".bin/prisma", "generate", "--schema", "schema.prisma"], scratch, PRISMA_OFFLINE)

    (scratch / "wrappers.ts").write_text(wrappers_of_the_guide())
    shutil.copy(toolchains.ROOT / "tests/e2e/outbox_drivers/libraries.test.ts", scratch)
    toolchains.run([*toolchains.TSC, "libraries.test.ts"], scratch)

    with postgres.Postgres() as database:
        database.install_outbox()
        database.sql("CREATE TABLE orders (id integer)")
        toolchains.run(["node", "--test", "libraries.test.js"], scratch, {"DATABASE": database.url})


if __name__ == "__main__":
    main([each_library_submits_only_in_its_transaction])
