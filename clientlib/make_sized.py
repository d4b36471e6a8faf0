#!/usr/bin/env python3
"""Writes clientlib/hillock_sized.h, sized_impl.h, sized.c and locked.c from the public headers: for each function that takes or fills a
struct that may grow, the one that is told how long the program's struct is; and for each that uses a client, the one that locks it.

Usage: clientlib/make_sized.py. After a new function or a new struct; tests/tidy/public_headers.py compares. What may grow is decided here:
every struct but those of FROZEN. A struct that stands inside another, or in an array, has to be one of them."""

import pathlib
import re
import sys
import textwrap

HERE = pathlib.Path(__file__).resolve().parent
HEADERS = ("hillock.h", "hillock_admin.h", "hillock_schedules.h", "hillock_tasks.h", "hillock_cluster.h", "hillock_access.h",
           "hillock_blob.h", "hillock_types.h", "hillock_bridge.h", "hillock_flow.h", "hillock_steps.h")
FROZEN = {"header", "limit", "blob", "reference", "attempt_row", "worker_entry_row", "worker_lease_row", "queue_settings", "setting",
          "process_row"}
# Other structs point to exactly one of these. A declaration does not show that, so every other pointer is taken for an array.
SINGLE = {"submit_options"}
# How a function's first parameter leads to its client.
CLIENT_OF = {"hlk": "{}", "hlk_task": "{}->client", "hlk_call": "{}->client", "hlk_topic": "{0} ? {0}->client : NULL"}
# These take no lock: they are for signal handlers, free the lock, or use only what belongs to the caller.
UNLOCKED = {"hlk_wake", "hlk_stop", "hlk_interrupt", "hlk_close", "hlk_task_info", "hlk_task_after", "hlk_task_ctx", "hlk_task_set_ctx",
            "hlk_task_object", "hlk_call_info", "hlk_call_ctx", "hlk_call_set_ctx"}


def plain(text: str) -> str:
    """C text without comments and preprocessor lines."""
    text = re.sub(r"/\*.*?\*/", " ", text, flags=re.S)
    return re.sub(r"(?m)^#(.*\\\n)*.*$", "", text)


def structs(text: str) -> dict[str, list[str]]:
    """{name: its declarations} of every struct that has a body."""
    found = re.findall(r"(?m)^struct hlk_(\w+) \{(.*?)\};", text, flags=re.S)
    return {name: [re.sub(r"\s+", " ", part).strip() for part in body.split(";") if part.strip()] for name, body in found}


def inner(name: str, bodies: dict[str, list[str]]) -> list[tuple[str, str]]:
    """[(field, struct)]: single structs that may grow, to which one of this kind points."""
    found = []
    for declaration in bodies[name]:
        for other, star, field in re.findall(r"struct hlk_(\w+) (\**)(\w+)", declaration):
            if other not in bodies or other in FROZEN or "(" in declaration:
                continue
            if not star or other not in SINGLE:
                sys.exit(f"struct hlk_{other} stands in hlk_{name}, itself or in an array, and can never grow: name it in FROZEN. "
                         f"If {field} points to a single one, name it in SINGLE")
            found.append((field, other))
    return found


