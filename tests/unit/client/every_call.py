"""every_call.py CLIENTLIB OUT: writes one C function for each function of the public headers, for test_client_live_every.c.

It calls that function with arguments that the test draws, by their types. So a new function is tested without a word here."""

import pathlib
import re
import sys

ENDS = {"hlk_close", "hlk_head_free", "hlk_topic_free", "hlk_bridge_close"}  # of every round
HANDLES = {"struct hlk *": "x.c", "struct hlk_task *": "x.task", "struct hlk_call *": "x.call", "struct hlk_head *": "x.head",
           "struct hlk_topic *": "x.topic", "struct hlk_bridge *": "x.bridge", "struct hlk **": "&x.opened",
           "struct hlk_bridge **": "&x.bridged", "struct hlk_task *const *": "&x.task"}
BY_NAME = {"url": "x.url", "timeout_ms": "some_time(0)", "deadline_ms": "(uint32_t)some_time(1)", "ctx": "NULL", "to": "x.other"}
NEEDED = {"url", "deadline_ms", "type", "service", "pattern", "from", "to", "data", "payload", "schema"}
NUMBER = r"u?int\d*(_t)?|size_t|double|enum \w+"

TEXT = "".join(re.sub(r"/\*.*?\*/", "", path.read_text(), flags=re.S)
               for path in sorted(pathlib.Path(sys.argv[1]).glob("hillock*.h")) if "sized" not in path.name)
STRUCTS = dict(re.findall(r"(struct \w+) \{(.*?)\};", TEXT, re.S))


def declared(text: str) -> tuple[str, str]:
    """Type and name; an array is a pointer."""
    match = re.fullmatch(r"(.*?)(\w+)(\[\w+\])?", " ".join(text.split()))
    assert match, text
    return (match[1] + ("*" if match[3] else "")).strip(), match[2]


def filled(struct: str) -> str:
    """Most fields stay 0, or the first check would refuse every call."""
    fields = [f".{texts} = (const char *[]){{ some_text() }}, .{count} = seldom()"
              for texts, count in re.findall(r"char \*const \*(\w+);\s*size_t (\w+)", STRUCTS[struct])]
    for line in STRUCTS[struct].split(";")[:-1]:
        if "(" in line or "[" in line:
            continue
        first, *others = line.split(",")
        kind, name = declared(first)
        for field in [name, *(other.strip(" *\n\t") for other in others)]:
            if kind == "hlk_batch_fn *":
                fields.append(".batch = seldom() ? no_hlk_batch_fn : NULL")
            elif field in NEEDED or kind.endswith(("_fn *", "_options *")):
                fields.append(f".{field} = {argument(kind, field)}")
            elif re.fullmatch(rf"{NUMBER}|bool|const char \*", kind) and not field.endswith(("_count", "fd")):
                fields.append(f".{field} = seldom() ? {argument(kind, field)} : 0")
    return f"&({struct}){{ {', '.join(fields)} }}"


def argument(kind: str, name: str) -> str:
    plain = kind.removeprefix("const ")
    if name in BY_NAME:
        return BY_NAME[name]
    if plain in HANDLES:
        return HANDLES[plain]
    if kind == "const char *":
        return "some_text()"
    if kind.endswith("_fn *"):
        return "no_" + kind[:-2]
    if kind == "bool":
        return "draw(2) == 0"
    if re.fullmatch(NUMBER, kind):
        return f"({kind})" + ("some_size()" if name.endswith(("size", "room")) else "draw(3)" if name == "count" else "some_number()")
    if kind.startswith("const struct"):
        return filled(plain[:-2])
    return "(const void *)zeros" if kind.startswith("const") and not kind.endswith("**") else "(void *)room"


def main() -> None:
    out, rows = [], []
    for result, name, parameters in re.findall(r"typedef (\w+) (\w+_fn)\((.*?)\);", TEXT, re.S):
        unused = "".join(f"(void){declared(p)[1]}; " for p in parameters.split(","))
        out.append(f"static inline {result} no_{name}({parameters}) {{ {unused}{'' if result == 'void' else 'return 0; '}}}")
    for result, name, parameters in re.findall(r"^HLK_(?:API|FIT) ([^(;]*?)(\w+)\((.*?)\);", TEXT, re.S | re.M):
        if name in ENDS:
            continue
        call = f"{name}({', '.join(argument(*declared(p)) for p in parameters.split(',') if p != 'void')})"
        if "&x.task" in call:  # an array of one
            call = call.replace("(size_t)draw(3)", "(size_t)draw(2)")
        if name.endswith("_new") and result.endswith("*"):
            call = f"{name[:-4]}_free({call})"
        is_code = result == "int " and name not in ("hlk_fd", "hlk_topic_wanted")
        out.append(f"static int try_{name}(void) {{ {'return ' + call if is_code else f'(void){call}; return 0'}; }}")
        rows.append(f'{{ "{name}", try_{name}, "{call}" }},')
    pathlib.Path(sys.argv[2]).write_text("\n".join([*out, "static const struct function functions[] = {", *rows, "};", ""]))


main()
