#!/usr/bin/env python3
"""A new field needs a line in the schema and a member in its struct, and no handwritten line of the C codec.

Usage: test_generator.py FLATC CXX"""

import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

sys.dont_write_bytecode = True
ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))
from tools.generators import codecs_c  # noqa: E402
from tools.generators.codecs_schema import Schema  # noqa: E402

SCHEMA = (ROOT / "wire/schema/hillock.fbs").read_text()

PROGRAM = """
#include "wire/msg/codec_tables.hh"
#include "fuzz/msg_equal.h"

extern "C" void hillock_codec_new() { abort(); }
extern "C" void hillock_codec_delete() { abort(); }
extern "C" void hillock_codec_new_array() { abort(); }
extern "C" void hillock_codec_delete_array() { abort(); }

int main()
{
	static struct task_info sent, received;
	struct buf bytes = {};
	sent.queue = span_str("mail");
	sent.new_text = span_str("text");
	sent.new_number = UINT64_MAX - 1;
	sent.new_phase = PHASE_PAUSED;

	append_table<hw::TaskInfo, const struct task_info *>(&bytes, write_task_info, &sent);
	read_task_info(fb::GetRoot<hw::TaskInfo>(bytes.data), &received);
	printf("%.*s %llx %s", (int)received.new_text.len, received.new_text.data, (unsigned long long)received.new_number,
	       received.new_phase == PHASE_PAUSED ? "paused" : "lost");

	printf(" %d", task_info_equal(&sent, &received));
	received.new_text.len--;
	printf(" %d", task_info_equal(&sent, &received));
}
"""


def with_fields(table: str, fields: str) -> str:
    """The schema with these fields at the end of a table."""
    end = SCHEMA.index("\n}", SCHEMA.index(f"table {table} {{"))
    return f"{SCHEMA[:end]}\n  {fields}{SCHEMA[end:]}"


class Generator(unittest.TestCase):
    def test_new_fields_of_task_info_are_written_read_and_compared(self) -> None:
        flatc, compiler = sys.argv[1:]
        copy = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(ROOT / "wire", copy / "wire")
        (copy / "fuzz").mkdir()

        schema = with_fields("TaskInfo", "new_text:string; new_number:ulong; new_phase:Phase;")
        start, members = "struct task_info {", "struct span new_text; uint64_t new_number; uint8_t new_phase;"
        header = (ROOT / "wire/msg/msg.h").read_text().replace(start, start + members)
        for name, text in ({"hillock.fbs": schema, "wire/msg/msg.h": header, "main.cc": PROGRAM} | codecs_c.files(Schema(schema))).items():
            (copy / name).write_text(text)

        subprocess.run([flatc, "--cpp", "--cpp-std", "c++11", "hillock.fbs"], cwd=copy, check=True)
        subprocess.run([compiler, "-std=c++11", "-O1", "-fno-exceptions", "-I.", "main.cc", "-o", "main"], cwd=copy, check=True)
        self.assertEqual(subprocess.check_output([copy / "main"], text=True), "text fffffffffffffffe paused 1 0")

    def test_a_new_vector_must_be_described(self) -> None:
        with self.assertRaisesRegex(ValueError, "TaskInfo.new_names: describe its member in tools/generators/codecs_c_tables.py"):
            codecs_c.files(Schema(with_fields("TaskInfo", "new_names:[string];")))

    def test_the_description_of_a_missing_field_is_refused(self) -> None:
        with self.assertRaisesRegex(ValueError, "TaskInfo has no field error_reason"):
            codecs_c.files(Schema(SCHEMA.replace("error_reason:string", "renamed:string")))


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