class Function:
    """One declaration of a header, and what stands in the place of its parameters."""

    def __init__(self, declaration: str, bodies: dict[str, list[str]]):
        mark, self.type, self.name, self.parameters = re.findall(r"^HLK_(\w+) (.*?) ?(hlk_\w+)\((.*)\)$", declaration)[0]
        self.sized: list[str] = []   # its parameters, with sizes
        self.sizes: list[str] = []   # what a program hands over for them
        self.locals: list[str] = []  # and for the body: what it declares, does before the call, hands on, and does behind it
        self.before: list[str] = []
        self.calls: list[str] = []
        self.after: list[str] = []
        for parameter in self.parameters.split(", "):
            name = re.findall(r"(\w+)(?:\[\w+\])?$", parameter)[0]
            struct = re.fullmatch(r"(const )?struct hlk_(\w+) \*\w+", parameter)
            self.sized.append(parameter)
            self.sizes.append(name)
            if not struct or struct.group(2) not in bodies or struct.group(2) in FROZEN:
                self.calls.append(name)
                continue
            self.sized.append(f"size_t {name}_size")
            self.sizes.append(f"sizeof *{name}")
            self.locals.append(f"struct hlk_{struct.group(2)} {name}_whole;")
            self.calls.append(f"WHOLE({name})")
            for field, other in inner(struct.group(2), bodies) if struct.group(1) else []:
                self.sized.append(f"size_t {field}_size")
                self.sizes.append(f"sizeof *{name}->{field}")
                self.locals += [f"struct hlk_{other} {field}_whole;", f"const struct hlk_{other} *{field};"]
                self.before += [f"(void)WHOLE({name});", f"{field} = {name}_whole.{field};", f"{name}_whole.{field} = WHOLE({field});"]
                self.calls[-1] = f"&{name}_whole"
            if not struct.group(1):
                self.after.append(f"BACK({name});")
        first = re.match(r"(?:const )?struct (\w+) \*(\w+)", self.parameters)
        self.client = CLIENT_OF.get(first[1], "").format(first[2]) if first and self.name not in UNLOCKED else ""
        self.grows = len(self.sized) > len(self.calls)
        if self.grows != (mark == "FIT"):
            sys.exit(f"{self.name} has to be declared with {'HLK_FIT' if self.grows else 'HLK_API'}")

    def head(self, suffix: str, parameters: str) -> str:
        return f"{self.returns(self.name)}{suffix}({parameters})"

    def returns(self, what: str) -> str:
        """A declaration of something that has the type of what it returns."""
        return str(self.type) + ("" if self.type.endswith("*") else " ") + what


def wrapped(text: str) -> str:
    """In lines that end behind a comma."""
    text = re.sub(r"(?<!,) ", "\0", text)
    return "\n\t\t".join(textwrap.wrap(text, 120, break_long_words=False, break_on_hyphens=False)).replace("\0", " ")


def header(functions: list[Function]) -> str:
    """What programs see."""
    out = ["""\
/* hillock_sized.h: the end of hillock.h, which includes it: how programs say how long their structs are. Made by make_sized.py.
 *
 * Behind each struct of the program stands its size, as the program knows it (sizeof). What it does not have is taken as zero, and what
 * only the program has is filled with zeros. This is what bindings of other languages call. */
#ifndef HILLOCK_SIZED_H
#define HILLOCK_SIZED_H

#ifdef __cplusplus
extern "C" {
#endif

/* Each is as the function without _sized. */"""]
    out += [wrapped("HLK_API " + f.head("_sized", ", ".join(f.sized))) + ";" for f in functions]
    out.append("\n#ifndef HLK_PLAIN")
    for f in functions:
        call = f"{'' if f.type == 'void' else 'return '}{f.name}_sized({', '.join(f.sizes)});"
        out.append(wrapped("static __inline__ " + f.head("", f.parameters)) + "\n{\n\t" + wrapped(call) + "\n}")
    out.append("#endif\n\n#ifdef __cplusplus\n}\n#endif\n\n#endif\n")
    return "\n".join(out)


def names(functions: list[Function]) -> str:
    """What the library's own files see."""
    return "\n".join(["""\
/* clientlib/client/sized_impl.h: the functions behind sized.c and locked.c, for the library's own files. Made by make_sized.py.
 *
 * They are written and called under their public names, with structs as they are in this version. To the linker each has another
 * name: the public one belongs to locked.c, or to programs of before there were sizes (old_entries.c). */
#pragma once
#ifndef HLK_PUBLIC_NAMES"""] + [f"#pragma redefine_extname {f.name} whole_{f.name}" for f in functions]) + "\n#endif\n"


def entries(functions: list[Function]) -> str:
    """The functions with sizes."""
    out = ["""\
/* clientlib/client/sized.c: where programs enter with structs as long as they know them. Made by make_sized.py. In the flow: program ->
 * SIZED -> the function itself, with structs as they are in this version. */
#include "holder_impl.h"

#define WHOLE(name) whole(&name##_whole, sizeof name##_whole, name, name##_size)
#define BACK(name) back(name, name##_size, &name##_whole, sizeof name##_whole)

/* The struct as it is in this version; fields that the program does not know are zero. NULL stays NULL. */
static void *whole(void *out, size_t size, const void *given, size_t given_size)
{
        const size_t common = MIN_OF(size, given_size);
        if (!given)
                return NULL;
        memcpy(out, given, common);
        memset((uint8_t *)out + common, 0, size - common);
        return out;
}

/* Into the program's struct; fields that only the program knows are zero. */
static void back(void *given, size_t given_size, const void *from, size_t size)
{
        const size_t common = MIN_OF(size, given_size);
        if (!given)
                return;
        memcpy(given, from, common);
        memset((uint8_t *)given + common, 0, given_size - common);
}""".replace(" " * 8, "\t")]
    for f in functions:
        lines = f.locals + f.before
        call = f"{f.name}({', '.join(f.calls)});"
        after = f.after
        if f.client:
            lines.append(f"struct hlk *locked = shared_enter({f.client});")
            after = [f"shared_leave(locked, {'returned' if f.type == 'int' else 'HLK_OK'});", *after]
        if f.type == "void":
            lines += [call] + after
        elif after:
            lines += [f"{f.returns('returned')} = {call}"] + after + ["return returned;"]
        else:
            lines.append("return " + call)
        out += ["", wrapped(f.head("_sized", ", ".join(f.sized))), "{", *("\t" + wrapped(line) for line in lines), "}"]
    return "\n".join(out) + "\n"


def locked(functions: list[Function]) -> str:
    """The functions without sizes that use a client."""
    out = ["""\
/* clientlib/client/locked.c: where programs enter a client, which other threads may be using: see shared.h. Made by make_sized.py. */
#define HLK_PUBLIC_NAMES
#include "holder_impl.h"

#define LOCKED(type, name, parameters, arguments, client, code) \\
        type whole_##name parameters; \\
        type name parameters \\
        { \\
                const struct hlk *used = client; \\
                if (!used || !used->loop->shared.on) \\
                        return whole_##name arguments; \\
                shared_lock(&used->loop->shared); \\
                type returned = whole_##name arguments; \\
                shared_leave(used, code); \\
                return returned; \\
        }

#define LOCKED_VOID(name, parameters, arguments, client) \\
        void whole_##name parameters; \\
        void name parameters \\
        { \\
                struct hlk *locked = shared_enter(client); \\
                whole_##name arguments; \\
                shared_leave(locked, HLK_OK); \\
        }
""".replace(" " * 8, "\t")]
    for f in functions:
        common = f"{f.name}, ({f.parameters}), ({', '.join(f.calls)}), {f.client}"
        code = "returned" if f.type == "int" else "HLK_OK"
        out.append(wrapped(f"LOCKED_VOID({common})" if f.type == "void" else f"LOCKED({f.type}, {common}, {code})"))
    return "\n".join(out) + "\n"


def made() -> dict[str, str]:
    """{file name: what it has to contain}"""
    text = plain("".join((HERE / name).read_text() for name in HEADERS))
    bodies = structs(text)
    for name in bodies:
        inner(name, bodies)
    functions = [Function(re.sub(r"\s+", " ", one), bodies) for one in re.findall(r"(HLK_(?:API|FIT) [^;{]*);", text)]
    sized = [f for f in functions if f.grows]
    others = [f for f in functions if f.client and not f.grows]
    return {"hillock_sized.h": header(sized), "client/sized_impl.h": names(sized + others), "client/sized.c": entries(sized),
            "client/locked.c": locked(others)}


if __name__ == "__main__":
    for file, content in made().items():
        (HERE / file).write_text(content)
